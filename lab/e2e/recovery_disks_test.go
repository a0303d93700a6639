package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/oracle"
	"github.com/pgctl/pgctl/model"
)

var diskOperations = []recoveryOperation{
	{
		name: "lose the disk of the primary", weight: 1, lure: 2, needs: (*rr).haveStandby,
		run: func(r *rr) { r.loseDisk(r.primaryHost) },
	},
	{
		name: "lose the disk of a standby", weight: 0.5, needs: (*rr).haveStandby,
		run: func(r *rr) { r.loseDisk(func() string { return standbysOf(r.t, r.name)[0].Host }) },
	},
	{
		name: "lose all disks and restore to TARGET", weight: 1, lure: 2, kind: model.OpRestore,
		needs: func(r *rr) { r.awaitBackups(1) }, run: (*rr).loseAllDisks,
	},
	{
		name: "drill on small disks", weight: 6, cramped: true, kind: model.OpDrill,
		needs: func(r *rr) { r.awaitBackups(1) }, run: (*rr).drillOnSmallDisks,
	},
	{
		name: "restore to TARGET on small disks", weight: 6, lure: 2, cramped: true, kind: model.OpRestore,
		needs: func(r *rr) { r.awaitBackups(1) }, run: (*rr).restoreOnSmallDisks,
	},
}

// wipe kills a host and empties the disk of its instances.
func (r *recoveryRound) wipe(host string) (restart func()) {
	r.disturbed = true
	r.undoable = false
	restart = r.killHost(host)

	dirs, _ := filepath.Glob(filepath.Join(testbed.dir, host, "data/instances/*")) // well formed
	for _, dir := range dirs {
		eventually(r.t, dir+" is removed", func() (bool, string) {
			err := os.RemoveAll(dir) // a dying process may still create files
			return err == nil, fmt.Sprint(err)
		})
	}
	return restart
}

// loseDisk expects that the other instance has every row, and is copied again without a command.
func (r *recoveryRound) loseDisk(host func() string) {
	r.calm()
	waitHealthy(r.t, r.name, 1)
	r.wipe(host())()

	r.calm()
	waitHealthy(r.t, r.name, 1)
	r.mustWrite()
	r.checkStandbys()
}

// loseAllDisks leaves only the repository, from which the cluster must get back what was promised.
func (r *recoveryRound) loseAllDisks() {
	r.calm()
	at := r.moment(r.upgraded)
	r.replaceBy(forkAt(at), func() {
		var restarts []func()
		for _, i := range readDetail(r.t, r.name).Instances {
			restarts = append(restarts, r.wipe(i.Host))
		}
		for _, restart := range restarts {
			restart()
		}
		waitForHosts(r.t)
		eventually(r.t, "the loss is noticed", func() (bool, string) { // until then, a silent host refuses the restore
			status := readStatus(r.t, r.name)
			return status.Health == api.LevelDown, status.Summary
		})
		r.do("", "restore", r.name, "--to-time", formatTarget(at), "--confirm", r.name, operationTimeout)
	})
	r.undoable = false
}

// shrinkDisks leaves room for the instances' own work, and perhaps for a copy of their data.
func (r *recoveryRound) shrinkDisks() (grow func()) {
	megabytes := 100 + int64(150*r.target.Fraction)
	r.logf("%d MB are left on each disk", megabytes)
	return r.site.fill(megabytes<<20, playgroundHosts...)
}

// drillOnSmallDisks has a drill replay more data than its backup has. It may give up, but clients must not notice it.
func (r *recoveryRound) drillOnSmallDisks() {
	r.calm()
	b := r.newestBackup()
	table := "aside." + r.newName("t")
	r.sql(oracle.Change{}, "create schema if not exists aside; create table %s with (fillfactor = 10) as "+
		"select generate_series(1, 300000)", table)
	r.sql(oracle.Change{}, "select pg_switch_wal()")
	r.awaitReplay()

	func() {
		defer r.shrinkDisks()()
		r.ledger.with(func(*oracle.History) { r.ledger.noSpace = nil })
		defer r.ledger.keepWriting()()
		r.passesDrill(b)
	}()
	r.ledger.with(func(*oracle.History) {
		if r.ledger.noSpace != nil {
			r.t.Errorf("DISK FILLED by a drill: %v", r.ledger.noSpace)
		}
	})

	r.checkVerdicts() // a lack of room says nothing about the backup
	r.sql(oracle.Change{}, "drop table if exists %s", table)
	r.backUpAndProve()
}

// restoreOnSmallDisks expects that a restore in place either succeeds, or leaves the cluster running until it has room.
func (r *recoveryRound) restoreOnSmallDisks() {
	r.calm()
	at := r.moment(r.upgraded)
	dsn := r.ledger.target()
	command := []string{"restore", r.name, "--to-time", formatTarget(at), "--confirm", r.name}

	r.replaceBy(forkAt(at), func() {
		grow := r.shrinkDisks()
		defer grow()
		out, err := runCLI("", append(command, "--timeout="+(waitTimeout/2).String())...)
		if err == nil {
			return
		}

		r.logf("the restore has not succeeded: %s", lastLines(out, 3))
		err = harness.Poll(r.t.Context(), waitTimeout/2, "the primary", func(context.Context) error {
			_, err := queryText(r.t, dsn, "true")
			return err
		})
		if err != nil {
			r.t.Errorf("STOPPED WITHOUT ROOM: %v", err)
		}

		grow()
		r.finishRestore(command)
	})
}

// finishRestore waits for the restore that a command has started, or repeats the command if that has come to nothing.
func (r *recoveryRound) finishRestore(command []string) {
	operations := getJSON[[]model.Operation](r.t, "operation", "list")
	active := slices.IndexFunc(operations, func(op model.Operation) bool {
		return op.Cluster == r.name && op.Kind == model.OpRestore && op.Active()
	})
	if active >= 0 {
		r.do("", "operation", "wait", fmt.Sprint(operations[active].ID), operationTimeout)
		return
	}

	eventually(r.t, "the restore is accepted", func() (bool, string) { // the free space is measured only now and then
		out, err := runCLI("", append(command, operationTimeout)...)
		return err == nil, out
	})
}
