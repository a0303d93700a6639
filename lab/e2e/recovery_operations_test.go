package e2e

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/oracle"
	"github.com/pgctl/pgctl/model"
)

// recoveryOperation is something that the recovery test can do to a cluster. See also oracle.Choice.
type recoveryOperation struct {
	name                 string // TARGET stands for the moment that the step has drawn
	weight, lure, closes float64
	kind                 model.OperationKind  // that it starts, if any
	needs                func(*recoveryRound) // prepares the cluster
	run                  func(*recoveryRound)
	points               []string // keys of progressPoints
	shrinks              bool     // giving up a part of the recovery window is its purpose
	cramped              bool     // it needs small disks
}

const upgradeOperation = "upgrade"

type rr = recoveryRound // keeps the table readable

var (
	ofWork    = []string{whenRunning}
	ofStop    = []string{whenStopping}
	ofCopy    = []string{whenCopying, whenStopping}
	ofRestore = []string{whenCopying, whenReplaying, whenReplaying, whenReplaying}
	ofInPlace = []string{whenRunning, whenStopping, whenCopying, whenReplaying}
)

var recoveryOperations = slices.Concat(
	routineOperations, diskOperations, ddlOperations(), damageOperations(), incrementOperations, inheritanceOperations())

var routineOperations = []recoveryOperation{
	{name: "idle", weight: 1, lure: 2, run: func(*rr) { time.Sleep(6 * time.Second) }},
	{name: "create a database", weight: 1, lure: 3, needs: (*rr).start, run: (*rr).createDatabase},
	{name: "drop a database", weight: 5, lure: 10, needs: (*rr).haveDatabase, run: (*rr).dropDatabase},
	{name: "create a tablespace", weight: 1, lure: 3, needs: (*rr).start, run: (*rr).createTablespace},
	{name: "drop a tablespace", weight: 1, lure: 10, needs: (*rr).haveTablespace, run: (*rr).dropTablespace},

	{name: "stop", weight: 2, lure: 2, closes: 0.35, needs: (*rr).start, run: (*rr).stop, points: ofStop},
	{name: "scale", weight: 1, needs: (*rr).start, run: func(r *rr) { r.scale(3 - r.Instances) }, points: ofCopy},
	{name: "crash the primary's host", weight: 2, lure: 1, needs: (*rr).start, run: (*rr).crash},
	{name: "change the key", weight: 1, run: (*rr).changeKey},
	{name: "change the repository", weight: 2, lure: 3, needs: (*rr).start, run: (*rr).changeRepository},
	{name: "delete", weight: 2, lure: 2, kind: model.OpDelete, needs: (*rr).start, run: (*rr).delete, points: ofStop},
	{name: "purge and create", weight: 1, lure: 3, kind: model.OpDelete, needs: (*rr).start, run: (*rr).recreate},
	{name: "move the primary", weight: 6, kind: model.OpMove, needs: (*rr).start, run: (*rr).move, points: ofCopy},
	{name: "release, and adopt", weight: 0.5, kind: model.OpRelease, needs: (*rr).beSingle, run: (*rr).releaseAndAdopt},
	{name: "adopt after a release", weight: 0.5, kind: model.OpAdopt, needs: (*rr).beReleased, run: (*rr).adopt},
	{name: "reinit", weight: 1, kind: model.OpReinit, needs: (*rr).haveStandby, run: (*rr).reinit, points: ofCopy},
	{name: upgradeOperation, weight: 1, lure: 3, kind: model.OpUpgrade, needs: (*rr).start, run: (*rr).upgrade},
	{
		name: upgradeOperation + " and roll back", weight: 1, lure: 3, kind: model.OpUpgrade, needs: (*rr).start,
		run: (*rr).upgradeAndRollBack,
	},
	{
		name: upgradeOperation + " and link", weight: 0.5, lure: 3, kind: model.OpUpgrade, needs: (*rr).start,
		run: withTwoStandbys((*rr).upgrade),
	},
	{
		name: upgradeOperation + ", link and roll back", weight: 0.5, lure: 3, kind: model.OpUpgrade, needs: (*rr).start,
		run: withTwoStandbys((*rr).upgradeAndRollBack),
	},
	{
		name: upgradeOperation + " and kill the link", weight: 0.5, lure: 3, kind: model.OpUpgrade, needs: (*rr).start,
		run: withTwoStandbys((*rr).upgradeAndKillLink),
	},
	{
		name: upgradeOperation + " online and back", weight: 1, lure: 3, kind: model.OpCopy, needs: (*rr).start,
		run: (*rr).upgradeOnlineAndBack, points: ofWork,
	},
	{
		name: upgradeOperation + " online", weight: 1, lure: 3, kind: model.OpCopy, needs: (*rr).start,
		run: (*rr).upgradeOnline, points: ofWork,
	},
	{
		name: "switch over", weight: 2, lure: 1, kind: model.OpSwitchover, needs: (*rr).haveStandby, points: ofStop,
		run: pgctlStep("switchover NAME --yes"),
	},
	{
		name: "restart", weight: 1, kind: model.OpRestart, needs: (*rr).start, points: ofStop,
		run: pgctlStep("restart NAME --yes"),
	},
	{
		name: "rotate a password", weight: 0.5, kind: model.OpRotation, needs: (*rr).start,
		run: pgctlStep("role rotate NAME spare --yes"),
	},

	{
		name: "back up", weight: 3, lure: 1, kind: model.OpBackup, needs: (*rr).start, points: ofWork,
		run: pgctlStep("backup create NAME"),
	},
	{
		name: "back up in full", weight: 0.5, kind: model.OpBackup, needs: (*rr).start, points: ofWork,
		run: pgctlStep("backup create NAME --full"),
	},
	{
		name: "back up for good", weight: 0.5, kind: model.OpBackup, needs: (*rr).start, points: ofWork,
		run: pgctlStep("backup create NAME --no-expiry"),
	},
	{
		name: "let backups expire", weight: 4, lure: 1, kind: model.OpBackup, points: ofWork,
		needs: (*rr).limitRetention, run: (*rr).expire,
	},
	{name: "damage a page", weight: 1.5, lure: 2, needs: (*rr).haveStandby, run: (*rr).damage, points: ofCopy},
	{name: "scrub", weight: 1, kind: model.OpScrub, needs: (*rr).start, run: pgctlStep("backup scrub NAME")},
	{
		name: "dump", weight: 0.5, kind: model.OpDump, needs: (*rr).start, points: ofWork,
		run: pgctlStep("backup create NAME --logical"),
	},
	{
		name: "drill", weight: 1, kind: model.OpDrill, needs: func(r *rr) { r.awaitBackups(1) }, points: ofRestore,
		run: pgctlStep("backup verify NAME"),
	},
	{
		name: "delete the oldest backup", weight: 1, kind: model.OpDeleteBackup, shrinks: true, points: ofWork,
		needs: (*rr).haveTwoBackups,
		run:   func(r *rr) { pgctlStep("backup delete NAME --confirm NAME " + r.awaitBackups(2))(r) },
	},

	{
		name: "restore to TARGET", weight: 2, lure: 2, kind: model.OpRestore, needs: (*rr).undelete, points: ofInPlace,
		run: (*rr).restoreMoment,
	},
	{
		name: "restore everything", weight: 1, lure: 2, kind: model.OpRestore, points: ofInPlace,
		needs: func(r *rr) { r.awaitBackups(1) }, run: (*rr).restoreLatest,
	},
	{
		name: "restore to TARGET in a standby's place", weight: 1, lure: 2, kind: model.OpRestore, points: ofInPlace,
		needs: (*rr).haveStandby, run: (*rr).restoreOnStandby,
	},
	{name: "undo a restore", weight: 1, lure: 2, kind: model.OpRestore, needs: (*rr).haveRestored, run: (*rr).undoRestore},
	{
		name: "drop a table and bring it back", weight: 1.5, lure: 1, kind: model.OpRestoreObject, points: ofWork,
		needs: func(r *rr) { r.awaitBackups(1) }, run: (*rr).undoDrop,
	},
	{
		name: "promote a standby cluster", weight: 1, kind: model.OpCutover,
		needs: func(r *rr) { r.awaitBackups(1) }, run: (*rr).promoteCopy,
	},
	{
		name: "copy everything", weight: 1, kind: model.OpClone, closes: 1, points: ofRestore,
		needs: (*rr).haveBackup, run: (*rr).copyLatest,
	},
	{
		name: "refresh a copy", weight: 1, kind: model.OpRefresh, points: []string{whenRunning},
		needs: func(r *rr) { r.awaitBackups(1) }, run: (*rr).refreshCopy,
	},
	{name: "copy TARGET", weight: 2, kind: model.OpClone, closes: 1, points: ofRestore, run: (*rr).copyMoment},
}

