package fsm

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// maxReplaced is how many generations of its data a cluster remembers. Earlier ones remain on disk.
const maxReplaced = 5

// A cause is why the status of a cluster no longer describes its data. The promotion of a standby cluster is none: it
// keeps its directories, and its WAL continues.
type cause int

const (
	byRestore      cause = iota // in place, into empty directories
	byUndo                      // of a restore: the data that it has set aside returns
	byUpgrade                   // pg_upgrade fills new directories, and the WAL position continues
	byRollback                  // of that upgrade: the data of the old version returns
	byCutover                   // of an online upgrade, in either direction: cluster and follower exchange their data
	byStoreRestore              // the data stays, but the status is that of an earlier time
	causeCount
)

// A rule sets one field of the status in r.next, which begins as a copy of r.old.
type rule func(r *replacement, field string)

// rules has a rule for each cause.
type rules [causeCount]rule

// statusRules says what each cause does to each field of model.Status. The rows are applied in order.
var statusRules = []struct {
	field string
	rules rules
}{
	// Clients and hosts know the cluster by these, whichever data it has.
	{"Created", always(stays)},
	{"Changed", always(stays)},
	{"KeyChanged", always(stays)},
	{"OSUser", always(stays)},
	{"Port", always(stays)},
	{"PoolerPort", always(stays)},
	{"ReplicaPoolerPort", always(stays)},
	{"OtherPort", always(stays)},
	{"VirtualIPs", always(stays)},
	{"VirtualIPError", always(stays)},
	{"Reserved", always(stays)},
	{"FormerOwner", always(stays)},

	// The class belongs to the manifest.
	{"Inherited", always(stays)},

	// A role that has left the manifest is locked in whatever data the cluster gets.
	{"RemovedRoles", always(stays)},

	// Other data usually has the same settings. If not, its primary corrects this with its first audit.
	{"Data.UnsafeCommits", always(stays)},
	{"Data.UnsafeCommitsFrom", always(stays)},
	{"Data.UnsafeCommitsUntil", always(stays)},

	// Other data has the same publishers. A drift ends with the first comparison in which its rows agree.
	{"Data.SourceProofs", always(stays)},
	{"Data.SubscriptionDrifts", always(stays)},

	// These go by the names of the instances, which only a cutover changes.
	{"Volumes", rules{
		byRestore: stays, byUndo: stays, byUpgrade: stays, byRollback: stays,
		byCutover: moves, byStoreRestore: stays,
	}},
	{"Data.FirstOrdinal", rules{
		byRestore: stays, byUndo: stays, byUpgrade: stays, byRollback: stays,
		byCutover: moves, byStoreRestore: stays,
	}},
	{"Data.Unarchived", rules{
		byRestore: stays, byUndo: stays, byUpgrade: stays, byRollback: stays,
		byCutover: moves, byStoreRestore: stays,
	}},

	// These describe Spec.Parameters, which change with the major version.
	{"Tuned", rules{
		byRestore: stays, byUndo: stays, byUpgrade: moves, byRollback: moves,
		byCutover: moves, byStoreRestore: stays,
	}},
	{"Rollback", rules{
		byRestore: stays, byUndo: stays, byUpgrade: cleared, byRollback: cleared,
		byCutover: cleared, byStoreRestore: stays,
	}},

	// Work in progress. What a snapshot shows as pending may have been done since.
	{"Restore", always(cleared)},
	{"OwnerChange", rules{
		byRestore: stays, byUndo: stays, byUpgrade: stays, byRollback: stays,
		byCutover: stays, byStoreRestore: ownerChangeInDoubt,
	}},
	{"Upgrade", rules{
		byRestore: stays, byUndo: stays, byUpgrade: stays, byRollback: upgradeRolledBack,
		byCutover: upgradeCutOver, byStoreRestore: upgradeInDoubt,
	}},
	{"Migration", rules{
		byRestore: stays, byUndo: stays, byUpgrade: stays, byRollback: stays,
		byCutover: stays, byStoreRestore: migrationInDoubt,
	}},

	// The past of the data. Backups must follow Origin, which is part of the name of a series.
	{"Replaced", rules{
		byRestore: setAside, byUndo: swappedWithLast, byUpgrade: setAside, byRollback: swappedWithLast,
		byCutover: moves, byStoreRestore: generationsInDoubt,
	}},
	{"Data.Origin", rules{
		byRestore: moves, byUndo: moves, byUpgrade: cleared, byRollback: moves,
		byCutover: moves, byStoreRestore: stays,
	}},
	{"Data.Adoption", rules{
		byRestore: cleared, byUndo: moves, byUpgrade: cleared, byRollback: moves,
		byCutover: moves, byStoreRestore: stays,
	}},
	{"Data.Cutover", rules{
		byRestore: cleared, byUndo: moves, byUpgrade: cleared, byRollback: moves,
		byCutover: moves, byStoreRestore: stays,
	}},
	{"Data.Demoted", rules{
		byRestore: cleared, byUndo: moves, byUpgrade: cleared, byRollback: moves,
		byCutover: moves, byStoreRestore: stays,
	}},
	{"Data.Backups", rules{
		byRestore: seriesEnd(model.EndedByRestore), byUndo: seriesEnd(model.EndedByUndo),
		byUpgrade: seriesEnd(model.EndedByUpgrade), byRollback: seriesEnd(model.EndedByRollback),
		byCutover: seriesMove, byStoreRestore: flushesInDoubt,
	}},

	// Consumers and publishers keep their positions, whatever happens to the data.
	{"Data.LogicalSlots", rules{
		byRestore: slotsLost, byUndo: ifOpened(slotsLost), byUpgrade: stays, byRollback: ifOpened(slotsLost),
		byCutover: consumerSlotsLost, byStoreRestore: slotsInDoubt,
	}},
	{"Data.SubscriptionGaps", rules{
		byRestore: changesMissed, byUndo: ifOpened(changesMissed), byUpgrade: stays, byRollback: ifOpened(changesMissed),
		byCutover: moves, byStoreRestore: stays,
	}},
}

