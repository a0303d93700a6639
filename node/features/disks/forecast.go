package disks

import (
	"math"
	"slices"
	"time"
)

// There are two forecasts, because a burst matters for the next hour but says nothing about the next month.
const (
	day = 24 * time.Hour

	shortHorizon  = time.Hour        // of an hourForecast
	smoothingTime = 10 * time.Minute // covers WAL recycling and temporary files

	longHorizon    = 30 * day // of a Trend
	minTrendPoints = 5
	// MinTrendSpan is the time that a History must cover for a Trend.
	MinTrendSpan = 12 * time.Hour
)

// hourForecast predicts when a disk will be full from an exponentially weighted moving average of its fill rate.
type hourForecast struct {
	sampledAt time.Duration // 0 before the first sample
	used      int64         // bytes; unlike the free space, it does not jump when the disk is enlarged
	rate      float64       // bytes per second
	warned    bool
}

// update adds a sample. It returns the forecast and true when that first drops below shortHorizon.
func (f *hourForecast) update(used, free int64, now time.Duration) (fullIn time.Duration, warn bool) {
	if elapsed := (now - f.sampledAt).Seconds(); f.sampledAt > 0 && elapsed > 0 {
		weight := 1 - math.Exp(-elapsed/smoothingTime.Seconds())
		f.rate += weight * (float64(used-f.used)/elapsed - f.rate)
	}
	f.sampledAt = now
	f.used = used

	fullWithin := func(d time.Duration) bool { return f.rate*d.Seconds() > float64(free) }
	if f.warned || !fullWithin(shortHorizon) {
		f.warned = f.warned && fullWithin(3*shortHorizon) // hysteresis
		return 0, false
	}
	f.warned = true
	return time.Duration(float64(free) / f.rate * float64(time.Second)), true
}

// A Sample is the space of a file system at one time, in bytes.
type Sample struct {
	At    time.Time `json:"at"`
	Total int64     `json:"total"`
	Free  int64     `json:"free"`
}

// Used returns the bytes that are not free.
func (s Sample) Used() int64 { return s.Total - s.Free }

// A History is the samples of one file system, oldest first. The last is current.
type History []Sample

// A Trend is the forecast for a file system over days.
type Trend struct {
	PerDay  float64       // the bytes by which its use grows; may be negative
	Filling bool          // it will be full within 30 days
	FullIn  time.Duration // set if Filling
}

// Trend extrapolates the history. maximum is the size in bytes to which the file system grows automatically, or 0. It
// returns false if there are too few samples, or they cover less than MinTrendSpan.
func (h History) Trend(maximum int64) (Trend, bool) {
	if len(h) < minTrendPoints || h[len(h)-1].At.Sub(h[0].At) < MinTrendSpan {
		return Trend{}, false
	}

	t := Trend{PerDay: h.steadyGrowth()}
	if t.PerDay <= 0 {
		return t, true
	}

	now := h[len(h)-1]
	room := now.Free + max(maximum-now.Total, 0)
	if fullIn := float64(room) / t.PerDay * float64(day); fullIn < float64(longHorizon) {
		t.Filling = true
		t.FullIn = time.Duration(fullIn)
	}
	return t, true
}

// steadyGrowth returns the median of the rates between the samples, in bytes per day, so that a single import or a
// burst of WAL does not count.
func (h History) steadyGrowth() float64 {
	perDay := func(from, to Sample) float64 {
		return float64(to.Used()-from.Used()) * float64(day) / float64(max(to.At.Sub(from.At), 1))
	}

	var rates []float64
	for n, next := range h[1:] {
		rates = append(rates, perDay(h[n], next))
	}
	slices.Sort(rates)

	// What grows all day and is deleted at night has a positive median.
	return min(rates[(len(rates)-1)/2], perDay(h[0], h[len(h)-1]))
}
