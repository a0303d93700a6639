package raftstore

import (
	"bytes"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// The fixture was written by commit 370af65 and has every field of every saved row type set. A restore rejects
// unknown keys, so this test fails if a JSON key is renamed without a translation.
func TestRestoreV1Snapshot(t *testing.T) {
	data, err := os.ReadFile("testdata/v1.snapshot")
	must(t, err)
	g := newGroup(t, 1, nil)
	s := g.stores[g.leader()]
	must(t, s.RestoreSnapshot(t.Context(), bytes.NewReader(data)))

	host, _ := s.State().Host("db-1")
	cluster, _ := s.State().Cluster("shop")
	instance, _ := s.State().Instance("shop-0")
	l, _ := s.State().Leadership("shop")
	setting, _ := s.State().Setting(SettingServersTimeout)
	const incarnation = model.Incarnation("aaaaaaaa")
	userMap := map[string]string{"leader": "given", "detect": "given"}
	durations := model.FailoverDurations{Detection: 1, Election: 2, Promotion: 3, Opening: 4}
	for name, test := range map[string]struct{ got, want any }{
		"host labels":     {host.Labels, userMap},
		"databases":       {cluster.Spec.Databases, userMap},
		"incarnation":     {instance.Incarnation, incarnation},
		"desired state":   {instance.Desired, model.DesiredRunning},
		"pending restart": {instance.PendingRestart, model.RestartInPlace},
		"64-bit integer":  {instance.Restart, uint64(1<<60 + 1)},
		"primary":         {l.Primary, incarnation},
		"rule primary":    {l.Rule.Primary, incarnation},
		"scheduled task":  {l.Scheduled.Task, model.TaskRestart},
		"timeline state":  {l.History[0].State, model.TimelineAllocated},
		"timeline reason": {l.History[0].Reason, model.ReasonDataLossAccepted},
		"durations":       {l.History[0].Durations, durations},
		"setting":         {setting.Value, `"10m"`},
	} {
		if !reflect.DeepEqual(test.got, test.want) {
			t.Errorf("%s = %v, want %v", name, test.got, test.want)
		}
	}
}

// Daemons that write format 1 use protocol version 2. They would misread the current JSON keys.
func TestHandshakeRejectsOldProtocol(t *testing.T) {
	oldPeer := func() io.ReadWriter { return bytes.NewBuffer([]byte{2}) }
	id := &groupIdentity{self: &identity{}, latest: &generationStore{}}
	_, serverErr := id.serverHandshake(oldPeer())
	clientErr := id.clientHandshake(oldPeer(), handshake{protocol: streamProtocol})
	for _, err := range []error{serverErr, clientErr} {
		if err == nil || !strings.Contains(err.Error(), "protocol version 2") {
			t.Errorf("got %v, want a version mismatch", err)
		}
	}
}
