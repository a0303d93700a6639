package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/oracle"
	"github.com/pgctl/pgctl/model"
)

// ddl is a statement that removes or replaces files which a copy has listed, but not yet read.
type ddl struct {
	name         string
	weight       float64
	prepare, run func(*recoveryRound)
}

func ddlOperations() (all []recoveryOperation) {
	for _, d := range []ddl{
		{"move a database", 0.8, (*rr).haveEmptyTablespace, func(r *rr) { r.moveDatabases(r.tablespaces[0]) }},
		{"copy and drop a database", 0.5, (*rr).haveDatabase, (*rr).replaceDatabase},
		{"rewrite a database", 0.3, (*rr).haveDatabase, (*rr).rewriteDatabase},
	} {
		all = append(all, recoveryOperation{
			name: d.name + " during a backup", weight: d.weight, lure: 3, kind: model.OpBackup,
			needs: d.prepare, run: d.duringBackup,
		}, recoveryOperation{
			name: d.name + " during the copy of a standby", weight: d.weight, lure: 1,
			needs: d.prepare, run: d.duringStandbyCopy,
		})
	}
	return all
}

// duringBackup expects that a backup follows, by another attempt if necessary, and restores it.
func (d ddl) duringBackup(r *recoveryRound) {
	r.calm()
	before := r.newestBackup()
	d.interrupt(r, func() { r.do("", "backup", "create", r.name, "--wait=false") })
	eventually(r.t, "there is a new backup", func() (bool, string) {
		return r.newestBackup().ID != before.ID, "the newest is " + before.ID
	})
	r.copyLatest()
}

func (d ddl) duringStandbyCopy(r *recoveryRound) {
	r.calm()
	r.scale(1)
	r.Instances = 2
	d.interrupt(r, func() { r.do(r.ownManifest(), "apply", "-f", "-", "--yes", "--wait=false") })
	r.apply()
	r.checkStandbys()
}

// interrupt calls start, and runs the statement while the copy that this starts is suspended near its beginning.
func (d ddl) interrupt(r *recoveryRound, start func()) {
	// The copy takes the databases in order, so this table keeps it away from the newer ones.
	r.sql(oracle.Change{}, "create schema if not exists aside; create table if not exists aside.ballast "+
		"with (fillfactor = 10) as select generate_series(1, 60000)")
	r.awaitReplay()
	r.idleBackups()

	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	suspended := make(chan int, 1)
	go func() { suspended <- suspendCopy(ctx) }()
	defer cancel()
	start()
	pid := <-suspended
	if pid == 0 {
		r.t.Fatal("no copy was observed")
	}

	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }() // it may have been killed
	d.run(r)
	r.awaitReplay() // a backup reads a standby
}

var (
	copyCommand = regexp.MustCompile("^[^\x00]*\x00job\x00(create|copy-standby)\x00") // not its shell
	bytesRead   = regexp.MustCompile(`rchar: (\d+)`)
)

// suspendCopy stops the playground's first backup or copy of a standby that has read 2 MB, and returns its PID. It
// returns 0 if ctx ends first.
func suspendCopy(ctx context.Context) (pid int) {
	ownNetwork, _ := os.Readlink("/proc/self/ns/net") // tells the playgrounds of the lanes apart
	var job string
	for harness.Sleep(ctx, 2*time.Millisecond) == nil {
		counters, _ := os.ReadFile(job + "/io") // processes come and go
		if m := bytesRead.FindSubmatch(counters); m != nil {
			if n, _ := strconv.Atoi(string(m[1])); n > 2<<20 {
				pid, _ = strconv.Atoi(filepath.Base(job))
				_ = syscall.Kill(pid, syscall.SIGSTOP)
				return pid
			}
			continue
		}

		all, _ := filepath.Glob("/proc/[1-9]*")
		for _, dir := range all {
			if network, _ := os.Readlink(dir + "/ns/net"); network == ownNetwork {
				if command, _ := os.ReadFile(dir + "/cmdline"); copyCommand.Match(command) {
					job = dir
				}
			}
		}
	}
	return 0
}

// awaitReplay waits until the standbys that stream have replayed all that is committed.
func (r *recoveryRound) awaitReplay() {
	r.t.Helper()
	s := &backupStory{t: r.t}
	end := s.query(r.ledger.target(), "pg_current_wal_flush_lsn()")
	waitForResult(r.t, r.ledger.target(), fmt.Sprintf(`select count(*) from pg_stat_replication
		join pg_replication_slots on active_pid = pid where slot_type = 'physical' and replay_lsn < '%s'`, end), "0")
}

// haveEmptyTablespace provides a database, and a tablespace that it is not in.
func (r *recoveryRound) haveEmptyTablespace() {
	r.haveDatabase()
	if instances := r.Instances; len(r.tablespaces) == 0 {
		r.scale(1)
		r.createTablespace()
		r.scale(instances)
	}
	r.moveDatabases("pg_default")
}

func (r *recoveryRound) moveDatabases(tablespace string) {
	for _, name := range r.databases {
		r.sql(oracle.Change{}, "alter database %s set tablespace %s", name, tablespace)
	}
}

// replaceDatabase makes a copy of which the WAL names only the template, and drops that.
func (r *recoveryRound) replaceDatabase() {
	name := r.newName("d")
	r.sql(oracle.Change{Fact: "database " + name}, "create database %s template %s strategy file_copy",
		name, r.databases[0])
	r.databases = append(r.databases, name)
	r.dropDatabase()
}

// rewriteDatabase gives all tables of a database new files, including the catalogs that pg_filenode.map names.
func (r *recoveryRound) rewriteDatabase() {
	(&backupStory{t: r.t}).exec(r.ledger.target()+" dbname="+r.databases[0], "vacuum full")
}
