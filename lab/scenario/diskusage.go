package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func diskUsageScenarios() []Scenario {
	return []Scenario{
		{Name: "disks at 97 percent", NoFailover: true, MaxGap: steadyGap, fault: nearlyFillDisks},
		{Name: "large sorts on nearly full disks", NoFailover: true, MaxGap: steadyGap, heavy: true, fault: sortTooMuch},
		{Name: "log flood on nearly full disks", NoFailover: true, MaxGap: steadyGap, heavy: true, fault: floodLog},
	}
}

// nearlyFillDisks expects every command that shows disks to name the full ones, and what fills them.
func nearlyFillDisks(ctx context.Context, r *run) error {
	if err := r.fillDisks(260, r.Lab.Hosts()...); err != nil {
		return err
	}

	cause := "files that are not pgctl's"
	if !r.permanent { // otherwise the past has left an unknown amount of room for them
		cause += " 7"
	}
	disk := "disk /var/lib/pgctl on " + r.before.primary.host.Name + " is 9"
	return errors.Join(
		r.waitForOutput(ctx, []string{"status"}, "degraded", disk, cause),
		r.waitForOutput(ctx, []string{"doctor"}, "disk /var/lib/pgctl on ", cause), // of the first instance
		r.waitForOutput(ctx, []string{"cluster", "advise", r.cluster}, disk, cause),
		r.waitForOutput(ctx, []string{"host", "list"}, "MiB 9"),
		r.waitForOutput(ctx, []string{"host", "show", r.before.primary.host.Name}, cause, "data", "pgctl's reserve"),
		r.expectOnlyWarnings(ctx),
	)
}

// waitForOutput repeats a command until it prints all texts, whatever its exit status.
func (r *run) waitForOutput(ctx context.Context, args []string, texts ...string) error {
	return r.poll(ctx, fmt.Sprintf("pgctl %s to print %q", args, texts), func(ctx context.Context) error {
		out, err := r.pgctl(ctx, args...)
		printed := strings.Join(strings.Fields(fmt.Sprint(out, err)), " ")
		for _, text := range texts {
			if !strings.Contains(printed, text) {
				return fmt.Errorf("it prints: %s", printed)
			}
		}
		return nil
	})
}

// largeSort needs over 500 MB of temporary files.
const largeSort = `select count(*) from
	(select repeat(g::text, 150) from generate_series(1, 600000) g order by 1 offset 0) x`

// sortTooMuch runs largeSort alone, in several sessions at once, and on a standby.
func sortTooMuch(ctx context.Context, r *run) error {
	if err := r.fillDisks(300, r.Lab.Hosts()...); err != nil {
		return err
	}

	for _, sessions := range []int{1, 1, 1, 4} {
		errs := make([]error, sessions)
		var all sync.WaitGroup
		for n := range errs {
			all.Go(func() {
				_, err := r.app(ctx, largeSort)
				errs[n] = expectTerminated(err)
			})
		}
		all.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}

	for _, m := range r.before.members {
		_, err := r.sql(ctx, m, largeSort)
		if err := errors.Join(expectTerminated(err), r.waitForEvent(ctx, model.EventQueryStopped, m.name)); err != nil {
			return err
		}
	}
	return errors.Join(
		r.waitForEvent(ctx, model.EventQueryStopped, `role "app" in database "app"`),
		r.waitForEvent(ctx, model.EventQueryStopped, "repeat(g::text, ?) from generate_series(?)"),
		r.expectOnlyWarnings(ctx),
	)
}

func expectTerminated(err error) error {
	switch {
	case err == nil:
		return errors.New("a sort has succeeded that cannot fit")
	case !strings.Contains(err.Error(), "terminating connection due to administrator command"):
		return fmt.Errorf("a sort was not stopped in time: %w", err)
	}
	return nil
}

// floodLog writes twice as much to the log as the disk has free.
func floodLog(ctx context.Context, r *run) error {
	if err := r.fillDisks(300, r.Lab.Hosts()...); err != nil {
		return err
	}

	const flood = "do $$ begin for n in 1..6000 loop raise log '%', repeat('x', 100000); end loop; end $$"
	if _, err := r.app(ctx, flood); err != nil {
		return err
	}
	return r.expectOnlyWarnings(ctx)
}

// expectOnlyWarnings fails if an error event was recorded during the fault, or if the cluster is not settled.
func (r *run) expectOnlyWarnings(ctx context.Context) error {
	events, err := r.api.Events(ctx, r.cluster, r.before.detail.Index)
	if err != nil {
		return err
	}
	for _, e := range events.Events {
		if e.Severity == model.SeverityError {
			return fmt.Errorf("event %s: %s", e.Kind, e.Message)
		}
	}

	status, err := r.api.Status(ctx, r.cluster, client.ReadOptions{})
	if err == nil && !status.Settled() {
		return fmt.Errorf("there is more than a warning: %+v", status.Problems)
	}
	return err
}
