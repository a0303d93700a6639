package explore

import "slices"

// table is the visited set. It holds each state's fingerprint and the step that first reached it.
type table struct {
	entries []entry
	slots   []uint32 // open addressing: index into entries plus 1, or 0 if free
}

type entry struct {
	fingerprint uint64
	parent      uint32
	step        step
}

func (t *table) len() int { return len(t.entries) }

// slot returns the slot that holds fingerprint, or the free slot where it belongs.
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

// add inserts a state unless it is present, and returns its index.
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

// trace returns the steps from the initial state to the given one.
func (t *table) trace(number uint32) []string {
	var lines []string
	for number != 0 {
		lines = append(lines, t.entries[number].step.text())
		number = t.entries[number].parent
	}
	slices.Reverse(lines)
	return lines
}
