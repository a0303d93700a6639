package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// A cluster leaves pgctl and returns, with its files, port and passwords. Patroni needs lab hosts; see lab/scenario.
func TestReleaseAndAdopt(t *testing.T) {
	mainPath(t, "adoption")

	apply(t, manifest("shop", 1))
	application := dsn(t, "shop")
	execAt(t, application, "create table owners as select 'pgctl' name")
	before, plain := whenReleased(t, "shop")

	mustRun(t, "release", "shop", "--yes")
	execAt(t, application, "insert into owners values ('none')")

	adopt := []string{"adopt", "shop", "--host", plain.Host, "--data-dir", plain.DataDir, "--team", "acme"}
	plan := mustRun(t, append(adopt, "--dry-run")...)
	wantOutput(t, plan, "at risk today", "change: data directory", "not tried", "numberOfInstances: 1")
	if out, err := runCLI("", "show", "shop"); err == nil {
		t.Fatalf("pgctl has the cluster after a release and a dry run:\n%s", out)
	}

	eventually(t, "the dry run is audited", func() (bool, string) {
		out := mustRun(t, "events", "--audit")
		return strings.Contains(out, "/adoptions"), out
	})

	const rejected = "      - hostssl all all all cert clientcert=verify-ca\n" // only by PostgreSQL
	unfit := strings.Replace(plan, "pg_hba:\n", "pg_hba:\n"+rejected, 1)
	out, _ := runCLI(unfit, append(adopt, "--file", "/dev/stdin", "--yes")...)
	wantOutput(t, out, "step start failed", "clientcert", "as before")
	waitForResult(t, application, "select count(*) from owners", "2")

	mustRun(t, append(adopt, "--yes")...)
	execAt(t, application, "insert into owners values ('pgctl')")
	waitForResult(t, application, "select string_agg(name, ' ') from owners", "pgctl none pgctl")
	if after, _ := whenReleased(t, "shop"); !os.SameFile(before, after) {
		t.Error("the data directory was copied")
	}
}

// whenReleased returns the data directory of a cluster's only instance, and where a release would leave it.
func whenReleased(t *testing.T, cluster string) (os.FileInfo, model.Member) {
	t.Helper()
	i := getJSON[api.ClusterDetail](t, "show", cluster).Instances[0]
	pgdata := dataDirOf(t, cluster, i.Name)
	info, err := os.Stat(pgdata)
	if err != nil {
		t.Fatal(err)
	}

	plain := filepath.Join(pgdata, "../../../../plain", i.Name+"-"+string(i.Incarnation), "pgdata")
	return info, model.Member{Host: i.Host, DataDir: plain}
}

// beSingle leaves one instance, which is all that the adoption of a plain server takes.
func (r *recoveryRound) beSingle() {
	r.start()
	r.scale(1)
	r.calm()
}

func (r *recoveryRound) beReleased() {
	r.beSingle()
	r.release()
}

func (r *recoveryRound) releaseAndAdopt() {
	r.release()
	r.kind = model.OpAdopt
	r.adopt()
}

func (r *recoveryRound) release() {
	_, r.released = whenReleased(r.t, r.name)
	r.releasedManifest = r.do("", "show", r.name, "--manifest")
	r.do("", "release", r.name, "--yes", operationTimeout)
	r.undoable = false
}

func (r *recoveryRound) adopt() {
	begun := time.Now()
	r.do(r.releasedManifest, "adopt", r.name, "--host", r.released.Host, "--data-dir", r.released.DataDir,
		"--team", "acme", "--file", "/dev/stdin", "--yes", operationTimeout)
	r.released = model.Member{}
	r.connectLedger() // the declared roles have new passwords
	if r.Consumer {
		r.feed.stop()
		r.feed.start(r.t, debianBin, r.ledger.target(), "feed")
	}

	// Nobody has archived in between, so the cluster is as unprotected as a new one.
	eventually(r.t, "a backup follows the adoption", func() (bool, string) {
		list := readBackups(r.t, r.name)
		return len(list.Backups) > 0 && list.Backups[len(list.Backups)-1].Finished.After(begun), toJSON(list)
	})
}
