package main

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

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
