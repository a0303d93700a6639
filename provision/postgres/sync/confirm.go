// Package sync proves on a leader that a change of the commit rule is in force: that every process of
// the server that takes acknowledgements follows the new names, and that what was acknowledged under
// the old rule is on the members of the new one. These are steps 2 to 4 of "Changing the rule" of the
// failover protocol.
package sync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// Primary is what Confirm needs of the instance; control.Instance has it.
type Primary interface {
	Show(ctx context.Context, setting string) (string, error)
	FlushedProbe(ctx context.Context) (model.LSN, error)
	Observe(ctx context.Context) (control.Observation, error)
	TerminateSender(ctx context.Context, s control.Sender) (bool, error)
	StartWaiter(ctx context.Context) (*control.Waiter, error)
}

// Change is a new value of synchronous_standby_names to be proven.
type Change struct {
	Names   string              // config.SyncNames of the new rule
	Acks    int                 // of the new rule
	Members []string            // names of the new rule's standbys, Life.MemberName(epoch)
	Joint   []model.Incarnation // standbys of the joint rule
	// FromNobody: commits waited for nobody before; ToNobody: they will.
	FromNobody, ToNobody bool
	// Set writes the names into the instance's files, durably and never an older version, and reloads.
	Set func(ctx context.Context, names string) error
}

const (
	// staleSenderTimeout is how long a WAL sender may neither follow the new names nor answer.
	staleSenderTimeout = time.Second
	pollInterval       = 5 * time.Millisecond
)

// Confirm sets the names and returns the position that proves them, or an error when the context ends
// before; then it can be run again, from the start. The proof holds for the lives that are not lost
// when it returns.
func Confirm(ctx context.Context, primary Primary, c Change) (model.LSN, error) {
	if err := c.apply(ctx, primary); err != nil {
		return 0, err
	}
	obs, err := primary.Observe(ctx)
	if err != nil {
		return 0, err
	}
	existing := map[senderID]bool{} // those that may have started with other names
	for _, s := range obs.Senders {
		existing[senderID{s.PID, s.Started}] = true
	}
	probe, err := primary.FlushedProbe(ctx)
	if err != nil {
		return 0, err
	}
	if planted.ConfirmedUnprobed.On() {
		probe = 0
	}
	timeout := time.After(staleSenderTimeout)
	var timedOut bool
	for {
		obs, err := primary.Observe(ctx)
		if err != nil && ctx.Err() == nil {
			return 0, err
		}
		blockers, missing := c.checkSenders(obs.Senders, existing, probe)
		if err == nil && (len(blockers) == 0 || planted.ConfirmedByReturned.On()) && missing == 0 {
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
		case <-time.After(pollInterval):
		}
	}
}

// senderID names a WAL sender process.
type senderID struct {
	pid     int
	started string
}

// checkSenders returns the WAL senders that may still go by the old names, or are no members under a member's
// name, and how many members are missing that have flushed the probe.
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
		// A sender that still catches up takes no acknowledgements before it has read its configuration
		// again; but others go by the priority that it shows.
		answered := s.State != "streaming" && s.State != "stopping" || s.Write >= probe
		stale := slices.Contains(c.Joint, incarnation) && existing[senderID{s.PID, s.Started}] && (s.Priority != wanted || !answered)
		if stale || wanted > 0 && s.Impostor() {
			blockers = append(blockers, s)
		}
		if planted.WrittenIsFlushed.On() {
			s.Flush = s.Write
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
		reasons = append(reasons, fmt.Sprintf("%d more members must have flushed %s", missing, probe))
	}
	for _, s := range blockers {
		reasons = append(reasons, fmt.Sprintf("the WAL sender of %s (pid %d) does not follow", s.Name, s.PID))
	}
	return model.Errorf(model.CodeUnavailable, "the commit rule is not confirmed: %s", strings.Join(reasons, "; "))
}

// apply has the names shown by a new session. Between nobody and somebody waiting the checkpointer must
// follow too, which only a commit that waits, and one that is released, can show.
func (c Change) apply(ctx context.Context, primary Primary) (err error) {
	if !c.FromNobody && !c.ToNobody || planted.CheckpointerNotWaited.On() {
		return c.setAndVerify(ctx, primary, c.Names)
	}
	if err := c.setAndVerify(ctx, primary, config.Nobody); err != nil {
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
	if err := c.setAndVerify(ctx, primary, c.Names); err != nil || c.FromNobody {
		return err
	}
	return pollUntil(ctx, "a waiting commit is not released", func() (bool, error) { return w.Returned() })
}

// awaitBlockedCommit returns a waiter that was seen waiting: one that returned before the checkpointer knew
// that commits wait is replaced.
func awaitBlockedCommit(ctx context.Context, primary Primary, w *control.Waiter) (*control.Waiter, error) {
	err := pollUntil(ctx, "commits do not wait", func() (bool, error) {
		waits, err := w.Waits(ctx)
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

// setAndVerify sets a value and waits until a new session shows it.
func (c Change) setAndVerify(ctx context.Context, primary Primary, names string) error {
	if err := c.Set(ctx, names); err != nil {
		return err
	}
	return pollUntil(ctx, "the server does not show the new synchronous_standby_names", func() (bool, error) {
		shown, err := primary.Show(ctx, "synchronous_standby_names")
		return shown == names, err
	})
}

func pollUntil(ctx context.Context, what string, done func() (bool, error)) error {
	for {
		ok, err := done()
		if ok || err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-ctx.Done():
			return model.Errorf(model.CodeUnavailable, "%s: %v", what, ctx.Err())
		case <-time.After(pollInterval):
		}
	}
}
