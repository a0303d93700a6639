// Package sync confirms that a change of the sync rule has taken effect on the primary: every process that
// handles acknowledgements uses the new synchronous_standby_names, and all commits acknowledged under the old
// rule are flushed on a quorum of the new one. A reload alone guarantees neither (fact P4 in package facts).
// These are steps 2 to 4 of a rule change in the failover protocol.
package sync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// Primary is the subset of *control.Instance that Confirm uses.
type Primary interface {
	Show(ctx context.Context, setting string) (string, error)
	FlushedProbe(ctx context.Context) (model.LSN, error)
	Observe(ctx context.Context) (control.Observation, error)
	TerminateSender(ctx context.Context, s control.Sender) (bool, error)
	StartWaiter(ctx context.Context) (*control.Waiter, error)
	Checkpoint(ctx context.Context) error
}

// Change describes a new value of synchronous_standby_names.
type Change struct {
	Names   string              // config.SyncNames of the new rule
	Acks    int                 // acknowledgements that the new rule requires
	Members []string            // application names of the new rule's standbys
	Joint   []model.Incarnation // standbys of the joint rule
	// FromAsync and ToAsync are set if the old or the new rule, respectively, requires no acknowledgements.
	FromAsync, ToAsync bool
	// Set durably writes synchronous_standby_names and reloads. It must never overwrite a newer rule.
	Set func(ctx context.Context, names string) error
}

const (
	// staleSenderTimeout is how long a WAL sender has to show the new setting and a reply before it is
	// terminated.
	staleSenderTimeout = time.Second
	pollInterval       = 5 * time.Millisecond
)

// Confirm applies c, writes a probe record, and returns its position once c.Acks members have flushed it and
// no WAL sender can still be using the old setting. It fails if ctx is done first, and can then be called
// again. The result is valid for the incarnations that have not been lost by the time it returns.
func Confirm(ctx context.Context, primary Primary, c Change) (model.LSN, error) {
	if err := c.apply(ctx, primary); err != nil {
		return 0, err
	}

	obs, err := primary.Observe(ctx)
	if err != nil {
		return 0, err
	}
	existing := map[senderID]bool{} // senders that may have started under the old setting
	for _, s := range obs.Senders {
		existing[senderID{s.PID, s.Started}] = true
	}

	probe, err := primary.FlushedProbe(ctx)
	if err != nil {
		return 0, err
	}

	timeout := time.After(staleSenderTimeout)
	var timedOut bool
	for delay := pollInterval; ; delay = clock.NextPoll(delay) {
		obs, err := primary.Observe(ctx)
		if err != nil && ctx.Err() == nil {
			return 0, err
		}
		blockers, missing := c.checkSenders(obs.Senders, existing, probe)
		if err == nil && len(blockers) == 0 && missing == 0 {
			return probe, nil
		}

		for _, s := range blockers {
			if timedOut || s.Impostor() {
				if _, err := primary.TerminateSender(ctx, s); err != nil {
					return 0, err
				}
			}
		}

		select {
		case <-ctx.Done():
			return 0, unconfirmedError(blockers, missing, probe)
		case <-timeout:
			timedOut = true
		case <-time.After(delay):
		}
	}
}

// senderID identifies a WAL sender process despite PID reuse.
type senderID struct {
	pid     int
	started string
}

// checkSenders returns the WAL senders that block confirmation, because they may still use the old setting or
// impersonate a member, and the number of members that have yet to flush the probe.
func (c Change) checkSenders(
	senders []control.Sender, existing map[senderID]bool, probe model.LSN,
) (blockers []control.Sender, missing int) {
	flushed := map[model.Incarnation]bool{}
	for _, s := range senders {
		incarnation, _, named := model.ParseMemberName(s.Name)
		if !named || s.State == "backup" {
			continue
		}

		wanted := 0
		if c.Acks > 0 && slices.Contains(c.Members, s.Name) {
			wanted = 1
		}

		// A sender in catchup reloads before it releases any commit, so it need not have replied. Its
		// priority must still be current, because other senders read it.
		answered := (s.State != "streaming" && s.State != "stopping") || s.Write >= probe
		stale := slices.Contains(c.Joint, incarnation) && existing[senderID{s.PID, s.Started}] &&
			(s.Priority != wanted || !answered)
		if stale || (wanted > 0 && s.Impostor()) {
			blockers = append(blockers, s)
		}

		if _, _, member := s.Member(); member && wanted > 0 && s.State == "streaming" && s.Flush >= probe {
			flushed[incarnation] = true
		}
	}
	return blockers, max(0, c.Acks-len(flushed))
}

