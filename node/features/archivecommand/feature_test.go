package archivecommand

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
)

// Git sources and the Kubernetes adapter plan as such callers too.
func TestOthersThanAdminsCanOnlyKeepTheCommand(t *testing.T) {
	with := func(command string) *model.Cluster {
		return &model.Cluster{Spec: model.ClusterSpec{ArchiveCommand: command}}
	}
	for _, caller := range []model.Caller{{Role: model.Operator}, {Role: model.Admin, Team: "acme"}} {
		for change, p := range map[string]feature.Plan{
			"create": {Wanted: with("a %p")},
			"set":    {Current: with(""), Wanted: with("a %p")},
			"change": {Current: with("a %p"), Wanted: with("b %p")},
			"remove": {Current: with("a %p"), Wanted: with("")},
			"keep":   {Current: with("a %p"), Wanted: with("a %p")},
		} {
			p.Caller = caller
			if _, err := checkPlan(&p); (err == nil) != (change == "keep") {
				t.Errorf("%s as %+v: %v", change, caller, err)
			}
		}
	}
}
