package instance

import (
	"maps"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// standbySlots is what a standby knows of the logical slots.
type standbySlots struct {
	local, primary map[string]control.LogicalSlot
	recorded       []model.LogicalSlot
	owned          map[string]model.Epoch // see runtimeConfig.LogicalSlots
	eligible       bool                   // its tags admit copies
	dormant        bool                   // see control.LogicalSlots.Dormant, of the primary
}

// slotPlan is what a standby does about them. The lists are sorted.
type slotPlan struct {
	drop, advance []string
	stage         []string // to be copied as files
	sync          bool     // sync_replication_slots is needed
}

// isCopy reports whether a local slot is pgctl's to advance or drop. Users can have slots of their own on a standby.
func (v standbySlots) isCopy(name string) bool {
	s, exists := v.local[name]
	_, owned := v.owned[name]
	return exists && !s.Synced && (owned || s.Failover)
}

func (v standbySlots) isRecorded(name string) bool {
	return slices.ContainsFunc(v.recorded, func(s model.LogicalSlot) bool { return s.Name == name })
}

// isGoodCopy reports whether a local slot is a copy that can stand for the primary's.
func (v standbySlots) isGoodCopy(name string) bool {
	s := v.local[name]
	original := v.primary[name]
	return v.isCopy(name) && v.eligible && !s.Invalidated && s.Slot == original.Slot && s.Failover == original.Failover
}

// plan leaves failover slots to PostgreSQL's synchronization, which refuses to work beside a slot that a former primary
// has kept. Those are the better copies, since a synchronized one is unusable until its consumer advances, so they go
// only if another failover slot needs the synchronization.
func (v standbySlots) plan() (p slotPlan) {
	for name, s := range v.primary {
		needsSync := s.Failover && !s.Invalidated && !v.isGoodCopy(name)
		p.sync = p.sync || needsSync
	}
	for _, s := range v.local { // only the slot sync worker can drop them
		p.sync = p.sync || s.Synced
	}
	p.sync = p.sync && v.eligible && !v.dormant // the worker would not start

	for _, name := range slices.Sorted(maps.Keys(v.local)) {
		_, owned := v.owned[name]
		original, exists := v.primary[name]
		blocksSync := p.sync && original.Failover
		switch {
		case !v.isCopy(name):
		case !exists && owned && !v.isRecorded(name): // a slot that is still recorded was lost, and this may be the last
			p.drop = append(p.drop, name)
		case !exists:
		case !v.isGoodCopy(name) || blocksSync:
			p.drop = append(p.drop, name)
		case v.local[name].Confirmed < original.Confirmed:
			p.advance = append(p.advance, name)
		}
	}

	for _, s := range v.recorded {
		_, present := v.local[s.Name]
		if original, exists := v.primary[s.Name]; exists && !present && v.eligible && !original.Failover &&
			!original.Invalidated {
			p.stage = append(p.stage, s.Name)
		}
	}
	return p
}

// state returns whether a consumer could continue here after a promotion, as far as the local slots tell.
func (v standbySlots) state(want model.LogicalSlot) model.SlotState {
	s, exists := v.local[want.Name]
	fromPrimary := s.Synced || v.isCopy(want.Name)
	switch {
	case !v.eligible:
		return model.SlotExcluded
	case !exists || s.Slot != want.Slot || !fromPrimary:
		return model.SlotMissing
	case s.Invalidated:
		return model.SlotInvalidated
	case s.Temporary:
		return model.SlotBehind
	}
	return model.SlotUsable
}