// pgctlStep returns a step that runs a command, in which NAME stands for the cluster, and waits for its work.
func pgctlStep(command string) func(*recoveryRound) {
	return func(r *recoveryRound) {
		args := strings.Fields(strings.ReplaceAll(command, "NAME", r.name))
		r.do("", append(args, operationTimeout)...)
	}
}

func (r *recoveryRound) newName(prefix string) string {
	r.names++
	return fmt.Sprint(prefix, r.names)
}

// knowsMaxDataLoss is false for a pgctl from before that field.
var knowsMaxDataLoss = sync.OnceValue(func() bool {
	out, _ := runCLI("", "manifest", "schema")
	return strings.Contains(out, "maxDataLoss")
})

func (r *recoveryRound) manifest(name string, instances int, extra ...string) string {
	var patroni []string
	if r.SmallSegments {
		patroni = append(patroni, "initdb: {wal-segsize: '1'}")
	}
	if r.Consumer && name == r.name {
		patroni = append(patroni, "slots: {feed: {type: logical, database: app, plugin: test_decoding}}")
	}
	extra = append(extra, "patroni: {"+strings.Join(patroni, ", ")+"}")
	text := atVersion(manifest(name, instances, extra...), r.version)
	if r.Consumer {
		text = withParameters(text, "wal_level: logical")
	}
	return strings.Replace(text, "{app: []}", "{app: [superuser], spare: []}", 1)
}

