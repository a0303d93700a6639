package load

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/monitor/history"
)

const (
	// maxFineRange is the longest range that is read by the minute.
	maxFineRange = 48 * Hour
	// maxHourlyRange is the longest that is read by the hour, each of which is a file.
	maxHourlyRange = 14 * 24 * Hour
	// MaxPoints limits the steps of a range.
	MaxPoints = 360

	// How many names a Part has in its table and in its points, and a result in its rows and its series.
	partRows     = 200
	partSeries   = 20
	resultRows   = 100
	resultSeries = 7
)

// A Query selects a part of a history. From and To are multiples of the length of the periods, which is the longest
// that divides Step.
type Query struct {
	From    int64            `json:"from"`
	To      int64            `json:"to"` // excluded
	Step    int64            `json:"step"`
	By      pgview.Dimension `json:"by"`
	Primary bool             `json:"primary"` // selects the periods in that role; false selects those as a standby
}

// Widen returns q with its range widened to whole periods, and with a step. hourly rules out periods of a minute.
func (q Query) Widen(hourly bool) Query {
	unit := Minute
	if hourly || q.To-q.From > maxFineRange {
		unit = Hour
	}
	if q.To-q.From > maxHourlyRange {
		unit = quarterDay
	}

	q.From = q.From / unit * unit
	q.To = (q.To + unit - 1) / unit * unit
	q.Step = max((q.To-q.From+MaxPoints*unit-1)/(MaxPoints*unit), 1) * unit
	return q
}

// Check returns an error with model.CodeInvalid unless q may be passed to Read.
func (q Query) Check() error {
	switch {
	case !slices.Contains(pgview.Dimensions[:], q.By):
		return model.Invalid("by", "%.40q is not known", q.By).WithHint("use query, wait, user, application or database")
	case q.From < 0 || q.From >= q.To:
		return model.Invalid("from", "must be after 1970 and before the end of the range")
	case q.To-q.From > Retention+2*quarterDay:
		return model.Invalid("from", "the range is longer than the %d days that are kept", Retention/(24*Hour))
	case q.Step < Minute || q.Step%Minute != 0 || (q.To-q.From)/q.Step > MaxPoints:
		return model.Invalid("step", "does not fit the range")
	}
	return nil
}

// A Part is the answer of one history to a Query. Its JSON takes about 250 kB at most.
type Part struct {
	Rows   Table    `json:"rows"`
	Series []string `json:"series"`
	Points []Point  `json:"points"`
	// Coarse means that the range begins before the oldest minute, but not before the oldest hour.
	Coarse bool `json:"coarse,omitempty"`
}

// A Point is one step of a Part.
type Point struct {
	Time    int64   `json:"time"`
	Seconds int64   `json:"seconds"`
	Cores   int     `json:"cores"`
	Total   int64   `json:"total"`   // samples
	Samples []int64 `json:"samples"` // for each of Part.Series
	Vitals  Vitals  `json:"vitals,omitzero"`
}

// Read summarizes the history in dir. What is missing or damaged is a gap.
func Read(dir string, q Query) Part {
	r := reading{Query: q, names: map[string]*named{}, steps: map[int64]*step{}}
	next := q.From
	for _, t := range slices.Backward(tiers[:]) {
		if q.Step%t.length == 0 {
			end := min(max(t.summedUntil(dir), next), q.To)
			r.read(stream(dir, t.name), next, end)
			next = end
		}
	}
	r.read(stream(dir, minutes), next, q.To)
	part := Part{Coarse: q.Step%Hour != 0 && lacksMinutes(dir, q)}

	all := make(Table, len(r.names))
	for name, n := range r.names {
		all[name] = n.Usage
	}
	part.Rows = all.top(partRows)
	part.Series = all.largest(partSeries, samplesOf)
	for column, name := range part.Series {
		r.names[name].column = column
	}

	for _, at := range slices.Sorted(maps.Keys(r.steps)) {
		s := r.steps[at]
		s.Samples = make([]int64, len(part.Series))
		for _, c := range s.counts {
			s.Total += c.samples
			if c.column >= 0 {
				s.Samples[c.column] += c.samples
			}
		}
		part.Points = append(part.Points, s.Point)
	}
	return part
}

