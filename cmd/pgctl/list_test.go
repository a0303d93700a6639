package main

import (
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/pgview"
)

func TestListOrders(t *testing.T) {
	cluster := func(name string, size, lag int64, sessions float64, restorable int64) listedCluster {
		return listedCluster{
			api.ClusterSummary{Name: name, SizeBytes: &size, LagBytes: &lag, RestorableUntil: time.Unix(restorable, 0)},
			pgview.CurrentLoad{Sessions: sessions},
		}
	}
	clusters := []listedCluster{
		{ClusterSummary: api.ClusterSummary{Name: "d"}}, // nothing is known of it
		cluster("c", 2, 3, 1, 1), cluster("b", 3, 0, 3, 3), cluster("a", 1, 2, 2, 2),
	}
	for column, want := range map[string]string{
		"name": "abcd", "size": "bcad", "lag": "cabd", "load": "bacd", "restorable": "dcab",
	} {
		got := ""
		for _, c := range slices.SortedStableFunc(slices.Values(clusters), listOrders[column]) {
			got += c.Name
		}
		if got != want {
			t.Errorf("by %s: got %s, want %s", column, got, want)
		}
	}
}
