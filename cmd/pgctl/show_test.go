package main

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// Whoever allows logical slots is told what becomes of them when the leader changes.
func TestShowSaysWhatBecomesOfLogicalSlots(t *testing.T) {
	for _, c := range []struct {
		version     int
		level, says string
	}{{15, "logical", "stay behind"}, {17, "logical", "move with the leader"}, {17, "replica", ""}} {
		var out strings.Builder
		spec := model.ClusterSpec{Version: c.version, Parameters: map[string]string{"wal_level": c.level}}
		printDetail(&out, api.ClusterDetail{Cluster: model.Cluster{Name: "shop", Spec: spec}})
		if strings.Contains(out.String(), "logical slots") != (c.says != "") || !strings.Contains(out.String(), c.says) {
			t.Errorf("%d, %s: %s", c.version, c.level, &out)
		}
	}
}
