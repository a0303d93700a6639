package control_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func (n *node) lineage(t model.Timeline) control.Lineage {
	data, err := n.ControlData(n.c.ctx)
	n.must(err)
	history, err := n.History(t)
	n.must(err)
	return control.Lineage{SystemID: data.SystemID, Timeline: t, History: history, Origins: n.Origins(t, history)}
}

// Two standbys are promoted at the same position, while the old primary goes on to commit.
func TestDivergedWAL(t *testing.T) {
	t.Parallel()
	for _, version := range pgtest.Versions(t) {
		t.Run(fmt.Sprint(version.Major), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, version)
			a := c.node(1)
			c.startPrimary(a)
			a.must(a.sql(c.ctx, "create table public.t (n int)"))
			b := c.standby(2, a, 1)
			twin := c.standby(3, a, 1)
			stop := func(n *node) {
				_, err := n.Stop(c.ctx, time.Minute)
				n.must(err)
			}
			twin.must(twin.sql(c.ctx, "select pg_wal_replay_pause()"))
			for n, paused := range map[*node]bool{a: false, b: false, twin: true} {
				if resumed, err := n.ResumeReplay(c.ctx); resumed != paused || err != nil {
					t.Errorf("ResumeReplay on %s = %v, %v", n.Name, resumed, err)
				}
			}
			stop(a) // both standbys receive all its WAL
			for _, n := range []*node{b, twin} {
				n.must(n.sql(c.ctx, "select pg_promote()"))
				n.must(n.Checkpoint(c.ctx))
			}
			primary := b.lineage(2)
			other := twin.lineage(2)
			if !slices.Equal(primary.History, other.History) || len(primary.Origins) != 1 || len(other.Origins) != 1 ||
				primary.Origins[0] == other.Origins[0] {
				t.Errorf("want equal histories and different origins: %+v, %+v", primary, other)
			}
			if d, err := a.KeepDivergedWAL(c.ctx, primary); d != nil || err != nil {
				t.Errorf("an instance that has not diverged: %v, %v", d, err)
			}

			a.start()
			for _, statement := range []string{
				"insert into public.t values (1)", "select pg_switch_wal()", "insert into public.t values (2)",
			} {
				a.must(a.sql(c.ctx, statement))
			}
			stop(a)
			d, err := a.KeepDivergedWAL(c.ctx, primary)
			if err != nil || d == nil || d.From != primary.History[0].End || d.Commits != 2 || d.Partial {
				t.Fatalf("got %+v, %v", d, err)
			}
			if again, err := a.KeepDivergedWAL(c.ctx, primary); again != nil || err != nil {
				t.Errorf("second call: %v, %v", again, err)
			}
			a.must(a.Rewind(c.ctx, a.Upstream("127.0.0.1", b.Port, ""), a.files(), func() error { return nil }))
			out, err := exec.CommandContext(c.ctx, filepath.Join(version.Bin, "pg_waldump"),
				"-p", d.Dir, "-t", fmt.Sprint(d.Timeline), "-s", d.From.String(), "-e", d.To.String()).CombinedOutput()
			if err != nil || strings.Count(string(out), "desc: COMMIT") != 2 {
				t.Errorf("pg_waldump after the rewind: %v\n%s", err, out)
			}

			// The twin cannot be rewound, so its directory is retired and keeps the WAL.
			twin.must(twin.sql(c.ctx, "set local synchronous_commit = local; insert into public.t values (3)"))
			stop(twin)
			retired := twin.Dir() + ".diverged-1"
			twin.must(os.Rename(twin.Dir(), retired))
			d, err = twin.NoteDivergedWAL(c.ctx, filepath.Base(retired), primary)
			if err != nil || d == nil || d.Commits != 1 || d.Dir != filepath.Join(retired, "pgdata", "pg_wal") {
				t.Fatalf("retired directory: %+v, %v", d, err)
			}
			if latest := twin.LatestDivergedWAL(); latest == nil || *latest != *d {
				t.Errorf("latest = %+v, want %+v", latest, d)
			}
		})
	}
}