func unconfirmedError(blockers []control.Sender, missing int, probe model.LSN) error {
	var reasons []string
	if missing > 0 {
		reasons = append(reasons, fmt.Sprintf("waiting for %d more standbys to flush %s", missing, probe))
	}
	for _, s := range blockers {
		reasons = append(reasons, fmt.Sprintf("WAL sender for %s (pid %d) has not confirmed the change", s.Name, s.PID))
	}
	return model.Errorf(model.CodeUnavailable, "sync rule not confirmed: %s", strings.Join(reasons, "; "))
}

// apply sets c.Names and waits until new sessions see it. A change from or to asynchronous replication must
// also reach the checkpointer, whose settings nothing shows.
func (c Change) apply(ctx context.Context, primary Primary) error {
	if !c.FromAsync && !c.ToAsync {
		return c.setAndVerify(ctx, primary, c.Names)
	}

	err := c.applyWithCommit(ctx, primary)
	if control.IsOutOfXIDs(err) {
		return c.applyWithCheckpoints(ctx, primary)
	}
	return err
}

// applyWithCheckpoints needs no transaction ID, but takes long after many writes. Once a new session shows the value,
// the postmaster has signaled the checkpointer. That may have been about to begin the first checkpoint, but handles
// the signal before it begins the second (fact P13).
func (c Change) applyWithCheckpoints(ctx context.Context, primary Primary) error {
	if err := c.setAndVerify(ctx, primary, c.Names); err != nil {
		return err
	}
	if err := primary.Checkpoint(ctx); err != nil {
		return err
	}
	return primary.Checkpoint(ctx)
}

// applyWithCommit watches a commit block or be released.
func (c Change) applyWithCommit(ctx context.Context, primary Primary) (err error) {
	if err := c.setAndVerify(ctx, primary, config.BlockCommits); err != nil {
		return err
	}
	w, err := primary.StartWaiter(ctx)
	if err != nil {
		return err
	}
	defer func() {
		if w != nil {
			err = errors.Join(err, w.Close())
		}
	}()

	w, err = awaitBlockedCommit(ctx, primary, w)
	if err != nil {
		return err
	}

	if err := c.setAndVerify(ctx, primary, c.Names); err != nil || c.FromAsync {
		return err
	}
	return pollUntil(ctx, "probe commit is still waiting for standbys", func() (bool, error) { return w.Returned() })
}

// awaitBlockedCommit returns a Waiter that was observed waiting. It replaces one that committed before the
// checkpointer enabled waiting.
func awaitBlockedCommit(ctx context.Context, primary Primary, w *control.Waiter) (*control.Waiter, error) {
	err := pollUntil(ctx, "commits are not yet waiting for standbys", func() (bool, error) {
		waits, err := w.Waiting(ctx)
		if waits || err != nil {
			return waits, err
		}
		returned, err := w.Returned()
		if !returned || err != nil {
			return false, err
		}

		if err := w.Close(); err != nil {
			return false, err
		}
		w, err = primary.StartWaiter(ctx)
		return false, err
	})
	return w, err
}

// setAndVerify sets synchronous_standby_names and waits until a new session shows the value.
func (c Change) setAndVerify(ctx context.Context, primary Primary, names string) error {
	if err := c.Set(ctx, names); err != nil {
		return err
	}
	return pollUntil(ctx, "PostgreSQL has not loaded the new synchronous_standby_names", func() (bool, error) {
		shown, err := primary.Show(ctx, "synchronous_standby_names")
		return shown == names, err
	})
}

func pollUntil(ctx context.Context, what string, done func() (bool, error)) error {
	for delay := pollInterval; ; delay = clock.NextPoll(delay) {
		ok, err := done()
		if ok || (err != nil && ctx.Err() == nil) {
			return err
		}
		select {
		case <-ctx.Done():
			// Not %w: the agent counts this as a failed step, and a cancellation as none.
			return model.Errorf(model.CodeUnavailable, "%s: %v", what, ctx.Err())
		case <-time.After(delay):
		}
	}
}
