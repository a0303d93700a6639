package main

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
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

// Neither a dead host's last report nor a deposed primary is listed as a second running primary.
func TestShowListsOnePrimary(t *testing.T) {
	d := api.ClusterDetail{Leadership: &model.Leadership{Primary: "aaaaaaaa"}}
	for incarnation, age := range map[model.Incarnation]int64{"aaaaaaaa": 0, "bbbbbbbb": 0, "cccccccc": 60_000} {
		live := api.LiveStatus{Role: api.RolePrimary, State: api.StateRunning, Open: true, AgeMs: age}.Current()
		d.Instances = append(d.Instances, api.InstanceDetail{
			Instance: model.Instance{Incarnation: incarnation}, Live: &live,
		})
	}
	var out strings.Builder
	printDetail(&out, d)
	for _, want := range []string{"\tprimary\trunning\t", "\tformer primary\t", "\t-\tunreachable\t"} {
		if strings.Count(out.String(), want) != 1 {
			t.Errorf("want one row with %q:\n%s", want, &out)
		}
	}
}
