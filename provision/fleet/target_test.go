package fleet

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/host"
)

// failingExecutor fails the steps of one kind, and records the others.
type failingExecutor struct {
	fails host.Kind
	done  []host.Kind
}

func (e *failingExecutor) Execute(_ context.Context, request host.Request) (host.Response, error) {
	if request.Do.Kind == e.fails {
		return host.Response{}, errors.New("no such package")
	}
	e.done = append(e.done, request.Do.Kind)
	return host.Response{}, nil
}

func (*failingExecutor) Close() error { return nil }

func TestOnlyPgBouncerMayBeOmitted(t *testing.T) {
	run := func(fails host.Kind) (*fleet, []host.Kind, error) {
		executor := &failingExecutor{fails: fails}
		f := &fleet{targets: []*target{{
			entry: provision.HostEntry{Name: "db1"}, executor: executor,
			steps: []host.Step{{Kind: host.InstallPgBouncer}, {Kind: host.InstallBinary}},
		}}}
		f.Progress = t.Logf
		err := f.applySteps(t.Context(), f.targets[0])
		return f, executor.done, err
	}

	f, done, err := run(host.InstallPgBouncer)
	if err != nil || !slices.Equal(done, []host.Kind{host.InstallBinary}) {
		t.Errorf("without PgBouncer, the steps %v were done: %v", done, err)
	}
	if short := f.omissions(); len(short) != 1 || !strings.Contains(short[0].Message, "db1 has no PgBouncer") {
		t.Errorf("the command would end with the shortfalls %+v", short)
	}
	if f, _, err := run(host.InstallBinary); err == nil || len(f.omissions()) > 0 {
		t.Errorf("a step that is needed was omitted: %v", f.omissions())
	}
}
