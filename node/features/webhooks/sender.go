package webhooks

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	minInterval    = 10 * time.Second // from the end of one request to a webhook to the next
	urgentDivisor  = 5                // shortens that interval for the beginning of an outage
	maxBackoff     = 5 * time.Minute
	requestTimeout = 10 * time.Second
)

// FailingAfter is the number of failed requests in a row from which a webhook counts as failing.
const FailingAfter = 3

// Controller returns the leader controller, which has a key for each webhook.
func Controller(store fsm.Store) service.Controller {
	return controller(store, minInterval, requestTimeout)
}

func controller(store fsm.Store, interval, timeout time.Duration) service.Controller {
	return service.Controller{
		Name: "webhooks", Pause: interval / 10,
		Topics: []fsm.Topic{fsm.EventsTopic, fsm.SecretsTopic, fsm.WebhooksTopic},
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{}
			for _, owner := range owners(state) {
				keys[service.Key{Name: string(owner)}] = state.Index()
			}
			return keys
		},
		New: func(key service.Key) service.Step {
			return (&sender{store: store, owner: model.Owner(key.Name), interval: interval, timeout: timeout}).step
		},
	}
}

// sender is what one Raft leader remembers about one webhook. The time of the next request is in the store instead of
// the controller's backoff, so that neither a new event nor a new Raft leader brings it forward.
type sender struct {
	store             fsm.Store
	owner             model.Owner
	interval, timeout time.Duration

	config   config        // kept, because every event of any team causes a step
	scanned  uint64        // no event between the cursor and this index is chosen
	revision uint64        // of the secret to which config and scanned apply
	unsaved  []fsm.Command // the outcome of a request, which must be stored before the next
}

func (s *sender) step(ctx context.Context) (time.Duration, error) {
	if err := s.save(ctx); err != nil {
		return 0, err
	}

	state := s.store.State()
	secret, exists := state.NamedSecret(s.owner, fsm.WebhookSecret)
	row, started := state.Webhook(s.owner)
	if !exists {
		return 0, nil
	}
	if !started { // the secret was recovered, or stored as such
		s.unsaved = []fsm.Command{fsm.UpdateWebhook{Owner: s.owner, Cursor: secret.Revision}}
		return 0, s.save(ctx)
	}

	wait := s.remaining(row, max(row.Backoff, s.interval/urgentDivisor))
	if wait > 0 {
		return wait, nil
	}

	if s.revision != secret.Revision {
		c, err := load(s.store, state, s.owner)
		if err != nil {
			return 0, err
		}
		s.config = c
		s.revision = secret.Revision
		s.scanned = 0
	}
	events := s.config.pending(state, s.owner, max(row.Cursor, s.scanned))
	if len(events) == 0 {
		s.scanned = state.Index()
		return 0, nil
	}

	wait = s.remaining(row, s.interval)
	if wait > 0 && !slices.ContainsFunc(events, isUrgent) {
		return wait, nil
	}

	if s.config.format == api.WebhookSlack && isSpreading(events, s.interval) {
		return s.interval / 10, nil
	}

	// A new Raft leader may not have applied the last delivery yet, and a deposed one could not record the next.
	if err := s.store.Linearize(ctx); err != nil {
		return 0, err
	}
	if current, _ := s.store.State().Webhook(s.owner); current != row {
		return time.Millisecond, nil
	}

	if s.config.format != api.WebhookSlack || !hasCrowd(events) { // a chat message has its own limit
		events = firstBatch(events)
	}
	deliverErr := s.deliver(ctx, state, s.config, events)
	s.unsaved = s.outcome(row, state.Index(), events, deliverErr)
	return s.interval, s.save(ctx)
}

// remaining returns what is left of a pause after the last request.
func (s *sender) remaining(row fsm.Webhook, pause time.Duration) time.Duration {
	since := time.Since(row.Attempted)
	if since <= -s.interval { // it was dated by another clock, and must not stop deliveries
		return 0
	}
	return max(pause-since, 0)
}

func isUrgent(e model.Event) bool { return e.Kind == model.EventOutageBegan }

func (s *sender) save(ctx context.Context) error {
	if s.unsaved == nil {
		return nil
	}
	if _, err := server.Commit(ctx, s.store, s.unsaved...); err != nil && model.CodeOf(err) != model.CodeNotFound {
		return err
	}
	s.unsaved = nil
	return nil
}

func (s *sender) deliver(ctx context.Context, state *fsm.State, c config, events []model.Event) error {
	if err := c.check(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	if s.owner == model.Installation { // only an admin can set it
		return c.post(ctx, events, unrestricted())
	}
	r, err := reachOf(state)
	if err != nil {
		return err
	}
	return c.post(ctx, events, restrictedTo(r.permits))
}

// outcome returns the commands that record a request, which was made from the state with the given index.
func (s *sender) outcome(row fsm.Webhook, index uint64, events []model.Event, err error) []fsm.Command {
	update := fsm.UpdateWebhook{Owner: s.owner, Tried: index}
	event := func(severity model.Severity, kind model.EventKind, text string) fsm.Command {
		return fsm.RecordEvents{Events: []model.Event{{
			Severity: severity, Owner: s.owner, Kind: kind, Message: "the webhook of " + s.owner.Describe() + " " + text,
		}}}
	}

	if err == nil {
		update.Cursor = events[len(events)-1].Index
		if row.Failures >= FailingAfter {
			return []fsm.Command{update, event(model.SeverityInfo, model.EventWebhookRecovered, "works again")}
		}
		return []fsm.Command{update}
	}

	update.Error = err.Error()
	state := s.store.State()
	secret, _ := state.NamedSecret(s.owner, fsm.WebhookSecret)
	if current, _ := state.Webhook(s.owner); current == row && secret.Revision <= index { // neither tested nor changed
		update.Backoff = backoff.Delay(row.Failures+1, s.interval, maxBackoff)
	}
	if row.Failures+1 == FailingAfter {
		text := fmt.Sprintf("keeps failing, and will be retried: %v", err)
		return []fsm.Command{update, event(model.SeverityWarning, model.EventWebhookFailing, text)}
	}
	return []fsm.Command{update}
}
