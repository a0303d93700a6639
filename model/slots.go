package model

import (
	"cmp"
	"maps"
	"slices"
)

// MaxLogicalSlots is the most logical slots of a cluster that pgctl protects.
const MaxLogicalSlots = 100

// LogicalSlot is a logical replication slot that a primary of the cluster has had. The record stays when a failover or
// restore loses the slot, so that this is reported, and no empty slot takes its place unnoticed.
type LogicalSlot struct {
	Name string `json:"name"`
	Slot
	// Resumed is where writes resumed after the last failover in which the consumer may have been ahead of the new
	// primary. If it had seen WAL beyond that, it has skipped changes.
	Resumed Position `json:"resumed,omitzero"`
	// Unchecked is where writes resumed after the first such failover since which the consumer has not been seen.
	Unchecked LSN `json:"unchecked,omitempty"`
	// Gap, if not empty, is why the consumer may have missed changes. An operator clears it.
	Gap SlotGap `json:"gap,omitempty"`
	// GapDetail describes the evidence that the consumer is ahead. It is for display only.
	GapDetail string `json:"gapDetail,omitempty"`
}

// DescribeGap returns a clause such as "the slot was lost", or "" if the slot has no gap.
func (s LogicalSlot) DescribeGap() string {
	switch s.Gap {
	case GapLost:
		return "the slot was lost"
	case GapDataReplaced:
		return "the slot was lost when the data was replaced"
	case GapRecreated:
		return "the slot was lost and created again"
	case GapEarlierData:
		return "the cluster has returned to earlier data"
	default:
		return cmp.Or(s.GapDetail, string(s.Gap))
	}
}

// SlotGap is why the consumer of a logical slot may have missed changes.
type SlotGap string

// Values of SlotGap.
const (
	// GapLost marks a slot that a primary has lacked. Unlike others, it ends if a primary has the original again.
	GapLost SlotGap = "lost"
	// GapDataReplaced marks a slot whose consumer has a position in the WAL of other data. PostgreSQL would skip all
	// changes up to there, so instances remove the slot before they start.
	GapDataReplaced SlotGap = "data-replaced"
	// GapRecreated follows either of them once there is a new slot of the same name.
	GapRecreated SlotGap = "recreated"
	// GapEarlierData marks a slot that stays although the cluster has returned to earlier data.
	GapEarlierData SlotGap = "earlier-data"
	// GapConsumerAhead marks a slot whose consumer may have seen WAL that the primary lacks.
	GapConsumerAhead SlotGap = "consumer-ahead"
)

// SlotLossSteps returns a step for each logical slot, for the plan of an operation that returns to earlier data.
func (d *Data) SlotLossSteps() (steps []string) {
	for _, s := range d.LogicalSlots {
		steps = append(steps, "logical slot "+s.Name+" may be lost; its consumer then fails until it starts over")
	}
	return steps
}

// StreamingClientSteps is like [Data.SlotLossSteps] for the declared physical slots.
func (s *ClusterSpec) StreamingClientSteps() (steps []string) {
	for _, name := range slices.Sorted(maps.Keys(s.Slots)) {
		if !s.Slots[name].Logical() {
			steps = append(steps, "the client of physical slot "+name+" may have WAL that the cluster no longer has; it "+
				"then fails until it starts over (barman receive-wal --reset), and needs a new base backup")
		}
	}
	return steps
}

// LogicalSlot returns the record of a slot.
func (d *Data) LogicalSlot(name string) (LogicalSlot, bool) {
	if at := slices.IndexFunc(d.LogicalSlots, func(s LogicalSlot) bool { return s.Name == name }); at >= 0 {
		return d.LogicalSlots[at], true
	}
	return LogicalSlot{}, false
}

// SlotState tells whether a consumer could continue from an instance's logical slot, and otherwise why not.
type SlotState string

// Values of SlotState.
const (
	SlotUsable      SlotState = "usable"
	SlotMissing     SlotState = "missing"
	SlotInvalidated SlotState = "invalidated"
	SlotStaged      SlotState = "staged"   // the standby gets its copy when it restarts
	SlotBehind      SlotState = "behind"   // the standby cannot make a copy until the consumer has advanced
	SlotExcluded    SlotState = "excluded" // the standby has the tag nofailover, delay or replicatefrom
)

// Describe returns a predicate for the name of an instance, such as "has no copy".
func (s SlotState) Describe() string {
	switch s {
	case SlotUsable:
		return "has a copy"
	case SlotInvalidated:
		return "has an invalidated copy"
	case SlotStaged:
		return "gets its copy when it restarts"
	case SlotBehind:
		return "gets its copy when the consumer has advanced"
	case SlotExcluded:
		return "gets no copy because of its tags"
	case SlotMissing:
	}
	return "has no copy"
}

// SlotReport is the state of a logical slot on one instance.
type SlotReport struct {
	Name  string    `json:"name"`
	State SlotState `json:"state" enum:"usable,missing,invalidated,staged,behind,excluded"`
	// These are set on the primary, in bytes of WAL: what the consumer has yet to confirm, and what the slot retains.
	Lag      int64 `json:"lag,omitempty"`
	Retained int64 `json:"retained,omitempty"`
}

// SlotReports has one for each slot that the cluster has a record of. It is empty until the instance has been examined.
type SlotReports []SlotReport

// Find returns the report of a slot. Its State is empty if there is none.
func (all SlotReports) Find(name string) SlotReport {
	if at := slices.IndexFunc(all, func(s SlotReport) bool { return s.Name == name }); at >= 0 {
		return all[at]
	}
	return SlotReport{Name: name}
}

// Usable returns the names of the usable slots.
func (all SlotReports) Usable() (names []string) {
	for _, s := range all {
		if s.State == SlotUsable {
			names = append(names, s.Name)
		}
	}
	return names
}

// Lacking returns the reports of the slots that are usable on the primary but not here.
func (all SlotReports) Lacking(primary SlotReports) (lacking []SlotReport) {
	for _, name := range primary.Usable() {
		if s := all.Find(name); s.State != SlotUsable {
			lacking = append(lacking, s)
		}
	}
	return lacking
}
