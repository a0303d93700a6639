package model

import "time"

// Instant is a reading of CLOCK_BOOTTIME, which is monotonic and includes suspended time, together with the
// kernel's boot ID. Instants of different boots or hosts are not comparable.
type Instant struct {
	Boot string        `json:"boot"`
	Up   time.Duration `json:"up"`
}

// Since returns the time elapsed from earlier to i. The result is false if the two belong to different boots
// or earlier is after i.
func (i Instant) Since(earlier Instant) (time.Duration, bool) {
	if i.Boot != earlier.Boot || i.Boot == "" || i.Up < earlier.Up {
		return 0, false
	}
	return i.Up - earlier.Up, true
}

// Add returns i+d in the same boot.
func (i Instant) Add(d time.Duration) Instant { return Instant{Boot: i.Boot, Up: i.Up + d} }
