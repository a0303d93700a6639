// Package webhooks sends chosen events to one URL per team, and one for the installation.
//
// A webhook is the named secret fsm.WebhookSecret of its owner, so it is encrypted, saved and recovered like any
// other. The event log is the queue: the store has only a cursor for each webhook, which the Raft leader advances after
// a delivery. An event can therefore arrive twice.
package webhooks

import (
	"crypto/rand"
	"encoding/base64"
	"net/url"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
	problemevents "github.com/pgctl/pgctl/node/features/problems"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	maxURL     = 2048
	maxChoices = 50
	keyPrefix  = "whsec_" // as in the Standard Webhooks specification
	minKey     = 24       // bytes, likewise
)

const choiceHint = "use error, warning, info, or kinds such as backup.*; pgctl explain reference/events lists them"

// choicePattern admits no malformed pattern of path.Match, and nothing that could be a URL or a key.
var choicePattern = lazyregexp.New(`^[a-z_*-]{1,30}(\.[a-z_*-]{1,30}){0,3}$`)

// config is the content of a webhook's secret.
type config struct {
	url, key string
	format   api.WebhookFormat
	events   []string
}

func secretOf(owner model.Owner) secrets.Ref {
	return secrets.Ref{Owner: owner, Name: fsm.WebhookSecret}
}

// owners returns those that have a webhook.
func owners(state *fsm.State) (all []model.Owner) {
	for s := range state.NamedSecrets() {
		if s.Name == fsm.WebhookSecret && s.Owner != model.NoTeam {
			all = append(all, s.Owner)
		}
	}
	return all
}

// load returns an owner's configuration, which pgctl secret set may have made invalid. It fails with
// model.CodeNotFound if there is none.
func load(cipher secrets.Cipher, state *fsm.State, owner model.Owner) (config, error) {
	data, err := secrets.Open(cipher, state, secretOf(owner))
	if model.CodeOf(err) == model.CodeNotFound {
		err = model.Errorf(model.CodeNotFound, "%s has no webhook", owner.Describe()).
			WithHint("create it with pgctl system webhook set%s", owner.Flag())
	}
	c := config{url: string(data["url"]), key: string(data["key"]), format: api.WebhookFormat(data["format"])}
	c.events = strings.FieldsFunc(string(data["events"]), func(r rune) bool { return r == ',' })
	return c, err
}

func (c config) data() secrets.Data {
	return secrets.Data{
		"url": []byte(c.url), "key": []byte(c.key), "format": []byte(c.format),
		"events": []byte(strings.Join(c.events, ",")),
	}
}

// check validates c. Its errors quote neither the URL nor the key.
func (c config) check() error {
	u, err := url.Parse(c.url)
	switch {
	case c.url == "":
		return model.Invalid("url", "a new webhook needs a URL").WithHint("use --url-file")
	case err != nil || len(c.url) > maxURL || (u.Scheme != "https" && u.Scheme != "http") || u.Hostname() == "":
		return model.Invalid("url", "must be an https or http URL of at most %d characters", maxURL)
	case !slices.Contains(api.WebhookFormats, c.format):
		return model.Invalid("format", "must be slack, alertmanager or json").WithHint("use slack for Mattermost")
	case len(c.events) == 0 || len(c.events) > maxChoices:
		return model.Invalid("events", "must have 1 to %d entries", maxChoices)
	case len(c.keyBytes()) < minKey:
		return model.Invalid("key", "must be %s and at least %d bytes in base64", keyPrefix, minKey).
			WithHint("use --new-key")
	}

	for n, choice := range c.events {
		if !choicePattern.MatchString(choice) {
			return model.Invalid("events", "entry %d is neither a severity nor a kind of event", n+1).
				WithHint(choiceHint)
		}
		if err := checkChoice(choice); err != nil {
			return err
		}
	}
	return nil
}

// checkChoice refuses a well-formed entry of config.events that no event can match.
func checkChoice(choice string) error {
	kinds := model.EventKinds()
	matches := func(kind model.EventKind) bool { return matchesKind(choice, kind) }
	if slices.Contains(severities, model.Severity(choice)) || slices.ContainsFunc(kinds, matches) {
		return nil
	}

	var valid []string
	for _, severity := range severities {
		valid = append(valid, string(severity))
	}
	for _, kind := range kinds {
		valid = append(valid, kind.String(), kind.Subject()+".*")
	}
	return model.Invalid("events", "%q matches no severity and no kind of event", choice).
		WithHint(choiceHint).Suggest(choice, valid)
}

// keyBytes returns nil if the key is malformed.
func (c config) keyBytes() []byte {
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(c.key, keyPrefix))
	if err != nil {
		return nil
	}
	return key
}

func newKey() string {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	return keyPrefix + base64.StdEncoding.EncodeToString(key)
}

// pending returns the chosen events after the index cursor, oldest first. The cursor of a quiet webhook is old, and a
// new Raft leader calls this for all of them at once, so a team's must not cost as much as the whole log.
func (c config) pending(state *fsm.State, owner model.Owner, cursor uint64) []model.Event {
	var events []model.Event
	if owner == model.Installation {
		events = state.Events(fsm.EventFilter{AfterIndex: max(cursor, 1)})
	} else {
		events = state.EventsOfTeam(string(owner), cursor)
	}
	return slices.DeleteFunc(events, func(e model.Event) bool {
		if c.format == api.WebhookSlack && e.Kind == model.EventProblemEnded && e.Code == problemevents.CodeShared {
			e.Severity = model.SeverityWarning // a chat that has heard of so much trouble must hear of its end
		}
		return !chosen(e, owner, c.events)
	})
}
