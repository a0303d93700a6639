package control_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/system/process"
)

func (n *node) shell(dir, script string) string {
	n.c.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		n.c.t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// A superuser replaces parts of its directories with links to those of root, or of another cluster.
func TestPlantedLinks(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to run PostgreSQL as another user")
	}
	c := newCluster(t, pgtest.Oldest(t))
	n := c.node(0)
	c.startPrimary(n)
	n.must(n.KillAll(c.ctx))

	victim := filepath.Join(c.dir, "victim")
	n.must(os.Mkdir(victim, 0o700))
	n.shell(n.Dir(), `
		printf '1\t0/800000\n' | tee pgdata/pg_wal/00000002.history >pgdata/pg_wal/00000009.history
		touch pgdata/pg_wal/archive_status/00000002.history.done
		touch pgdata/pg_wal/archive_status/$(ls pgdata/pg_wal | head -1).ready
		mkdir pgdata/pg_replslot/feed
		truncate -s 65M log/postgresql.log
		victim=`+victim+`
		for path in pgdata/pg_wal pgdata/global pgdata/pg_replslot log/postgresql.log tls/ca.crt; do
			mv $path $victim
			ln -s $victim/${path#*/} $path
		done`)

	history := model.TimelineHistory{{Timeline: 1, End: 0x800000}, {Timeline: 2, End: 0x900000}}
	self := n.Upstream("127.0.0.1", n.Port, "")
	const list = `find . -printf '%p %i %n %U:%G %m %s %C@\n'`
	for _, owner := range []model.OSUser{0, model.FirstOSUser} {
		before := n.shell(victim, fmt.Sprintf("chown -R %d:%[1]d .; %s", owner, list))

		for name, err := range map[string]error{
			"ControlData":     errorOf(n.ControlData(c.ctx)),
			"History":         errorOf(n.History(2)),
			"SetWALAside":     errorOf(n.SetWALAside("uid", 2)),
			"AcceptsPassword": errorOf(n.AcceptsPassword(c.ctx, self, password)),
			"Requeue":         archive.Requeue(n.Files(), n.PGData(), history, 0),
			"RemoveSlot":      n.RemoveSlot("feed"),
			"RotateLogs":      n.RotateLogs(64 << 20),
			"Start":           n.Start(c.ctx),
		} {
			if !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.ELOOP) {
				t.Errorf("%s with links to user %d: %v", name, owner, err)
			}
		}

		if after := n.shell(victim, list); after != before {
			t.Errorf("the files of user %d were\n%sand are\n%s", owner, before, after)
		}
	}
}

// The user has replaced the member's directory between the check and the rename.
func TestMoveInKeepsNoLink(t *testing.T) {
	c := newCluster(t, pgtest.Oldest(t))
	n := c.node(0)
	n.must(os.Symlink(c.dir, n.PGData()))

	_, err := n.MoveIn(c.ctx, &model.FormerOwner{}, model.Member{DataDir: c.dir + "/main"})
	if _, statErr := os.Lstat(n.PGData()); model.CodeOf(err) != model.CodeRefused || statErr == nil {
		t.Errorf("got %v, and for the link %v", err, statErr)
	}
}

func TestSocketDirectoryBehindALink(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to run PostgreSQL as another user")
	}
	c := newCluster(t, pgtest.Oldest(t))
	n := c.node(0)
	c.startPrimary(n)
	n.must(n.KillAll(c.ctx))

	link := filepath.Join(n.Dir(), "log", "link")
	n.must(os.Symlink(c.dir, link))
	n.MoreSockets = func() []string { return []string{link + "/sockets"} }
	err := n.Start(c.ctx)
	if _, statErr := os.Lstat(c.dir + "/sockets"); !errors.Is(err, fs.ErrPermission) || statErr == nil {
		t.Errorf("got %v, and for the directory %v", err, statErr)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestLinkInWorkDirKillsNoOtherInstance(t *testing.T) {
	c := newCluster(t, pgtest.Oldest(t))
	victim := c.node(0)
	c.startPrimary(victim)

	n := c.node(1)
	dir := filepath.Join(n.Dir(), string(control.RehearsalDir))
	n.must(os.Mkdir(dir, 0o700))
	n.must(os.Symlink(victim.PGData(), filepath.Join(dir, "pgdata")))

	n.must(n.RemoveWorkDir(c.ctx, control.RehearsalDir))
	victim.must(victim.sql(c.ctx, "select"))
}

func TestReplacedLog(t *testing.T) {
	c := newCluster(t, pgtest.Oldest(t))
	n := c.node(0)

	n.shell(n.Dir(), "mkfifo -m 666 "+n.ServerLog())
	if _, err := process.OpenLog(n.ServerLog(), nil); err == nil {
		t.Error("a pipe was opened as the log")
	}

	n.must(os.Remove(n.ServerLog()))
	n.must(os.WriteFile(n.ServerLog(), nil, 0o400))
	c.startPrimary(n)
}
