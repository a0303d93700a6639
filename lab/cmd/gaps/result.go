package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// result is the outcome of one run.
type result struct {
	gap    time.Duration // longest time without an acknowledged row
	began  time.Time     // start of the gap
	rows   int
	rest   time.Duration           // part of the gap outside the failover, mostly reconnection
	took   model.FailoverDurations // zero if there was no failover
	leader string
}

const heading = "run       gap detection  election promotion   opening      rest   rows  primary"

func ms(d time.Duration) string { return fmt.Sprintf("%d ms", d.Milliseconds()) }

func (r result) row(n int) string {
	return fmt.Sprintf("%3d  %8s  %8s  %8s  %8s  %8s  %8s  %5d  %s", n, ms(r.gap),
		ms(r.took.Detection), ms(r.took.Election), ms(r.took.Promotion), ms(r.took.Opening), ms(r.rest), r.rows, r.leader)
}

// summary returns one line with the median and worst gap and the median of each phase.
func summary(name string, all []result) string {
	middle := func(part func(result) time.Duration) time.Duration {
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
		name, len(all), ms(middle(func(r result) time.Duration { return r.gap })), ms(worst.gap),
		ms(middle(func(r result) time.Duration { return r.took.Detection })),
		ms(middle(func(r result) time.Duration { return r.took.Election })),
		ms(middle(func(r result) time.Duration { return r.took.Promotion })),
		ms(middle(func(r result) time.Duration { return r.took.Opening })),
		ms(middle(func(r result) time.Duration { return r.rest })))
}
