package e2e

import (
	"github.com/pgctl/pgctl/lab/oracle"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// incrementOperations change a few pages between two backups, and restore the second. For a gap in the WAL, see
// damageOperations.
var incrementOperations = []recoveryOperation{
	{
		name: "back up an increment after a switchover", weight: 1.5, lure: 2, needs: (*rr).haveStandby,
		run: incrementAfter(func(r *rr, _ model.BaseBackup) { pgctlStep("switchover NAME --yes")(r) }),
	},
	{
		name: "back up an increment after a crash", weight: 1.5, lure: 2, needs: (*rr).start,
		run: incrementAfter(func(r *rr, _ model.BaseBackup) { r.crash() }),
	},
	{
		name: "back up an increment after a damaged block list", weight: 1, lure: 2, needs: (*rr).start,
		run: incrementAfter((*rr).damageBlockList),
	},
	{
		name: "back up an increment after checksums were turned on", weight: 0.5, shrinks: true, needs: (*rr).start,
		run: (*rr).backUpAcrossChecksums,
	},
}

func incrementAfter(disturb func(r *recoveryRound, parent model.BaseBackup)) func(*recoveryRound) {
	return func(r *recoveryRound) {
		disturb(r, r.changeAfterBackup())
		r.checkpointEverywhere()
		r.backUpAndProve()
		r.copyLatest()
	}
}

func (r *recoveryRound) checkpointEverywhere() {
	r.becomeHealthy()
	r.sql(oracle.Change{}, "checkpoint")
	r.awaitReplay()
}

// changeAfterBackup returns a backup, after which a few pages of a large table have changed.
func (r *recoveryRound) changeAfterBackup() model.BaseBackup {
	r.calm()
	name := r.newName(summedPrefix)
	r.sql(oracle.Change{}, "create schema if not exists aside; create table aside.%s with (fillfactor = 10) as "+
		"select case when mod(n, 500) = 0 then -n else n end n from generate_series(1, 10000) n", name)
	r.sql(oracle.Change{}, "vacuum freeze aside.%s", name)
	r.checkpointEverywhere()
	parent := r.backUp()

	r.sql(oracle.Change{}, "update aside.%s set n = -n where n < 0", name)
	r.sql(oracle.Change{Fact: "table " + name + " sums to 50005000"},
		"alter table if exists aside.%s set schema public", name)
	return parent
}

// damageBlockList spoils the summary of the current segment, and leaves its WAL intact.
func (r *recoveryRound) damageBlockList(parent model.BaseBackup) {
	if r.Encrypted || r.keys != nil {
		r.logf("skipped: the list is encrypted together with the WAL")
		return
	}

	name := r.storedFiles(parent, storedSegment, r.archiveRow(parent))[0]
	content, err := r.site.files.read(name)
	if err == nil {
		content[40] ^= 0xff
		err = r.site.files.write(name, content)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// backUpAcrossChecksums deletes the backup without checksums in the end, since other operations rely on them.
func (r *recoveryRound) backUpAcrossChecksums() {
	r.awaitBackups(1)
	r.runChecksums("--disable")
	parent := r.changeAfterBackup()
	r.runChecksums("--enable")
	r.checkpointEverywhere()
	r.backUpAndProve()
	r.copyLatest()
	r.do("", "backup", "delete", r.name, parent.ID, "--confirm", r.name, operationTimeout)
}

func (r *recoveryRound) runChecksums(action string) {
	r.checkpointEverywhere()
	r.stop()
	for _, i := range readDetail(r.t, r.name).Instances {
		program := binOf(r.t, r.version) + "/pg_checksums"
		// Without its sync, a later power loss would leave pages that lack checksums.
		pgtest.Output(r.t, pgtest.Command(r.t, program, action, dataDirOf(r.t, r.name, i.Name)))
	}
	r.start()
}
