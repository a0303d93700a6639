package doctor

import (
	"context"
	"crypto/rand"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/pooler"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/selinux"
	"github.com/pgctl/pgctl/system/systemd"
)

const (
	methodTry    = "doctor-try"
	trialJob     = "try-programs"
	trialTimeout = 20 * time.Second
)

// trials runs on each host what the features will run later.
type trials struct{ feature.Env }

// onAll returns a failed check for each trial that has failed on one of the hosts.
func (t trials) onAll(ctx context.Context, hosts []model.Host) []api.Check {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout+time.Second)
	defer cancel()

	failed := make([][]api.Check, len(hosts))
	service.Each(hosts, func(n int, host model.Host) {
		var err error
		if host.Name == t.Config.Name {
			failed[n], err = t.here(ctx, host.Name, struct{}{})
		} else {
			err = t.Peers.CallIdempotent(ctx, host.API, methodTry, struct{}{}, &failed[n])
		}
		if err != nil {
			failed[n] = []api.Check{fail("no trial was run: "+model.Message(err), "see pgctl host list")}
		}
		for i := range failed[n] {
			failed[n][i].Message = "on " + host.Name + ", " + failed[n][i].Message
		}
	})
	return slices.Concat(failed...)
}

// here returns the failed trials of this host.
func (t trials) here(ctx context.Context, _ string, _ struct{}) (failed []api.Check, err error) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()

	if t.Postgres.Units {
		if err := systemd.CheckVersion(systemd.Version(ctx)); err != nil {
			failed = append(failed, fail(err.Message, err.Hint))
		}
		if selinux.HostMode() == selinux.Enforcing && !selinux.IsInContext() {
			failed = append(failed, fail("SELinux is enforcing, and pgctl runs without its module", "run pgctl up"))
		}
	}

	credential, err := t.Postgres.Credential(0)
	if err != nil {
		return nil, err
	}
	child := process.Child{
		Name: "trial." + rand.Text()[:8], Args: process.JobCommand(trialJob), Dir: "/", Credential: credential,
	}
	broken, err := process.RunChild[trialRequest, []string](ctx, child, trialRequest{Programs: t.programs()}, nil)
	if err != nil {
		failed = append(failed, fail("no task runs, so nothing can be archived or backed up: "+model.Message(err),
			"see journalctl -u 'pgctl-task@*' there, and run pgctl up"))
	}
	for _, reason := range broken {
		failed = append(failed, fail(reason, "install its package again, and allow all users to run it"))
	}
	return failed, nil
}

// programs returns the paths of those that instances, drills and poolers need.
func (t trials) programs() (paths []string) {
	for _, v := range t.Postgres.Versions() {
		for _, name := range []string{"postgres", "initdb", "pg_rewind", "pg_dump", "pg_amcheck"} {
			if name != "pg_amcheck" || !v.LacksAmcheck() { // see lackingSoftware
				paths = append(paths, filepath.Join(v.Bin, name))
			}
		}
	}
	if path := pooler.Binary(); path != "" {
		paths = append(paths, path)
	}
	return paths
}

// JobHandler returns the child job that starts programs, and reports why some do not run.
func JobHandler() process.Handler { return process.Handle(process.JobCommand(trialJob), tryPrograms) }

type trialRequest struct {
	Programs []string `json:"programs"` // paths
}

func tryPrograms(ctx context.Context, request trialRequest, report func([]string)) error {
	var reasons []string
	for _, path := range request.Programs {
		if output, err := untrusted.CombinedOutput(exec.CommandContext(ctx, path, "--version")); err != nil {
			reasons = append(reasons, fmt.Sprintf("%s does not run: %v %.200q", path, err, output))
		}
	}
	report(reasons)
	return ctx.Err()
}
