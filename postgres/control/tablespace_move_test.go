package control_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// The instances share a file system here, so they compete for a tablespace's location as incarnations on a host do.
func TestTablespacesFollowTheirInstance(t *testing.T) {
	testscope.RareCase(t)
	t.Parallel()
	all := pgtest.Installed(t)
	c := newCluster(t, all[len(all)-1])
	old := c.node(0)
	c.startPrimary(old)
	location := filepath.Join(filepath.Dir(old.ServerLog()), "a=b [c]") // PostgreSQL may write there
	old.must(old.sql(c.ctx, fmt.Sprintf("copy (select limit 0) to program $$mkdir -p '%s/lost+found'$$", location)))
	old.must(old.sql(c.ctx, "create tablespace quick location '"+location+"'"))
	old.must(old.sql(c.ctx, "create table public.box tablespace quick as select 7 as n"))
	checkEntries := func(when string, want ...string) {
		t.Helper()
		entries, err := os.ReadDir(location)
		var got []string
		for _, e := range entries {
			name, _, _ := strings.Cut(e.Name(), "_")
			got = append(got, name)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: the location has %q, want %q (%v)", when, got, want, err)
		}
	}
	restart := func(n *node) {
		t.Helper()
		_, err := n.Stop(c.ctx, time.Minute)
		n.must(err)
		n.start()
		if got := n.queryInt("select n from public.box"); got != 7 {
			t.Errorf("%s: n = %d", n.Name, got)
		}
	}

	failing := c.node(9)
	if err := failing.BaseBackup(c.ctx, failing.Upstream("127.0.0.1", old.Port, ""), "no_slot", nil); err == nil {
		t.Fatal("a base backup with a missing slot succeeded")
	}
	checkEntries("after a failed copy", "PG", "lost+found")

	first := c.standby(1, old, 1)
	second := c.standby(2, first, 1)
	checkEntries("while it is occupied", "PG", "lost+found", "pgctl-inst0001", "pgctl-inst0002")

	// Files that another data directory links to are neither moved nor deleted.
	twin := c.node(3)
	twin.must(os.MkdirAll(filepath.Join(twin.PGData(), "pg_tblspc"), 0o755))
	twin.must(os.WriteFile(filepath.Join(twin.PGData(), "PG_VERSION"), fmt.Appendln(nil, c.version.Major), 0o644))
	twin.must(os.Symlink(location, filepath.Join(twin.PGData(), "pg_tblspc", "1")))
	_, err := twin.SetTablespacesAside(c.ctx)
	twin.must(err)
	twin.must(twin.RemoveTablespaces(c.ctx, twin.PGData()))
	twin.must(os.RemoveAll(twin.PGData()))
	checkEntries("while it is shared", "PG", "lost+found", "pgctl-inst0001", "pgctl-inst0002")

	_, err = old.Stop(c.ctx, time.Minute)
	old.must(err)
	for range 2 {
		kept, err := old.SetTablespacesAside(c.ctx)
		if want := location + "/pgctl-inst0000"; err != nil || !slices.Equal(kept, []string{want}) {
			t.Errorf("SetTablespacesAside() = %q, %v; want %s", kept, err, want)
		}
	}
	restart(first)
	restart(old)
	checkEntries("after the move", "PG", "lost+found", "pgctl-inst0000", "pgctl-inst0002")

	for _, n := range []*node{second, first, old} {
		_, err := n.Stop(c.ctx, time.Minute)
		n.must(err)
		n.must(n.RemoveTablespaces(c.ctx, n.PGData()))
	}
	checkEntries("after the removal", "lost+found")
}