// lacksMinutes decides Part.Coarse.
func lacksMinutes(dir string, q Query) bool {
	hour, ok := stream(dir, hours).Oldest()
	minute, _ := stream(dir, minutes).Oldest()
	return ok && q.From < minute && hour < q.To && hour/Hour < minute/Hour
}

func samplesOf(u Usage) int64 { return u.Samples }

// reading is the state of Read. It looks up each name once, because which ones become series is known only at the end.
type reading struct {
	Query
	names map[string]*named
	steps map[int64]*step
}

type named struct {
	Usage
	column int // in Point.Samples, or -1
}

type step struct {
	Point
	counts []count
}

type count struct {
	*named
	samples int64
}

func (r *reading) read(from history.Reader, start, end int64) {
	section := slices.Index(pgview.Dimensions[:], r.By)
	hasRole := func(record history.Record) bool {
		p, ok := decodeHead(record)
		return ok && p.Primary == r.Primary
	}
	for record := range from.Records(start, end-1, hasRole) {
		p, _ := decodeHead(record)
		at := r.From + (record.Time-r.From)/r.Step*r.Step
		s := r.steps[at]
		if s == nil {
			s = &step{Point: Point{Time: at}}
			r.steps[at] = s
		}
		s.Seconds += p.Seconds
		s.Cores = p.Cores
		s.Vitals.Add(p.Vitals)

		decodeTable(record.Detail, section, func(name []byte, u Usage) {
			n := r.names[string(name)]
			if n == nil {
				n = &named{column: -1}
				r.names[string(name)] = n
			}
			n.Usage = n.plus(u)
			if u.Samples > 0 {
				s.counts = append(s.counts, count{n, u.Samples})
			}
		})
	}
}

// Merge combines the answers of a cluster's instances to q. It leaves Cluster, Marks and Problems empty.
func Merge(q Query, parts []Part) pgview.Load {
	out := pgview.Load{
		By:     q.By,
		Role:   "standby",
		Range:  pgview.Range{From: time.UnixMilli(q.From).UTC(), To: time.UnixMilli(q.To).UTC()},
		StepMs: q.Step,
		Points: []pgview.LoadPoint{},
		Rows:   []pgview.LoadRow{},
		Marks:  []pgview.Mark{},
	}
	if q.Primary {
		out.Role = "primary"
	}

	all := Table{}
	for _, part := range parts {
		for name, u := range part.Rows {
			all.Add(name, u)
		}
	}

	series := all.largest(resultSeries, samplesOf)
	out.Series = append(slices.Clip(series), pgview.Other)
	for _, p := range mergePoints(q, parts, series) {
		point := pgview.LoadPoint{Time: time.UnixMilli(p.Time).UTC(), Cores: p.Cores}
		p.Vitals.describe(&point)
		for _, samples := range p.Samples {
			point.Sessions = append(point.Sessions, mean(samples, p.Seconds))
			p.Total -= samples
		}
		point.Sessions = append(point.Sessions, mean(p.Total, p.Seconds))
		out.Points = append(out.Points, point)
		out.Seconds += p.Seconds
	}
	if out.Seconds == 0 {
		return out
	}

	for name, u := range all {
		out.Rows = append(out.Rows, pgview.LoadRow{Name: name, Usage: u.over(out.Seconds)})
	}
	sortRows(out.Rows, func(r pgview.LoadRow) float64 { return r.Load() })
	return out
}

// over returns the means of u in a range with so many seconds.
func (u Usage) over(seconds int64) pgview.Usage {
	out := pgview.Usage{
		Sessions: mean(u.Samples, seconds),
		Calls:    mean(u.Calls, seconds),
		Rows:     mean(u.Rows, seconds),
		TimeMs:   mean(u.Micros, 1000*seconds),
		Waits:    u.Waits.shares(),
	}
	switch {
	case u.Calls <= 0:
	case u.refutesExecutionTime():
		out.CallMs = mean(1000*u.Samples, u.Calls)
		out.CallSampled = true
	default:
		out.CallMs = mean(u.Micros, 1000*u.Calls)
	}
	return out
}

// refutesExecutionTime reports whether the samples exceed twice the execution time by more than chance explains. See
// change for the standard error. Two samples can always be chance.
func (u Usage) refutesExecutionTime() bool {
	expected := 2 * float64(u.Micros) / 1e6
	return float64(u.Samples) > expected+3*math.Sqrt(expected)+2
}