func (r *recoveryRound) applyManifest(text string) {
	r.t.Helper()
	r.do(text, "apply", "-f", "-", "--yes", operationTimeout)
}

// apply makes the cluster what r describes.
func (r *recoveryRound) apply() {
	r.t.Helper()
	r.applyManifest(r.ownManifest())
}

func (r *recoveryRound) ownManifest() string {
	keep := map[bool]int{false: 99, true: fewBackups}[r.expiring]
	backup := fmt.Sprintf("%s, keep: %d, schedule: %s", r.site.repository(r.repository), keep, distantSchedule)
	instances := r.Instances
	if r.Encrypted {
		backup += ", encryptionSecret: " + r.name
	}
	if r.Second {
		backup += ", second: {keep: 99, repository: " + r.site.second +
			map[bool]string{true: ", encryptionSecret: " + r.name}[r.Encrypted] + "}"
	}
	if r.Eager && knowsMaxDataLoss() {
		backup += ", maxDataLoss: 5s"
	}
	if r.stopped {
		instances = 0
	}
	upgrade := map[bool]string{true: ", upgrade: {method: logical}"}[r.online]
	return r.manifest(r.name, instances, "pgctl: {backup: {"+backup+"}"+upgrade+"}")
}

func (r *recoveryRound) create() {
	r.apply()
	r.connectLedger()
	r.startFeed()
}

func (r *recoveryRound) connectLedger() {
	var hosts []string
	for _, host := range playgroundHosts {
		hosts = append(hosts, addressOf(host))
	}
	r.ledger.connectTo(fmt.Sprintf("host=%s port=%d user=app password='%s' dbname=app target_session_attrs=read-write",
		strings.Join(hosts, ","), getJSON[api.ClusterDetail](r.t, "show", r.name).Cluster.Status.Port,
		strings.TrimSpace(r.do("", "role", "password", r.name, "app"))), true)
}

