package teams

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/provision/manifest"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	parallelRequests = 8
	tokenKey         = "read-only-token-secret" //nolint:gosec // the name of a key
)

// Deps holds the daemon's services that this package uses.
type Deps struct {
	Store       server.Store
	Secrets     *secrets.Reader
	RecordEvent func(model.Event)
}

// Poll copies the members of all known teams from the teams API to the store until ctx is done. Run it on the Raft
// leader. It asks about every team once per interval, and about a new team at once.
func (d Deps) Poll(ctx context.Context) error {
	var asked []string // in this interval
	var last apiClient
	var due time.Time
	for ctx.Err() == nil {
		state := d.Store.State()
		period, _ := time.ParseDuration(interval.Get(state.SettingValue)) // validated
		var ids []string
		if directory := newDirectory(state); directory.api {
			ids = slices.DeleteFunc(directory.known(), func(id string) bool { return manifest.CheckTeamID(id) != nil })
		}
		client, unusable := d.client(ctx, state)
		if wait := time.Until(due); client != last || wait <= 0 || wait > period {
			asked, last, due = nil, client, time.Now().Add(period)
		}
		pending := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return contains(asked, id) })
		if err := errors.Join(d.forgetOthers(ctx, state, ids), d.refreshAll(ctx, client, unusable, pending)); err != nil {
			return err
		}
		asked = ids
		waitCtx, cancel := context.WithDeadline(ctx, due)
		_, err := d.Store.Wait(waitCtx, state.Index(),
			raftstore.ClustersTopic, raftstore.SettingsTopic, raftstore.SecretsTopic, raftstore.TeamsTopic)
		expired := waitCtx.Err() != nil
		if cancel(); err != nil && !expired {
			return err
		}
	}
	return nil
}

func contains(sorted []string, id string) bool {
	_, found := slices.BinarySearch(sorted, id)
	return found
}

// client returns the configured client, or the reason why there is none.
func (d Deps) client(ctx context.Context, state *raftstore.State) (apiClient, error) {
	c := apiClient{url: apiURL.Get(state.SettingValue), timeout: requestTimeout}
	if c.url == "" {
		return apiClient{}, errors.New(apiURL.Name + " is not set")
	}
	if name := tokenSecret.Get(state.SettingValue); name != "" {
		token, err := d.Secrets.Value(ctx, secretRef(name), tokenKey)
		if err != nil {
			return apiClient{}, fmt.Errorf("%s: %w", tokenSecret.Name, err)
		}
		c.token = strings.TrimSpace(token)
	}
	return c, nil
}

func (d Deps) forgetOthers(ctx context.Context, state *raftstore.State, ids []string) error {
	for team := range state.Teams() {
		if contains(ids, team.ID) {
			continue
		}
		if _, err := server.Commit(ctx, d.Store, raftstore.DeleteTeam{ID: team.ID}); err != nil {
			return err
		}
	}
	return nil
}

// refreshAll returns the errors of the store. Those of the API, or unusable, become the teams' problems.
func (d Deps) refreshAll(ctx context.Context, client apiClient, unusable error, ids []string) error {
	var wg sync.WaitGroup
	errs, slots := make([]error, len(ids)), make(chan struct{}, parallelRequests)
	for i, id := range ids {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			team, err := model.Team{ID: id}, unusable
			if err == nil {
				team.Members, team.Problem, err = client.members(ctx, id)
			}
			errs[i] = d.record(ctx, team, err)
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// record stores the outcome of a request, unless it is already known.
func (d Deps) record(ctx context.Context, team model.Team, failure error) error {
	old, known := d.Store.State().Team(team.ID)
	if failure != nil {
		team.Members = old.Members
		team.Problem = fmt.Sprintf("cannot read the teams API, so the members stay as they were: %.300v", failure)
	}
	if ctx.Err() != nil || known && old.Problem == team.Problem && slices.Equal(old.Members, team.Members) {
		return nil
	}
	if _, err := server.Commit(ctx, d.Store, raftstore.PutTeam{Team: team}); err != nil {
		return fmt.Errorf("team %s: %w", team.ID, err)
	}
	event := model.Event{Severity: model.SeverityWarning, Kind: "team.problem", Message: team.Problem}
	if team.Problem == "" {
		event = model.Event{Severity: model.SeverityInfo, Kind: "team.recovered", Message: "the members are up to date"}
	}
	if event.Message = "team " + team.ID + ": " + event.Message; team.Problem != old.Problem {
		d.RecordEvent(event)
	}
	return nil
}
