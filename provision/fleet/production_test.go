package fleet

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
)

func TestPlanAdditions(t *testing.T) {
	wanted := provision.Production{
		Backups:        provision.Backups{Repository: "s3://bucket", Teams: []string{"acme"}},
		ClientNetworks: []string{"10.8.0.0/16"}, VirtualIPs: []string{"10.0.0.128/25"},
	}
	if a := planAdditions(provision.Production{}, inventoried{}); len(a.describe()) > 0 {
		t.Errorf("a list of hosts alone adds %q", a.describe())
	}
	a := planAdditions(wanted, inventoried{})
	if len(a.keys) != 3 || len(a.credentials) != 3 || len(a.pools) != 1 || len(a.settings) != 6 {
		t.Fatalf("a new installation gets %q", a.describe())
	}
	has := inventoried{
		settings: map[string]json.RawMessage{}, secrets: map[secretName]bool{},
		pools: []model.VirtualIPPool{{Name: "own", First: "10.0.0.128", Last: "10.0.0.254"}},
	}
	for _, s := range a.settings {
		has.settings[s.name], _ = json.Marshal(s.value)
	}
	for _, s := range append(a.keys, a.credentials...) {
		has.secrets[s] = true
	}
	expect := func(steps string, notes int) {
		t.Helper()
		if a := planAdditions(wanted, has); strings.Join(a.describe(), "; ") != steps || len(a.notes) != notes {
			t.Errorf("got %q with the notes %q, want %q with %d", a.describe(), a.notes, steps, notes)
		}
	}
	expect("", 0)
	has.settings["defaults.verify_schedule"] = json.RawMessage("null") // an admin has turned the drills off
	expect("", 0)
	has.settings["defaults.tuning_profile"] = json.RawMessage(`"olap"`)
	has.settings["backup_repository"] = json.RawMessage(`{"url": "s3://bucket", "encryptionSecret": "backup-key"}`)
	wanted.Backups.Teams = append(wanted.Backups.Teams, "sales")
	expect("create secret backup-key of team sales", 0)
	wanted.Backups.Repository = "/b"
	wanted.ClientNetworks = []string{"::/0"}
	wanted.VirtualIPs = []string{"10.0.0.0/24"}
	expect("", 4)
}

// New keys would keep pgctl system recover from bringing back those that open the backups.
func TestNothingIsAddedBeforeRecovery(t *testing.T) {
	i, _ := newTestInstallation(t)
	in := &installer{fleet: &fleet{}, installation: i}
	if in.isRecovering(inventoried{}) {
		t.Error("a new installation waits for a recovery")
	}
	if err := in.setAside(time.Now()); err != nil || !in.isRecovering(inventoried{}) {
		t.Errorf("one that was reinitialized does not wait for its recovery (%v)", err)
	}
	if in.isRecovering(inventoried{settings: map[string]json.RawMessage{"snapshot_repository": []byte("{}")}}) {
		t.Error("it still waits after its recovery")
	}
}

func TestReplacingHostNeedsNoCredentials(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	list := &provision.HostList{Production: provision.Production{Backups: provision.Backups{Repository: "s3://bucket"}}}
	in := &installer{opts: UpOptions{Inventory: &Inventory{List: list}}}
	if err := in.checkAdditions(t.Context(), in.planAdditions(inventoried{})); err == nil {
		t.Error("a new installation needs no credentials")
	}
	in.opts.Replaced = "db-1"
	if err := in.checkAdditions(t.Context(), in.planAdditions(inventoried{})); err != nil {
		t.Error(err)
	}
}