func (r *recoveryRound) stop() {
	r.stopped = true
	r.apply()
}

func (r *recoveryRound) start() {
	if r.undelete(); r.stopped {
		r.stopped = false
		r.apply()
	}
}

func (r *recoveryRound) scale(instances int) {
	r.Instances = instances
	r.apply()
}

func (r *recoveryRound) haveStandby() {
	if r.start(); r.Instances == 1 {
		r.scale(2)
	}
	r.awaitProtection()
}

func (r *recoveryRound) delete() {
	r.deleted = true
	pgctlStep("delete NAME --confirm NAME")(r)
}

func (r *recoveryRound) undelete() {
	if r.deleted {
		r.deleted = false
		r.do("", "cluster", "undelete", r.name, "--wait=false")
		r.apply()
	}
}

func (r *recoveryRound) recreate() {
	begun := time.Now()
	r.ledger.connectTo("", false)
	pgctlStep("delete NAME --confirm NAME --keep 0")(r)
	r.ledger.with(func(h *oracle.History) { h.Fork(oracle.Period{From: begun, To: time.Now()}, nil) })
	r.databases = nil
	r.tablespaces = nil
	r.undoable = false
	r.create()
}

func (r *recoveryRound) crash() {
	r.disturbed = true
	restart := r.killHost(r.primaryHost())
	if r.Instances > 1 {
		_ = r.ledger.insist(faultLimit) // a fault may prevent the failover
	}
	restart()
}

func (r *recoveryRound) move() {
	detail := getJSON[api.ClusterDetail](r.t, "show", r.name)
	free := slices.DeleteFunc(slices.Clone(playgroundHosts), func(host string) bool {
		return slices.ContainsFunc(detail.Instances, func(i api.InstanceDetail) bool { return i.Host == host })
	})
	primary, _ := primaryOf(r.t, r.name)
	r.do("", "instance", "move", primary, "--to-host", free[0], "--yes", operationTimeout)
}

func (r *recoveryRound) reinit() {
	command := func() []string {
		return []string{"instance", "reinit", standbysOf(r.t, r.name)[0].Name, "--yes", operationTimeout}
	}
	if _, err := runCLI("", command()...); err != nil && !r.disturbed {
		r.t.Fatal(err)
	} else if err != nil { // the standby may have been promoted
		r.calm()
		r.do("", command()...)
	}
	r.dismissLeftovers()
}

// damage changes a page on the primary's disk, and waits until no instance has it any more.
func (r *recoveryRound) damage() {
	r.damages++
	if r.damages > 2 {
		r.logf("skipped: a third repair is left to an operator")
		return
	}
	s := &backupStory{t: r.t, name: r.name}
	s.fillTable(r.ledger.target(), 1)
	primary, _ := primaryOf(r.t, r.name)
	r.harmed = append(r.harmed, primary)
	s.damagePage(primary)
	eventually(r.t, "the page is repaired", func() (bool, string) {
		out, err := runCLI("", "backup", "scrub", r.name)
		time.Sleep(2 * time.Second) // each finding makes the repair verify its source again
		return err == nil, out
	})
	r.calm()
	awaitSoundBackups(r.t, r.name)
	waitForResult(r.t, r.ledger.target(), "select count(*) from bulk", "1000")
}

func (r *recoveryRound) mayUpgrade() bool { return r.version != 18 }

func (r *recoveryRound) upgrade() {
	if !r.mayUpgrade() {
		r.logf("skipped: the cluster cannot be upgraded")
		return
	}
	r.version = 18
	r.upgraded = time.Now()
	r.undoable = false
	r.apply()
}

