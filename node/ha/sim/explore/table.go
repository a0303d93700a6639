package explore

import "slices"

// table is the set of the states that were found, by their identities, with how each was reached first.
type table struct {
	entries []entry
	slots   []uint32 // open addressing: number of an entry, plus 1
}

type entry struct {
	fingerprint uint64
	parent      uint32
	step        step
}

func (t *table) len() int { return len(t.entries) }

// slot is where an identity is, or would be.
func (t *table) slot(fingerprint uint64) int {
	mask := uint64(len(t.slots) - 1)
	at := fingerprint & mask
	for t.slots[at] != 0 && t.entries[t.slots[at]-1].fingerprint != fingerprint {
		at = (at + 1) & mask
	}
	return int(at)
}

func (t *table) has(fingerprint uint64) bool {
	return len(t.slots) > 0 && t.slots[t.slot(fingerprint)] != 0
}

// add notes a state; added says whether it is new.
func (t *table) add(fingerprint uint64, parent uint32, how step) (number uint32, added bool) {
	if len(t.entries)*2 >= len(t.slots) {
		t.slots = make([]uint32, max(1024, 2*len(t.slots)))
		for i := range t.entries {
			t.slots[t.slot(t.entries[i].fingerprint)] = uint32(i + 1)
		}
	}
	at := t.slot(fingerprint)
	if t.slots[at] != 0 {
		return t.slots[at] - 1, false
	}
	t.entries = append(t.entries, entry{fingerprint, parent, how})
	t.slots[at] = uint32(len(t.entries))
	return uint32(len(t.entries) - 1), true
}

// trace is what happened until a state, one line a step.
func (t *table) trace(number uint32) []string {
	var lines []string
	for number != 0 {
		lines = append(lines, t.entries[number].step.text())
		number = t.entries[number].parent
	}
	slices.Reverse(lines)
	return lines
}
