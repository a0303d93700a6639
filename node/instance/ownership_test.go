package instance

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
)

// A database superuser can run any command as PostgreSQL's OS user. Editing the state could retract a promise.
func TestPostgresCannotChangeState(t *testing.T) {
	b := newFixture(t)
	if os.Getuid() != 0 {
		t.Skip("PostgreSQL runs as another user only if the daemon is root")
	}
	s := b.start(false)
	b.must(s.pg.RecordPosition(s.Observe(b.ctx).Position))
	info, err := os.Stat(s.pg.PGData())
	b.must(err)
	owner := info.Sys().(*syscall.Stat_t)
	allowed := func(script string) bool {
		command := exec.CommandContext(b.ctx, "sh", "-c", script)
		command.Dir = s.pg.Dir()
		command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
		return command.Run() == nil
	}
	check := func(when string) {
		if !allowed("test -f state.json -a -f runtime.json -a -f position.json && touch log/x pgdata/x") {
			t.Fatalf("%s: the state files are missing, or PostgreSQL cannot write to its own directories", when)
		}
		for _, attack := range []string{
			"echo >>state.json", "echo >>runtime.json", "echo >>position.json",
			"rm -f state.json", "touch rewound", "mv pgdata other", "chmod 777 .",
		} {
			if allowed(attack) {
				t.Errorf("%s: PostgreSQL can run %q", when, attack)
			}
		}
	}
	check("new instance")

	b.must(exec.CommandContext(b.ctx, "chown", "-R", "postgres:", s.pg.Dir()).Run())
	b.open()
	check("after chown")
}

// Reading from a pipe would block the agent loop, and with it every instance on the host.
func TestPipesInDataDirectoryDoNotBlock(t *testing.T) {
	b := newFixture(t)
	s := b.open()
	b.do(s, ha.Step{Action: ha.Initialize})
	for _, name := range []string{"postmaster.pid", "global/pg_control"} {
		path := filepath.Join(s.pg.PGData(), name)
		b.must(os.RemoveAll(path))
		b.must(syscall.Mkfifo(path, 0o600))
	}
	if _, _, _, running := s.pg.Processes.Find(s.pg.PGData()); running {
		t.Error("found a postmaster")
	}
	if ok, err := s.pg.Exists(""); ok || err == nil {
		t.Errorf("the data directory is usable: %v, %v", ok, err)
	}
}

// A power loss during a rewind can leave an empty marker. Such a directory must not stay for good.
func TestInterruptedRewindLeavesOwnData(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	janitor := &Janitor{Deps: b.deps}
	b.must(os.Truncate(filepath.Join(s.pg.PGData(), control.MarkerName), 0))

	if janitor.hasOwnData(s.pg.Dir(), ha.Local{}) {
		t.Error("an empty marker counts as pgctl's without a rewind")
	}
	if !janitor.hasOwnData(s.pg.Dir(), ha.Local{RewindEpoch: 2}) {
		t.Error("the directory counts as foreign")
	}
}
