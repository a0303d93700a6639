package oracle

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Choice is an operation or a fault that can be drawn.
type Choice struct {
	Name   string
	Weight float64 // relative to the other choices; with 0, an operation can only close a round

	// These apply to operations.
	Points []string // of its progress, at which a fault can strike
	Lure   float64  // added to the weight of 1 with which a restore aims just before or after it
	Closes float64  // the share of the rounds that end with it, in the order of the choices
}

// Round is the life of one cluster.
type Round struct {
	Instances     int
	Busy          bool // a client writes all the time, and not only between steps
	Encrypted     bool
	SmallSegments bool // WAL segments of 1 MB
	Eager         bool // the lowest maxDataLoss
	Second        bool // it has a second repository, which no fault strikes
	Consumer      bool // it has a logical slot, which a client reads
	Steps         []Step
}

// Step is an operation, and the fault that it meets.
type Step struct {
	Operation string
	Backlog   bool   // much WAL is written just before
	Target    Moment // if the operation needs one
	Fault     string // empty: none
	// Point is the progress at which Fault strikes, for a moment. If it is empty, Fault begins before the step and
	// lasts through all following steps that have it too.
	Point string
}

// Moment describes the target of a restore before the times are known.
type Moment struct {
	Anchor   string
	Step     int     // index of an earlier step
	Fraction float64 // in [0, 1); selects a window, and a time in it
}

// Values of Moment.Anchor.
const (
	windowStart = "the start of a window"
	windowEnd   = "the end of a window"
	anywhere    = "any moment"
	beforeStep  = "just before"
	afterStep   = "just after"
)

var anchors = []Choice{
	{Name: windowStart, Weight: 1},
	{Name: windowEnd, Weight: 2},
	{Name: anywhere, Weight: 2},
	{Name: beforeStep, Weight: 5},
	{Name: afterStep, Weight: 2},
}

// In returns the time in one of windows that is closest to m, given when the steps so far ran. There must be a window.
func (m Moment) In(windows, steps []Period) time.Time {
	index, within := math.Modf(m.Fraction * float64(len(windows)))
	w := windows[int(index)]

	var t time.Time
	switch m.Anchor {
	case windowStart:
		return w.From
	case windowEnd:
		return w.To
	case anywhere:
		return w.From.Add(time.Duration(within * float64(w.To.Sub(w.From))))
	case beforeStep:
		t = steps[m.Step].From
	case afterStep:
		t = steps[m.Step].To
	}

	closest := slices.MinFunc(windows, func(a, b Period) int {
		return int(a.nearest(t).Sub(t).Abs() - b.nearest(t).Sub(t).Abs())
	})
	return closest.nearest(t)
}

// dice derives every decision from its name instead of a sequence. A new choice therefore changes a schedule only where
// it is drawn, and most seeds keep their meaning.
type dice string

func (d dice) of(name any) dice { return dice(fmt.Sprint(d, "/", name)) }

// roll returns a number in [0, 1).
func (d dice) roll(name string) float64 {
	sum := sha256.Sum256([]byte(d.of(name)))
	return float64(binary.BigEndian.Uint64(sum[:])>>11) / (1 << 53)
}

func (d dice) below(name string, n int) int { return int(d.roll(name) * float64(n)) }

// pick returns the index of a choice: each has an exponentially distributed time, and the earliest wins.
func (d dice) pick(choices []Choice) (best int) {
	arrival := func(i int) float64 { return -math.Log(1-d.roll(choices[i].Name)) / choices[i].Weight }
	for i := range choices {
		if arrival(i) < arrival(best) {
			best = i
		}
	}
	return best
}

// Draw returns a round of a seed. It has two to four operations, followed by those that close it. There
// need not be any faults.
func Draw(seed uint64, round int, operations, faults []Choice) Round {
	d := dice(fmt.Sprint(seed)).of(round)
	r := Round{
		Instances:     1 + d.below("instances", 3)/2,
		Busy:          d.roll("busy") < 0.4,
		Encrypted:     d.roll("encrypted") < 0.6,
		SmallSegments: d.roll("segments") < 0.4,
		Eager:         d.roll("eager") < 0.5,
		Second:        d.roll("second") < 0.35,
		Consumer:      d.roll("consumer") < 0.5,
	}

	drawn := make([]Choice, 2+d.below("steps", 3))
	for i := range drawn {
		drawn[i] = operations[d.of(i).of("operation").pick(operations)]
	}

	var lastsFrom, lastsTo int
	if d.roll("lasting") < 0.6 {
		lastsFrom = d.below("from", len(drawn)-1)
		lastsTo = min(len(drawn)+d.below("closing", 2), lastsFrom+2+d.below("length", 3))
	}

	for _, op := range operations {
		if d.of("closes").roll(op.Name) < op.Closes {
			drawn = append(drawn, op)
		}
	}

	var lures []Choice
	for i, op := range drawn {
		at := d.of(i)
		s := Step{Operation: op.Name, Backlog: at.roll("backlog") < 0.25}
		s.Target = Moment{Anchor: anywhere, Fraction: at.roll("fraction")}
		if i > 0 {
			s.Target.Anchor = anchors[at.of("anchor").pick(anchors)].Name
			s.Target.Step = at.of("lure").pick(lures)
		}

		switch {
		case len(faults) == 0:
		case lastsFrom <= i && i < lastsTo:
			s.Fault = faults[d.of("fault").pick(faults)].Name
		case len(op.Points) > 0 && at.roll("inside") < 0.45:
			s.Fault = faults[at.of("fault").pick(faults)].Name
			s.Point = op.Points[at.below("point", len(op.Points))]
		}

		r.Steps = append(r.Steps, s)
		lures = append(lures, Choice{Name: fmt.Sprint(i), Weight: 1 + op.Lure})
	}
	return r
}

// String returns a phrase such as "just before step 2".
func (m Moment) String() string {
	if m.Anchor == beforeStep || m.Anchor == afterStep {
		return fmt.Sprint(m.Anchor, " step ", m.Step+1)
	}
	return m.Anchor
}

// String returns the operation, with its target in place of the word TARGET, and the fault.
func (s Step) String() string {
	text := strings.Replace(s.Operation, "TARGET", s.Target.String(), 1)
	if s.Backlog {
		text += ", after a backlog of WAL"
	}

	switch {
	case s.Point != "":
		return fmt.Sprintf("%s; when %s: %s", text, s.Point, s.Fault)
	case s.Fault != "":
		return text + "; throughout: " + s.Fault
	}
	return text
}

// String returns a line for the cluster, and one for each step.
func (r Round) String() string {
	text := fmt.Sprintf("instances: %d, busy: %t, encrypted: %t, small segments: %t, eager: %t, second repository: %t",
		r.Instances, r.Busy, r.Encrypted, r.SmallSegments, r.Eager, r.Second)
	if r.Consumer {
		text += ", with a consumer"
	}
	for i, s := range r.Steps {
		text += fmt.Sprintf("\n%d. %s", i+1, s)
	}
	return text
}