// mergePoints returns the steps that have samples. Primaries follow one another, whereas standbys run side by side.
func mergePoints(q Query, parts []Part, series []string) []*Point {
	points := map[int64]*Point{}
	for _, part := range parts {
		for _, p := range part.Points {
			if p.Seconds <= 0 || len(p.Samples) != len(part.Series) {
				continue
			}

			sum := cmp.Or(points[p.Time], &Point{Time: p.Time, Samples: make([]int64, len(series))})
			points[p.Time] = sum
			sum.Total += p.Total
			sum.Vitals.Add(p.Vitals)
			if q.Primary {
				sum.Seconds += p.Seconds
				sum.Cores = max(sum.Cores, p.Cores)
			} else {
				sum.Seconds = max(sum.Seconds, p.Seconds)
				sum.Cores += p.Cores
			}

			for n, name := range series {
				if column := slices.Index(part.Series, name); column >= 0 {
					sum.Samples[n] += p.Samples[column]
				}
			}
		}
	}
	return slices.SortedFunc(maps.Values(points), func(a, b *Point) int { return cmp.Compare(a.Time, b.Time) })
}

// mean keeps four significant digits, since a rare query has a tiny rate.
func mean(sum, seconds int64) float64 {
	if sum <= 0 {
		return 0
	}
	v := float64(sum) / float64(seconds)
	scale := math.Pow10(max(3-int(math.Floor(math.Log10(v))), 0))
	return math.Round(v*scale) / scale
}

// sortRows puts the largest first, and pgview.Other last.
func sortRows(rows []pgview.LoadRow, size func(pgview.LoadRow) float64) {
	key := func(r pgview.LoadRow) float64 {
		if r.Name == pgview.Other {
			return -1
		}
		return size(r)
	}
	slices.SortFunc(rows, func(a, b pgview.LoadRow) int {
		return cmp.Or(cmp.Compare(key(b), key(a)), cmp.Compare(a.Name, b.Name))
	})
}

// Finish completes a result of Merge. If there is another to compare with and both have samples, the rows are ordered
// by how much their load has changed, in either direction. Rows beyond the first hundred are dropped.
func Finish(out pgview.Load, before *pgview.Load) pgview.Load {
	if before != nil {
		out.Before = &before.Range
	}

	if before != nil && before.Seconds > 0 && out.Seconds > 0 {
		earlier := map[string]pgview.Usage{}
		for _, r := range before.Rows {
			earlier[r.Name] = r.Usage
		}
		for n, r := range out.Rows {
			out.Rows[n].Before = new(earlier[r.Name])
			delete(earlier, r.Name)
		}
		for name, u := range earlier {
			out.Rows = append(out.Rows, pgview.LoadRow{Name: name, Before: &u})
		}
		sortRows(out.Rows, func(r pgview.LoadRow) float64 { return change(r, out.Seconds, before.Seconds) })
	}

	out.Rows = out.Rows[:min(len(out.Rows), resultRows)]
	return out
}

// change returns by how many active sessions the load of r differs from before. The seconds are those with samples.
//
// In a short range, the samples and the calls of a busy query vary by more than the whole load of a small one. So where
// pg_stat_statements has timed a query in both ranges, only a change of the time per call counts in full. Differences
// in calls and in samples count beyond three standard errors. Both counts are taken as Poisson-distributed: a mean m
// over n seconds has the variance m/n.
func change(r pgview.LoadRow, seconds, secondsBefore int64) float64 {
	difference := math.Abs(r.Load() - r.Before.Load())
	if r.Calls == 0 || r.Before.Calls == 0 {
		return difference
	}

	noise := func(now, before float64) float64 {
		return 3 * math.Sqrt(now/float64(seconds)+before/float64(secondsBefore))
	}
	limit := noise(r.Calls, r.Before.Calls)
	callsByChance := min(max(r.Calls-r.Before.Calls, -limit), limit)
	expectedMs := r.Before.TimeMs * (1 + callsByChance/r.Before.Calls)
	confirmed := min(difference, math.Abs(r.TimeMs-expectedMs)/1000)
	return max(confirmed, difference-noise(r.Sessions, r.Before.Sessions))
}
