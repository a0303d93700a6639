package load

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/monitor/history"
)

// CPU is the name of the wait of a session that does not wait.
const CPU = "CPU"

// waitTypes are those that a query's samples are divided into. The list is part of the format of the history.
var waitTypes = [...]string{CPU, "Lock", "LWLock", "IO", "IPC", "Client", "Timeout", pgview.Other}

// Waits counts samples by the type of their wait event.
type Waits [len(waitTypes)]int64

// WaitsOf returns samples that all have one wait_event_type, which is empty for those that do not wait.
func WaitsOf(waitType string, samples int64) (w Waits) {
	for n, name := range waitTypes {
		if name == cmp.Or(waitType, CPU) || name == pgview.Other {
			w[n] = samples
			break
		}
	}
	return w
}

func (w Waits) plus(other Waits) Waits {
	for n, samples := range other {
		w[n] += samples
	}
	return w
}

// shares returns pgview.Usage.Waits.
func (w Waits) shares() (all []pgview.Wait) {
	var total int64
	for _, samples := range w {
		total += samples
	}

	for n, samples := range w {
		if percent := int(math.Round(100 * float64(samples) / float64(max(total, 1)))); percent > 0 {
			all = append(all, pgview.Wait{Type: waitTypes[n], Percent: percent})
		}
	}
	slices.SortStableFunc(all, func(a, b pgview.Wait) int { return cmp.Compare(b.Percent, a.Percent) })
	return all
}

func (w Waits) appendTo(section []byte) []byte {
	for _, samples := range w {
		section = binary.AppendVarint(section, samples)
	}
	return section
}

// decodeWaits returns the next Waits of a section, or the zero value at its end.
func decodeWaits(section *history.Decoder) (w Waits) {
	for n := 0; n < len(w) && len(section.Data) > 0; n++ {
		w[n] = section.Int()
	}
	return w
}
