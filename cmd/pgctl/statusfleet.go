package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
)

const (
	// maxShownClusters is the most clusters that pgctl status shows one by one. Their lines fill a screen or two.
	maxShownClusters = 10
	// maxShownAlike is that number for clusters with the same problems, among more.
	maxShownAlike = 3
)

// printFleet prints the clusters that need attention, with one example for many that are alike, and counts the others.
func printFleet(w io.Writer, list []api.ClusterStatus) {
	for _, group := range api.GroupByTrouble(list) {
		if len(group) <= maxShownAlike {
			for _, c := range group {
				printClusterStatus(w, c, true)
			}
			continue
		}

		printClusterStatus(w, group[0], true)
		fmt.Fprintf(w, "  with the same problems: %s\n", listCell(namesOf(group[1:])))
	}

	var busy, noted []string
	for _, c := range list {
		if len(c.Activity) > 0 || (c.Maintenance != nil && len(c.Maintenance.Pending) > 0) {
			busy = append(busy, c.Name)
		}
		if len(c.Notes) > 0 {
			noted = append(noted, c.Name)
		}
	}

	printTotals(w, list)
	if len(busy) > 0 {
		fmt.Fprintf(w, "work is pending or in progress in %s\n", listCell(busy))
	}
	if len(noted) > 0 {
		fmt.Fprintf(w, "there are notes on %s\n", listCell(noted))
	}
	fmt.Fprintln(w, "pgctl status --all shows each cluster")
}

func namesOf(list []api.ClusterStatus) (names []string) {
	for _, c := range list {
		names = append(names, c.Name)
	}
	return names
}

func printTotals(w io.Writer, list []api.ClusterStatus) {
	clusters := map[api.Level]int{}
	silent := map[string][]api.Problem{}
	for _, c := range list {
		clusters[c.Health]++
		for _, p := range c.Problems {
			if p.SilentHost {
				silent[p.Host] = append(silent[p.Host], p)
			}
		}
	}

	var totals []string
	for _, level := range api.Levels {
		if clusters[level] > 0 {
			totals = append(totals, fmt.Sprintf("%d %s", clusters[level], level))
		}
	}
	fmt.Fprintf(w, "\n%d clusters: %s\n", len(list), strings.Join(totals, ", "))

	for _, host := range slices.Sorted(maps.Keys(silent)) {
		affected := slices.DeleteFunc(slices.Clone(list), func(c api.ClusterStatus) bool {
			return !slices.ContainsFunc(c.Problems, func(p api.Problem) bool { return p.Concerns(host) })
		})
		fmt.Fprintf(w, "host %s is unreachable, which affects %d of them\n", host, len(affected))
		first := silent[host][0]
		printDiagnosis(w, api.Problem{Reason: first.Reason, Hint: first.Hint, Runbook: first.Runbook})
	}
}
