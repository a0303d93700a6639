package oracle

import (
	"fmt"
	"slices"
)

// MinReadings is the number of readings from which Gauge.Check can tell a trend.
const MinReadings = 12

// Gauge is a quantity that must not grow without bound, such as the goroutines of a daemon.
type Gauge struct {
	// Tolerance is the growth that counts as noise, in the unit of the readings.
	Tolerance float64
	// Limit is the size up to which the quantity is meant to grow, or 0 if it should settle early.
	Limit float64

	life     string
	readings map[string][]float64 // by life, oldest first
}

// Add records a reading. life names what the quantity belongs to, such as one process or one machine. A restart frees
// what has leaked, so readings are compared only within a life.
func (g *Gauge) Add(life string, value float64) {
	if g.readings == nil {
		g.readings = map[string][]float64{}
	}
	g.readings[life] = append(g.readings[life], value)
	if len(g.readings[life]) >= len(g.readings[g.life]) {
		g.life = life
	}
}

// Floors returns the lowest reading in the second, third and last quarter of the longest life, or nil if that has fewer
// than MinReadings. In the first quarter, caches and retentions fill up. Unlike a mean, the floor ignores what is only
// waiting for the next collection or expiry.
func (g *Gauge) Floors() []float64 {
	readings := g.readings[g.life]
	if len(readings) < MinReadings {
		return nil
	}

	quarter := len(readings) / 4
	return []float64{
		slices.Min(readings[quarter : 2*quarter]),
		slices.Min(readings[2*quarter : 3*quarter]),
		slices.Min(readings[3*quarter:]),
	}
}

// Check fails if the floor rises by more than the tolerance from each of those quarters to the next. With a
// limit, it fails instead if the last floor exceeds that.
func (g *Gauge) Check() error {
	floors := g.Floors()
	switch {
	case floors == nil:
	case g.Limit > 0 && floors[2] > g.Limit:
		return fmt.Errorf("has grown to %.0f, beyond its limit of %.0f", floors[2], g.Limit)
	case g.Limit == 0 && floors[1]-floors[0] > g.Tolerance && floors[2]-floors[1] > g.Tolerance:
		return fmt.Errorf("has grown from %.0f to %.0f to %.0f", floors[0], floors[1], floors[2])
	}
	return nil
}
