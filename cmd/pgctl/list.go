package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
)

type listedCluster struct {
	api.ClusterSummary
	Load pgview.CurrentLoad `json:"load,omitzero"`
}

// listOrders put first what needs the most attention.
var listOrders = map[string]func(a, b listedCluster) int{
	"name":       func(a, b listedCluster) int { return cmp.Compare(a.Name, b.Name) },
	"size":       func(a, b listedCluster) int { return cmp.Compare(orNegative(b.SizeBytes), orNegative(a.SizeBytes)) },
	"load":       func(a, b listedCluster) int { return cmp.Compare(b.Load.Sessions, a.Load.Sessions) },
	"lag":        func(a, b listedCluster) int { return cmp.Compare(orNegative(b.LagBytes), orNegative(a.LagBytes)) },
	"restorable": func(a, b listedCluster) int { return a.RestorableUntil.Compare(b.RestorableUntil) },
}

func orNegative(n *int64) int64 {
	if n == nil {
		return -1
	}
	return *n
}

func listCommand() *command {
	orders := slices.Sorted(maps.Keys(listOrders))
	return selectingCommand(&command{
		Name: "list", Usage: "list clusters",
		Description: withExamples("LOAD is the number of active sessions on the primary, and of its cores. RESTORABLE is "+
			"the latest time to which a cluster can be restored.", "pgctl list", "pgctl list --team acme --sort load",
			"pgctl list -l 'env=prod,version<17' --show-labels"),
		Flags: []cli.Flag{
			sortFlag("name", orders),
			&cli.BoolFlag{Name: "show-labels", Usage: "add the columns TEAM and LABELS"},
		},
		Prints: []any{[]listedCluster{}},
	}, func(ctx context.Context, s *session, _ []string) error {
		order := listOrders[s.String("sort")]
		if order == nil {
			return usageError("cannot sort by %q", s.String("sort")).At("sort").WithHint("use %s", strings.Join(orders, ", "))
		}

		out, err := s.api.Clusters(ctx, client.ReadOptions{})
		if err != nil {
			return err
		}
		loads, _ := s.api.FleetLoad(ctx) // the list is of use without it

		list := []listedCluster{}
		for _, c := range out.Clusters {
			list = append(list, listedCluster{c, loads.Clusters[c.Name]})
		}
		slices.SortStableFunc(list, order)
		return s.print(list, func(w io.Writer) { printClusters(w, list, s.Bool("show-labels")) })
	})
}

func printClusters(w io.Writer, list []listedCluster, showLabels bool) {
	bytes := func(n *int64) string {
		if n == nil {
			return "-"
		}
		return model.FormatBytes(*n)
	}

	identity := func(name, team, labels string) cells {
		if showLabels {
			return cells{name, orDash(team), orDash(labels)}
		}
		return cells{name}
	}

	rowf(w, "%s\tHEALTH\tVERSION\tINSTANCES\tPORT\tPRIMARY\tSIZE\tLOAD\tLAG\tRESTORABLE\tSUMMARY\n",
		identity("NAME", "TEAM", "LABELS"))
	for _, c := range list {
		load := "-"
		if c.Load.Cores > 0 {
			load = fmt.Sprintf("%.1f/%d", c.Load.Sessions, c.Load.Cores)
		}
		version := cmp.Or(strings.Join(c.Releases, ","), strconv.Itoa(c.Version))
		restorable := "-"
		if !c.RestorableUntil.IsZero() {
			restorable = c.RestorableUntil.UTC().Format(time.RFC3339)
		}
		rowf(w, "%s\t%s\t%s\t%d\t%d\t%s\t%s\t%s\t%s\t%s\t%s\n",
			identity(c.Name, c.Team, labels.Set(c.Labels).String()), c.Health, version, c.Instances, c.Port,
			orDash(c.Primary), bytes(c.SizeBytes), load, bytes(c.LagBytes), restorable, c.Summary)
	}
}
