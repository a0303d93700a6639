package main

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

func TestShowLogicalSlotNote(t *testing.T) {
	for _, c := range []struct {
		version     int
		level, want string
	}{{15, "logical", "do not survive"}, {17, "logical", "survive failover if"}, {17, "replica", ""}} {
		var out strings.Builder
		spec := model.ClusterSpec{Version: c.version, Parameters: map[string]string{"wal_level": c.level}}
		printDetail(&out, api.ClusterDetail{Cluster: model.Cluster{Name: "shop", Spec: spec}})
		got := out.String()
		if strings.Contains(got, "logical slots") != (c.want != "") || !strings.Contains(got, c.want) {
			t.Errorf("%d, %s: %s", c.version, c.level, &out)
		}
	}
}