// upgradeAndRollBack writes to the new version, whose time must stay restorable although the rollback discards it.
func (r *recoveryRound) upgradeAndRollBack() {
	upgrades := r.mayUpgrade()
	begun := time.Now()
	if r.upgrade(); !upgrades {
		return
	}
	upgrade := oracle.Period{From: begun, To: time.Now()}
	r.mustWrite()
	r.version = 15
	r.upgraded = time.Now()
	r.kind = model.OpRestore
	r.rolledBack = true
	r.replaceWith(func(h *oracle.History, took oracle.Period, facts []string) error {
		defer h.Fork(took, facts)
		return h.Check(upgrade, facts)
	}, "upgrade", "rollback")
	r.undoable = false
	r.apply() // the manifest still has the new version
	r.rolledBack = false
}

// upgradeOnlineAndBack writes to the new version. The ledger gets no fork, since the rollback must keep every commit.
func (r *recoveryRound) upgradeOnlineAndBack() {
	if !r.mayUpgrade() {
		r.logf("skipped: the cluster cannot be upgraded")
		return
	}
	r.cutOver()
	r.turn("upgrade", "rollback", "--confirm", r.name)
	r.version = 15
	r.apply()
	r.leaveOnlineUpgrade()
}

func (r *recoveryRound) upgradeOnline() {
	if !r.mayUpgrade() {
		r.logf("skipped: the cluster cannot be upgraded")
		return
	}
	r.cutOver()
	r.do("", "upgrade", "discard", r.name, "--confirm", r.name, "--wait=false")
	r.leaveOnlineUpgrade()
}

// cutOver begins an online upgrade, and cuts over.
func (r *recoveryRound) cutOver() {
	r.dropTablespace() // the new version would lack it
	r.version = 18
	r.online = true
	r.undoable = false
	r.apply()
	r.calm()
	r.kind = model.OpCutover
	r.turn("upgrade", "cutover", "--checksums", "--yes")
}

// turn runs the command of a cutover or a rollback, which must follow a new table.
func (r *recoveryRound) turn(command ...string) {
	awaitReady(r.t, r.name, command...)
	name := r.newName("s")
	r.sql(oracle.Change{Fact: "table " + name}, "create table %s as select 'table %[1]s' as fact", name)
	r.upgraded = time.Now()
	r.do("", append(command, r.name)...)
	r.mustWrite()
}

func (r *recoveryRound) leaveOnlineUpgrade() {
	eventually(r.t, "the follower is purged", func() (bool, string) {
		out, err := runCLI("", "show", model.FollowerOf(r.name))
		return err != nil && migrationOf(r.t, r.name) == nil, out
	})
	r.online = false
	r.apply()
}

func (r *recoveryRound) changeKey() {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		r.t.Fatal(err)
	}
	r.keys = slices.Insert(r.keys, 0, key.String())
	r.do(strings.Join(r.keys, "\n"), "secret", "set", r.name, "--team", "acme", "--from-file", "AGE_SECRET_KEY=-")
}

func (r *recoveryRound) changeRepository() {
	r.repository = (r.repository + 1) % siteRepositories
	r.apply()
}

// writeBacklog fills segments faster than they can be archived. Of large ones, that is more than a restore fetches at
// once.
func (r *recoveryRound) writeBacklog() {
	segments := map[bool]int{false: 20, true: 40}[r.SmallSegments]
	r.sql(oracle.Change{}, "create table if not exists filler (n int); do 'begin for n in 1..%d loop "+
		"insert into filler values (n); perform pg_switch_wal(); end loop; end'", segments)
}

func (r *recoveryRound) createDatabase() {
	name := r.newName("d")
	r.sql(oracle.Change{Fact: "database " + name}, "create database %s", name)
	r.databases = append(r.databases, name)
}

func (r *recoveryRound) haveDatabase() {
	if r.start(); len(r.databases) == 0 {
		r.createDatabase()
	}
}

func (r *recoveryRound) dropDatabase() {
	name := r.databases[0]
	r.sql(oracle.Change{Fact: "database " + name, Removes: true}, "drop database if exists %s with (force)", name)
	r.databases = r.databases[1:]
}

