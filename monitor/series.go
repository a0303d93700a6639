package monitor

import (
	"math"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/monitor/history"
)

// The values in the summary of a host record, and of an instance record. Their order is part of the history format.
const (
	sumCPUUser = iota // tenths of a percent, like the other modes
	sumCPUSystem
	sumCPUIOWait
	sumCPUSteal
	sumLoad       // hundredths
	sumMemoryUsed // MiB
	hostSummarySize
)

const (
	sumStatus       = iota // index in statuses
	sumCPU                 // percent
	sumRead                // KiB/s
	sumWrite               // KiB/s
	sumTransactions        // tenths per second
	sumWAL                 // bytes per second
	sumConnections
	sumActive
	sumBlocked
	instanceSummarySize
)

// statuses is ordered from best to worst.
var statuses = []pgview.Status{pgview.StatusRunning, pgview.StatusUnresponsive, pgview.StatusStopped}

func fixed(v, scale float64) int64 { return int64(math.Round(v * scale)) }

func hostSummary(u pgview.HostUsage) []int64 {
	s := slices.Repeat([]int64{missing}, hostSummarySize)
	if c := u.CPU; c != nil {
		s[sumCPUUser] = fixed(c.User+c.Nice, 10)
		s[sumCPUSystem] = fixed(c.System, 10)
		s[sumCPUIOWait] = fixed(c.IOWait, 10)
		s[sumCPUSteal] = fixed(c.Steal, 10)
	}
	if len(u.Load) > 0 {
		s[sumLoad] = fixed(u.Load[0], 100)
	}
	if m := u.Memory; m != nil && m.Total != nil && m.Available != nil {
		s[sumMemoryUsed] = max(*m.Total-*m.Available, 0) >> 20
	}
	return s
}

func (s *snapshot) summary() []int64 {
	sum := slices.Repeat([]int64{missing}, instanceSummarySize)
	sum[sumStatus] = int64(slices.Index(statuses, s.Status))

	totalOf := [...]int{colUserCPU: sumCPU, colSystemCPU: sumCPU, colRead: sumRead, colWrite: sumWrite}
	for _, r := range s.rows {
		for column, total := range totalOf {
			if v := r.numbers[column]; v != missing {
				sum[total] = max(sum[total], 0) + v
			}
		}
	}

	if c := s.connections(); c != nil {
		sum[sumConnections] = int64(c.Total)
		sum[sumActive] = int64(c.Active)
		sum[sumBlocked] = int64(c.Blocked)
		if st := s.Statistics; st.Commits != nil && st.Rollbacks != nil {
			sum[sumTransactions] = fixed(*st.Commits+*st.Rollbacks, 10)
		}
		if s.Statistics.WAL != nil {
			sum[sumWAL] = *s.Statistics.WAL
		}
	}
	return sum
}

// Series summarizes the history of a local instance from one time to a later one in at most the given number of steps,
// each a whole number of sampling intervals long. It fails like [Sampler.Latest], or if the history cannot be listed. A
// damaged part is a gap.
func (s *Sampler) Series(name string, from, to time.Time, steps int) (pgview.Series, error) {
	_, i, err := s.lookup(name)
	if err != nil {
		return pgview.Series{}, err
	}

	start := from.UnixMilli()
	end := to.UnixMilli()
	interval := Interval.Milliseconds()
	step := max((end-start+int64(steps)*interval-1)/(int64(steps)*interval), 1) * interval

	hosts, err := s.reader(hostStream).Summaries(start, end)
	if err != nil {
		return pgview.Series{}, err
	}
	instances, err := s.reader(i.stream).Summaries(start-maxRecordAge.Milliseconds(), end)
	points := summarize(hosts, instances, step)
	return pgview.Series{
		Instance: name,
		Oldest:   s.oldest(i),
		From:     from.UTC(),
		To:       to.UTC(),
		StepMs:   step,
		Points:   points[max(len(points)-steps, 0):],
	}, err
}

// summarize pairs each host record with the instance record that was valid at its time, and combines the pairs of each
// step. Steps are aligned to the epoch, so that the points of a chart do not change as its period moves.
func summarize(hosts, instances []history.Record, step int64) []pgview.Point {
	points := []pgview.Point{}
	var b bucket
	for _, host := range hosts {
		for len(instances) > 1 && instances[1].Time <= host.Time {
			instances = instances[1:]
		}
		if len(instances) == 0 {
			break
		}
		if age := host.Time - instances[0].Time; age < 0 || age > maxRecordAge.Milliseconds() {
			continue
		}
		if host.IsGap() || instances[0].IsGap() {
			continue
		}

		if b.time != 0 && host.Time/step != b.time/step {
			points = append(points, b.point())
			b = bucket{}
		}
		if b.time == 0 {
			b.time = host.Time
		}
		accumulate(b.host[:], host.Summary)
		accumulate(b.instance[:], instances[0].Summary)
	}
	if b.time != 0 {
		points = append(points, b.point())
	}
	return points
}

// bucket accumulates the summaries of one step.
type bucket struct {
	time     int64
	host     [hostSummarySize]accumulator
	instance [instanceSummarySize]accumulator
}

type accumulator struct{ count, sum, max int64 }

func accumulate(accumulators []accumulator, values []int64) {
	for i, v := range values[:min(len(values), len(accumulators))] {
		if a := &accumulators[i]; v != missing {
			a.count++
			a.sum += v
			a.max = max(a.max, v)
		}
	}
}

func (a accumulator) mean(unit float64) *float64 {
	if a.count == 0 {
		return nil
	}
	return new(math.Round(100*unit*float64(a.sum)/float64(a.count)) / 100)
}

func (a accumulator) maximum() *float64 {
	if a.count == 0 {
		return nil
	}
	return new(float64(a.max))
}

func (b *bucket) point() pgview.Point {
	h := &b.host
	i := &b.instance
	return pgview.Point{
		Time:         time.UnixMilli(b.time).UTC(),
		Status:       statuses[min(int(i[sumStatus].max), len(statuses)-1)],
		CPUUser:      h[sumCPUUser].mean(0.1),
		CPUSystem:    h[sumCPUSystem].mean(0.1),
		CPUIOWait:    h[sumCPUIOWait].mean(0.1),
		CPUSteal:     h[sumCPUSteal].mean(0.1),
		Load:         h[sumLoad].mean(0.01),
		MemoryUsed:   h[sumMemoryUsed].mean(1 << 20),
		CPU:          i[sumCPU].mean(1),
		Read:         i[sumRead].mean(1024),
		Write:        i[sumWrite].mean(1024),
		Transactions: i[sumTransactions].mean(0.1),
		WAL:          i[sumWAL].mean(1),
		Connections:  i[sumConnections].maximum(),
		Active:       i[sumActive].maximum(),
		Blocked:      i[sumBlocked].maximum(),
	}
}