// incomingData is the data that a cluster gets.
type incomingData struct {
	model.Generation

	// Only data that comes from another cluster brings these.
	volumes  model.VolumeStatus
	replaced []model.Generation
}

// replacement is one call of replaceData.
type replacement struct {
	tx        *tx
	old, next *model.Cluster
	outgoing  model.Generation
	incoming  incomingData
}

// replaceData gives c other data, and stores it. c must not be a stored row itself. With byStoreRestore, incoming is
// empty, and the caller stores c among the other rows of the snapshot.
func (t *tx) replaceData(c *model.Cluster, incoming incomingData, why cause) {
	r := &replacement{tx: t, old: new(*c), next: c, outgoing: t.generationOf(c), incoming: incoming}

	c.Revision = t.index
	if c.VersionOf(incoming.Generation) != c.Spec.Version {
		c.Spec.Version = incoming.Version
		c.Spec.Parameters = incoming.Parameters
	}
	for _, row := range statusRules {
		row.rules[why](r, row.field)
	}
	if why == byStoreRestore {
		return
	}

	t.putCluster(c) // notifies the hosts of the outgoing instances
	t.swapGeneration(r.outgoing, incoming.Generation)
	t.touchCluster(c.Name)
}

// generationOf returns the current data of c. Its Leadership is zero until the cluster is initialized.
func (t *tx) generationOf(c *model.Cluster) model.Generation {
	var leadership model.Leadership
	if l := find[model.Leadership](t, leadershipsTable, c.Name); l != nil {
		leadership = *l
	}
	return c.Generation(leadership, t.instancesOf(c.Name))
}

// swapGeneration replaces the leadership and instance rows of a cluster.
func (t *tx) swapGeneration(outgoing, incoming model.Generation) {
	if l := find[model.Leadership](t, leadershipsTable, outgoing.Leadership.Cluster); l != nil {
		t.drop(leadershipsTable, l)
	}
	for _, i := range outgoing.Instances {
		t.drop(instancesTable, find[model.Instance](t, instancesTable, instanceKey(i.Cluster, i.Name)))
	}

	if l := incoming.Leadership; l.Cluster != "" {
		l.Revision = t.index
		t.put(leadershipsTable, &l)
	}
	for _, i := range incoming.Instances {
		i.Revision = t.index
		t.put(instancesTable, &i)
	}
}

// statusField returns the field of s that a path such as "Data.Origin" names.
func statusField(s *model.Status, path string) reflect.Value {
	value := reflect.ValueOf(s).Elem()
	for name := range strings.SplitSeq(path, ".") {
		value = value.FieldByName(name)
	}
	return value
}

func always(same rule) (all rules) {
	for why := range all {
		all[why] = same
	}
	return all
}

// stays leaves the field with the cluster.
func stays(*replacement, string) {}

// moves takes the field from the incoming data.
func moves(r *replacement, field string) {
	in := r.incoming
	brought := model.Status{Tuned: in.Tuned, Volumes: in.volumes, Replaced: in.replaced, Data: in.Data}
	statusField(&r.next.Status, field).Set(statusField(&brought, field))
}

func cleared(r *replacement, field string) { statusField(&r.next.Status, field).SetZero() }

// ifOpened applies a rule if the outgoing data may have been open to clients. Otherwise nobody has seen it, and the
// field returns to what it was when the incoming data was set aside.
func ifOpened(then rule) rule {
	return func(r *replacement, field string) {
		if r.outgoing.Leadership.MayHaveServed() {
			then(r, field)
		} else {
			moves(r, field)
		}
	}
}

// setAside makes the outgoing data the last of the replaced generations.
func setAside(r *replacement, _ string) {
	changesVersion := r.next.Spec.Version != r.old.Spec.Version
	if r.outgoing.Leadership.SystemID == "" && !changesVersion { // a restore has failed, and there is nothing to keep
		return
	}

	kept := r.outgoing
	kept.Until = r.tx.at
	kept.Data.Backups = nil    // they are in the history
	kept.Data.Unarchived = nil // it stays with the cluster
	if changesVersion {
		kept.Parameters = r.old.Spec.Parameters
		kept.Tuned = r.old.Status.Tuned
	}

	all := append(slices.Clone(r.next.Status.Replaced), kept)
	if changesVersion {
		for n, g := range all {
			all[n].Version = r.old.VersionOf(g)
		}
	}
	r.next.Status.Replaced = all[max(0, len(all)-maxReplaced):]
}