func (r *recoveryRound) createTablespace() {
	if r.Instances > 1 {
		r.logf("skipped: a standby would use the same location")
		return
	}
	name := r.newName("s")
	location := archiveDir(r.t) + "/" + name
	r.sql(oracle.Change{}, "copy (select limit 0) to program 'mkdir -p %s'", location)
	r.sql(oracle.Change{Fact: "tablespace " + name}, "create tablespace %s location '%s'", name, location)
	r.sql(oracle.Change{Fact: "table " + name}, "create table %s tablespace %[1]s as select 'table %[1]s' as fact", name)
	r.tablespaces = append(r.tablespaces, name)
}

func (r *recoveryRound) haveTablespace() {
	if r.start(); len(r.tablespaces) == 0 {
		r.createTablespace()
	}
}

func (r *recoveryRound) dropTablespace() {
	for _, name := range r.tablespaces {
		r.moveDatabases("pg_default")
		r.sql(oracle.Change{Fact: "table " + name, Removes: true}, "drop table if exists %s", name)
		r.sql(oracle.Change{Fact: "tablespace " + name, Removes: true}, "drop tablespace if exists %s", name)
	}
	r.tablespaces = nil
}

// awaitBackups starts the cluster, waits until its current series has at least n backups, and returns the oldest.
func (r *recoveryRound) awaitBackups(n int) (id string) {
	r.start()
	var list api.Backups
	eventually(r.t, fmt.Sprint(r.name, " has ", n, " backups"), func() (bool, string) {
		list = readBackups(r.t, r.name)
		return len(list.Backups) >= n, toJSON(list)
	})
	return list.Backups[0].ID
}

// haveBackup starts the cluster only if it has no backup.
func (r *recoveryRound) haveBackup() {
	if len(getJSON[api.Backups](r.t, "backup", "list", r.name).Backups) == 0 {
		r.awaitBackups(1)
	}
}

func (r *recoveryRound) haveTwoBackups() {
	r.awaitBackups(1)
	pgctlStep("backup create NAME")(r)
	if r.hasDrilled() { // the only proven backup cannot be deleted
		pgctlStep("backup verify NAME")(r)
	}
}

