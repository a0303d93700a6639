package feature

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/peer"
)

func TestJoinRefusesTwoOwners(t *testing.T) {
	for name, f := range map[string]Feature{
		"/metrics":     {Pages: map[string]http.Handler{"/metrics": http.NotFoundHandler()}},
		"ping":         {Methods: map[string]peer.Method{"ping": {}}},
		"scrub":        {Operations: operations.Kinds{model.OpScrub: {}}},
		"OnUnarchived": {Hooks: Hooks{Instance: instance.Hooks{OnUnarchived: func() {}}}},
	} {
		t.Run(name, func(t *testing.T) {
			once := Join(f, Feature{})
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, name) {
					t.Errorf("the panic is %s", got)
				}
			}()
			Join(once, f)
		})
	}
}

func TestStepsRunInOrderUntilOneFails(t *testing.T) {
	planning := func(warning string, err error) Feature {
		step := func(*Plan) ([]string, error) { return []string{warning}, err }
		return Feature{Planner: Planner{Prepare: []Step{step}}}
	}
	refusal := errors.New("refused")
	all := Join(planning("a", nil), Feature{}, planning("b", nil), planning("c", refusal), planning("d", nil))

	var p Plan
	if err := p.Run(all.Planner.Prepare); !errors.Is(err, refusal) || !slices.Equal(p.Warnings, []string{"a", "b"}) {
		t.Errorf("%v, with the warnings %q", err, p.Warnings)
	}
}
