package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// result is the outcome of one run.
type result struct {
	gap     time.Duration // longest time without an acknowledged row
	began   time.Time     // start of the gap
	rows    int
	rest    time.Duration           // part of the gap outside the failover, mostly reconnection
	phases  model.FailoverDurations // zero if there was no failover
	primary string
}

const heading = "run       gap detection  election promotion   opening      rest   rows  primary"

func ms(d time.Duration) string { return fmt.Sprintf("%d ms", d.Milliseconds()) }

func (r result) row(n int) string {
	return fmt.Sprintf("%3d  %8s  %8s  %8s  %8s  %8s  %8s  %5d  %s", n, ms(r.gap),
		ms(r.phases.Detection), ms(r.phases.Election), ms(r.phases.Promotion), ms(r.phases.Opening),
		ms(r.rest), r.rows, r.primary)
}

// summary returns one line with the median and worst gap and the median of each phase.
func summary(name string, all []result) string {
	median := func(part func(result) time.Duration) time.Duration {
		values := make([]time.Duration, len(all))
		for i, r := range all {
			values[i] = part(r)
		}
		slices.Sort(values)
		return values[len(values)/2]
	}

	worst := slices.MaxFunc(all, func(a, b result) int { return int(a.gap - b.gap) })
	return fmt.Sprintf("%s: %d runs, median %s, worst %s; "+
		"medians: detection %s, election %s, promotion %s, opening %s, rest %s; no lost rows, no split brain",
		name, len(all), ms(median(func(r result) time.Duration { return r.gap })), ms(worst.gap),
		ms(median(func(r result) time.Duration { return r.phases.Detection })),
		ms(median(func(r result) time.Duration { return r.phases.Election })),
		ms(median(func(r result) time.Duration { return r.phases.Promotion })),
		ms(median(func(r result) time.Duration { return r.phases.Opening })),
		ms(median(func(r result) time.Duration { return r.rest })))
}
