package member

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/adoption/plain"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

const (
	// The postgres_user of these tests, and the former user of a cluster. The victims are root and postgres.
	hostUser   = uint32(model.FirstOSUser)
	formerUser = model.FirstOSUser + 1

	victimText = "# of the victim"
)

func shell(t *testing.T, dir, script string, args ...any) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", fmt.Sprintf(script, args...))
	cmd.Dir = dir
	return pgtest.Output(t, cmd)
}

// A victim is a data directory that hostUser cannot enter.
type victim struct {
	dir    string
	server *pgtest.Server
}

// startVictim starts a server that admits root as its agent, like an instance.
func startVictim(t *testing.T) victim {
	s := pgtest.Start(t, pgtest.Options{})
	s.SQL("create role pgctl superuser login")
	s.SQL("select pg_create_physical_replication_slot('pgctl_aaaaaaaa')")
	s.Stop()
	shell(t, s.Data, `echo 'local all all peer map=m' >pg_hba.conf
		printf 'm root pgctl\nm root postgres\nm postgres postgres\n' >pg_ident.conf
		echo '%s' >>postgresql.conf
		install -o %d /dev/null stray`, victimText, formerUser)
	s.Start()
	return victim{s.Data, s}
}

// copyForRoot returns a victim with the same server, and a directory of root.
func (v victim) copyForRoot(t *testing.T) victim {
	dir := pgtest.TempDir(t)
	shell(t, dir, "cp -r %s/*.conf %[1]s/global %[1]s/pg_replslot .; install -o %d /dev/null stray; chmod 700 .",
		v.dir, formerUser)
	return victim{dir, v.server}
}

// state returns a text that differs after a change of the victim's files, and after a restart or checkpoint.
func (v victim) state(t *testing.T) string {
	return shell(t, v.dir, `find . pg_replslot -maxdepth 1 -printf '%%p %%i %%U:%%G %%m %%s %%C@\n'`) +
		v.server.SQL("select pg_postmaster_start_time(), checkpoint_lsn from pg_control_checkpoint()")
}

// plantedJob returns a job whose user has replaced all that it can by links to v. With isRenamed, it is as after a step
// that was interrupted behind its rename.
func plantedJob(t *testing.T, v victim, change model.OwnerChange, isRenamed bool) *job {
	base := pgtest.TempDir(t)
	shell(t, base, `mkdir -p home instances/shop-0/a plain
		for name in main etc; do ln -s %[1]s home/$name; done
		ln -s %[2]s home/sockets
		printf '#!/bin/sh\n{ id -u; grep NoNewPrivs /proc/self/status; } >>ran\n' >home/patronictl
		chmod +x home/patronictl
		chown -hR %[3]d home
		cd instances/shop-0/a
		mkdir -p log tls pgdata/pg_tblspc
		for path in pgdata/pg_wal pgdata/pg_replslot pgdata/pg_tblspc/1; do ln -s %[1]s $path; done
		for path in pgdata/postgresql.conf tls/server.crt; do ln -s %[1]s/postgresql.conf $path; done
		chown -hR %[4]d *`, v.dir, v.server.Dir, hostUser, formerUser)

	home := base + "/home"
	incarnation := plain.Move{From: base + "/instances/shop-0/a", To: base + "/plain/a"}
	user := foreign.User{Credential: &syscall.Credential{Uid: hostUser, Gid: hostUser}}
	j := &job{change: &change, isPrimary: true}
	j.self = model.Member{Host: "db1", DataDir: home + "/main", ConfigFile: home + "/etc/postgresql.conf"}
	change.Members = []model.Member{j.self}
	j.Request = Request{
		Host: "db1", User: user, Bin: v.server.Version.Bin,
		RecordFile: base + "/record.json", PGData: incarnation.From + "/pgdata",
	}
	j.Cluster.Status.FormerOwner = &model.FormerOwner{
		SystemID: v.server.SQL("select system_identifier from pg_control_system()"), Timeline: 1,
	}

	j.Plain = &plain.Request{
		DataDir: base, Dir: incarnation, Version: v.server.Version, Credential: user.Credential, FormerUser: formerUser,
		Port: v.server.Port, SocketDirs: []string{home + "/sockets"},
		Role:  plain.Role{UnusedSlots: []string{"pgctl_aaaaaaaa"}},
		Files: map[string]string{"pgdata/postgresql.conf": "after", "tls/server.crt": "after"},
	}
	j.record = record{PGData: j.PGData, Plain: j.Plain, Files: map[string][]byte{j.self.ConfigFile: []byte("after")}}
	j.record.Before = &Before{}
	if change.Scope != "" {
		j.record.Patroni = &foreign.Patroni{Process: foreign.Process{User: user, Dir: home, Args: []string{"./patroni"}}}
	}

	if isRenamed {
		must(t, os.Rename(incarnation.From, incarnation.To))
	}
	return j
}

// checkStep runs a step twice. It may fail or succeed, but must leave v alone.
func checkStep(t *testing.T, v victim, j *job, step model.OwnerChangeStep) {
	before := v.state(t)
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond) // most steps wait for a server
		_ = j.steps()[step](ctx)
		cancel()
	}

	if after := v.state(t); after != before {
		t.Errorf("the victim was\n%s\nand is\n%s", before, after)
	}
	for path, text := range j.record.Files {
		if bytes.Contains(text, []byte(victimText)) {
			t.Errorf("the record has the victim's %s", path)
		}
	}
	if j.result.Checkpoint != 0 {
		t.Error("the result has the victim's checkpoint")
	}

	ran, _ := os.ReadFile(filepath.Join(j.self.DataDir, "../ran"))
	for line := range strings.Lines(string(ran)) {
		if line != fmt.Sprintln(hostUser) && line != "NoNewPrivs:\t1\n" {
			t.Errorf("patronictl has run with %q", line)
		}
	}
}

// The member's user replaces its directories with links to those of root, or to the server of another user.
func TestPlantedLinks(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to act as another user")
	}
	running := startVictim(t)

	for name, v := range map[string]victim{"server": running, "root": running.copyForRoot(t)} {
		for kind, change := range map[string]model.OwnerChange{
			"adoption of a server": {Kind: model.OpAdopt},
			"adoption of Patroni":  {Kind: model.OpAdopt, Scope: "old"},
			"withdrawal":           {Kind: model.OpAdopt, Withdrawn: true},
			"plain release":        {Kind: model.OpRelease},
			"release to Patroni":   {Kind: model.OpRelease, Scope: "old"},
		} {
			for step := range (&job{change: &change}).steps() {
				t.Run(fmt.Sprint(name, "/", kind, "/", step), func(t *testing.T) {
					checkStep(t, v, plantedJob(t, v, change, false), step)
					if change.Kind == model.OpRelease {
						checkStep(t, v, plantedJob(t, v, change, true), step)
					}
				})
			}
		}

		j := plantedJob(t, v, model.OwnerChange{Kind: model.OpRelease, Scope: "old"}, true)
		if err := j.readConfiguration(); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("reading the configuration of %s: %v", name, err)
		}
		if j.moveOut(t.Context()) == nil {
			t.Errorf("the release has accepted the directory of %s", name)
		}
	}
}