func formatTarget(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// fork checks and records the facts in data that has replaced the cluster's in a period.
type fork func(h *oracle.History, took oracle.Period, facts []string) error

func (r *recoveryRound) replace(f fork, args ...string) {
	r.replaceWith(f, append([]string{"restore"}, args...)...)
}

func (r *recoveryRound) replaceWith(f fork, command ...string) {
	r.replaceBy(f, func() { r.do("", append(command, r.name, "--confirm", r.name, operationTimeout)...) })
}

// replaceBy calls work, which replaces the data, and starts the cluster. The client keeps writing until its connection
// breaks.
func (r *recoveryRound) replaceBy(fork fork, work func()) {
	begun := time.Now()
	dsn := r.ledger.target()
	r.ledger.connectTo("", false)
	work()
	r.restored()
	r.start()
	facts := r.observe(r.name)
	r.ledger.with(func(h *oracle.History) {
		if err := fork(h, oracle.Period{From: begun, To: time.Now()}, facts); err != nil {
			r.t.Errorf("WRONG DATA in %s: %v", r.name, err)
		}
	})
	r.databases = namesIn(facts, "database ")
	r.tablespaces = namesIn(facts, "tablespace ")
	r.undoable = true
	r.feed.replaced = true
	r.ledger.connectTo(dsn, true)
}

func (r *recoveryRound) restored() {
	if r.site.afterRestore != nil {
		r.site.afterRestore(r)
	}
}

// forkAt expects the data of a moment.
func forkAt(at time.Time) fork {
	return func(h *oracle.History, took oracle.Period, facts []string) error {
		defer h.Fork(took, facts)
		return h.Check(oracle.At(at), facts)
	}
}

func (r *recoveryRound) restoreMoment() {
	at := r.moment(r.upgraded)
	r.replace(forkAt(at), "--to-time", formatTarget(at))
}

// restoreLatest expects every commit that was acknowledged, up to the stop.
func (r *recoveryRound) restoreLatest() { r.replace((*oracle.History).Continue) }

// restoreOnStandby gives up the data of a standby first.
func (r *recoveryRound) restoreOnStandby() {
	at := r.moment(r.upgraded)
	r.replace(forkAt(at), "--to-time", formatTarget(at), "--use-standby")
	r.awaitProtection()
}

func (r *recoveryRound) haveRestored() {
	if r.undelete(); !r.undoable {
		r.kind = model.OpRestore
		r.restoreMoment()
	}
}

func (r *recoveryRound) undoRestore() { r.replace((*oracle.History).Undo, "--revert", "--again") }

// undoDrop works in a schema of its own, since the ledger does not know when a restore commits.
func (r *recoveryRound) undoDrop() {
	table := "aside." + r.newName("t")
	r.sql(oracle.Change{}, "create schema if not exists aside; create table %s as select generate_series(1, 100) n", table)
	r.sql(oracle.Change{}, "drop table if exists %s", table)
	r.do("", "undo", r.name) // ends a fault that prevents it
	id := findChange(r.t, r.name, api.DropTable, table).ID
	r.do("", "undo", r.name, id, "--database", "app", "--table", table, operationTimeout)
	r.calm()
	waitForResult(r.t, r.ledger.target(), "select sum(n) from "+table, "5050")
}

// clone restores into a new cluster, to a time or without a target, and checks and deletes that.
func (r *recoveryRound) clone(at time.Time) {
	name := r.newName(r.name + "-c")
	want := oracle.At(at)
	args := []string{"clone", r.name, name}
	input := ""
	target := ""
	if at.IsZero() {
		want.From = time.Now()
	} else {
		args = append(args, "--to-time", formatTarget(at))
		target = ", timestamp: '" + formatTarget(at) + "'"
	}
	if r.Instances > 1 && r.upgraded.IsZero() { // a manifest can save the standby
		args = []string{"apply", "-f", "-"}
		input = r.manifest(name, 1, "clone: {cluster: "+r.name+target+"}")
	}
	if out, err := r.try(input, append(args, operationTimeout)...); err != nil {
		r.t.Errorf("NOT RESTORABLE: %v\n%s", err, out)
	} else {
		r.restored()
		facts := r.observe(name)
		if at.IsZero() {
			want.To = time.Now()
			if r.disturbed && (r.stopped || r.deleted) && strings.Contains(out, "may lack") { // its primary had crashed
				want.From = r.lastPromised()
			}
		}
		r.check(name, want, facts)
	}
	_, _ = runCLI("", "delete", name, "--confirm", name, "--keep", "0", "--wait=false") // or else at the end of the round
}

// refreshCopy makes a copy, and checks that a refresh brings it all that the cluster has acknowledged since.
func (r *recoveryRound) refreshCopy() {
	name := r.newName(r.name + "-c")
	r.kind = model.OpClone
	r.applyManifest(r.manifest(name, 1, "clone: {cluster: "+r.name+"}"))

	r.kind = model.OpRefresh
	want := oracle.Period{From: time.Now()}
	r.do("", "cluster", "refresh", name, "--confirm", name, operationTimeout)
	facts := r.observe(name)
	want.To = time.Now()
	r.check(name, want, facts)
	r.do("", "delete", name, "--confirm", name, "--keep", "0", "--wait=false")
}

func (r *recoveryRound) copyLatest() { r.clone(time.Time{}) }

func (r *recoveryRound) copyMoment() { r.clone(r.moment(time.Time{})) }

// promoteCopy promotes a cluster that follows the repository. It must have all that was restorable.
func (r *recoveryRound) promoteCopy() {
	name := r.newName(r.name + "-c")
	r.applyManifest(r.manifest(name, 1, "standby: {cluster: "+r.name+"}"))
	_, _ = r.windows() // or an earlier promise counts
	want := oracle.Period{From: r.lastPromised()}
	r.applyManifest(r.manifest(name, 1))
	facts := r.observe(name)
	want.To = time.Now()
	r.check(name, want, facts)
	r.do("", "delete", name, "--confirm", name, "--keep", "0", "--wait=false")
}