// swappedWithLast sets the outgoing data aside in place of the last generation, which is the incoming one.
func swappedWithLast(r *replacement, field string) {
	replaced := r.old.Status.Replaced
	r.next.Status.Replaced = replaced[:len(replaced)-1]
	setAside(r, field)
}

// generationsInDoubt treats the leadership of replaced data like that of the current data: it may have returned since.
func generationsInDoubt(r *replacement, _ string) {
	all := slices.Clone(r.old.Status.Replaced)
	for n := range all {
		all[n].Leadership.Phase = model.Unknown
		all[n].Leadership.CatchUp = nil
	}
	r.next.Status.Replaced = all
}

// seriesEnd moves the backups of the outgoing data to the history, and takes any of the incoming data from there.
func seriesEnd(by model.SeriesEnd) rule {
	return func(r *replacement, _ string) {
		r.tx.endSeries(r.old, by)
		r.tx.resumeSeries(r.next, r.incoming.Leadership.SystemID)
	}
}

// seriesMove lets the incoming data go on writing to its series.
func seriesMove(r *replacement, field string) {
	moves(r, field)
	r.tx.requestFlush(r.next)
	r.tx.touch(HistoryTopic)
}

// flushesInDoubt resets the store indexes in the backup states, which may be those of another Raft group.
func flushesInDoubt(r *replacement, _ string) {
	for name, state := range r.old.Status.Data.Backups {
		state.Revision = r.tx.index
		state.Flushed = 0
		state.FlushWanted = min(state.FlushWanted, r.tx.index)
		r.next.SetBackupState(name, state)
	}
}

// slotsLost marks the logical slots with model.GapDataReplaced, so that the incoming instances remove any that they
// have. It spares a slot that the outgoing data was never seen to have, since its consumer has stood still.
func slotsLost(r *replacement, _ string) {
	var records []model.LogicalSlot
	for _, s := range r.old.Status.Data.LogicalSlots {
		record, returns := r.incoming.Data.LogicalSlot(s.Name)
		if returns && s.Gap == model.GapDataReplaced {
			record.Gap = cmp.Or(record.Gap, model.GapEarlierData)
		} else {
			record = model.LogicalSlot{Name: s.Name, Slot: s.Slot, Gap: model.GapDataReplaced}
		}
		records = append(records, record)
	}

	// A slot that was dropped or forgotten meanwhile would return too, and its consumer may have moved on before that.
	for _, s := range r.incoming.Data.LogicalSlots {
		if _, recorded := r.old.Status.Data.LogicalSlot(s.Name); !recorded {
			records = append(records, model.LogicalSlot{Name: s.Name, Slot: s.Slot, Gap: model.GapDataReplaced})
		}
	}
	slices.SortFunc(records, func(a, b model.LogicalSlot) int { return cmp.Compare(a.Name, b.Name) })
	r.next.Status.Data.LogicalSlots = records
}

// consumerSlotsLost is slotsLost for the consumers that come to the cluster's address. The slots of the follower and of
// the migration itself are recorded again by the primaries that have them.
func consumerSlotsLost(r *replacement, field string) {
	slotsLost(r, field)

	var records []model.LogicalSlot
	consumers := r.old.ConsumerSlots()
	for _, s := range r.next.Status.Data.LogicalSlots {
		if !model.IsFollower(r.old.Name) && slices.Contains(consumers, s.Name) {
			records = append(records, s)
		}
	}
	r.next.Status.Data.LogicalSlots = records
}

// slotsInDoubt turns model.GapDataReplaced into a mere warning. The consumer may have started over since the snapshot,
// and its new slot must not be removed.
func slotsInDoubt(r *replacement, _ string) {
	records := slices.Clone(r.old.Status.Data.LogicalSlots)
	for n, s := range records {
		if s.Gap == model.GapDataReplaced {
			records[n].Gap = model.GapEarlierData
		}
	}
	r.next.Status.Data.LogicalSlots = records
}

// changesMissed marks the declared subscriptions, whose publishers do not repeat what the outgoing data has confirmed.
func changesMissed(r *replacement, _ string) {
	r.next.Status.Data.SubscriptionGaps = subscriptionGaps(r.old, "the cluster has returned to earlier data")
}

// ownerChangeInDoubt ends a change of owner. A cluster without instances stays halted, or it would get empty ones.
func ownerChangeInDoubt(r *replacement, field string) {
	old := r.old.Status.OwnerChange
	if !old.Stops() || old.In(model.StepShutDown) {
		cleared(r, field)
		return
	}
	r.next.Status.OwnerChange = &model.OwnerChange{Kind: old.Kind, Step: model.StepUnknown, Members: old.Members}
}
