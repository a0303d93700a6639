// Package gitsync applies the manifests in git repositories.
//
// The Raft leader follows each source's branch, and is a client of the REST API with the rights of that source. The
// status in the store records which content of each file has been applied, which tells a new commit from drift. Every
// step can be repeated, so a new Raft leader simply starts over.
package gitsync

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/internal/share"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/gitsync/fetch"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	writeRate   = 5 // changes per second, of all sources together
	writeBurst  = 10
	maxParallel = 3                // teams whose sources are checked at the same time
	passTimeout = 10 * time.Minute // what remains is applied by the next pass
	maxBackoff  = 5 * time.Minute  // between attempts to read a repository, unless the interval is longer
	maxCached   = 32 << 20         // bytes, shared equally; a source that needs more is fetched for each pass
)

// Syncer synchronizes the git sources.
type Syncer struct {
	Store fsm.Store
	API   http.Handler // the daemon's REST API; must be set before any method is called
	// Prepare, if set, is told all sets of parameters before they are planned, so that it can check them together.
	Prepare func(ctx context.Context, major int, sets []map[string]string)
}

// progress is what the Raft leader remembers about a source between passes.
type progress struct {
	revision uint64         // of the source; the other fields are reset when it changes
	failures int            // consecutive failures to read the repository
	snapshot fetch.Snapshot // the files of the last pass, if they fit into the cache
	// settled is the commit that the last pass applied without errors, and index the store index at its start.
	settled string
	index   uint64
}

// Controller returns the leader controller that synchronizes the sources. A team checks one source at a time, so that
// its unresponsive repositories cannot take all slots.
func (s *Syncer) Controller() service.Controller {
	writes := rate.NewLimiter(writeRate, writeBurst)
	slots := share.New(maxParallel, 1)
	return service.Controller{
		Name: "git-sync", Keys: sources, Topics: []fsm.Topic{fsm.GitTopic, fsm.FleetRolloutsTopic},
		New: func(key service.Key) service.Step {
			p := &progress{}
			return func(ctx context.Context) (time.Duration, error) {
				source, _ := s.Store.State().GitSync(key.Name)
				release, err := slots.Acquire(ctx, source.Config.Team)
				if err != nil {
					return 0, err
				}
				defer release()

				err = s.check(ctx, key.Name, p, writes)
				p.trim(maxCached / max(1, len(sources(s.Store.State()))))
				interval, _ := model.ParseDuration(source.Config.Interval, "interval") // validated when it was stored
				return max(minInterval, interval, backoff.Delay(p.failures+1, interval, maxBackoff)), err
			}
		},
	}
}

func sources(state *fsm.State) service.Keys {
	keys := service.Keys{}
	for source := range state.GitSyncs() {
		keys[service.Key{Name: source.Config.Name}] = source.Revision<<16 + releasedClusters(state, source.Config.Name)
	}
	return keys
}

// trim drops the files if they exceed limit bytes.
func (p *progress) trim(limit int) {
	for _, f := range p.snapshot.Files {
		limit -= len(f.Data)
	}
	if limit < 0 {
		p.snapshot = fetch.Snapshot{}
	}
}

// check fetches a source and synchronizes it. It returns only errors of the store; others go into the status.
func (s *Syncer) check(ctx context.Context, name string, p *progress, writes *rate.Limiter) error {
	if err := s.Store.Linearize(ctx); err != nil { // a new Raft leader may not have applied its whole log yet
		return err
	}
	state := s.Store.State()
	sync, exists := state.GitSync(name)
	if !exists {
		return nil
	}
	if sync.Revision != p.revision {
		*p = progress{revision: sync.Revision}
	}

	known := p.snapshot.Commit
	settled := p.settled != "" && !changedSince(state, p.index)
	if settled {
		known = p.settled
	}
	snapshot, err := s.fetch(ctx, state, sync.Config, known)
	if err == nil && snapshot.Commit == known {
		p.failures = 0
		if settled {
			return nil
		}
		snapshot = p.snapshot
	}

	var declared []Declaration
	p.settled = ""
	if err == nil {
		p.snapshot = snapshot
		declared, err = Inspect(snapshot.Files)
	}
	if err != nil {
		p.failures++
		return s.saveFailure(ctx, sync, err)
	}

	p.failures = 0
	status, err := s.apply(ctx, s.newPass(state, sync, snapshot.Commit, writes), declared)
	if err == nil && status.State != model.GitFailed {
		p.settled = snapshot.Commit
		p.index = state.Index()
	}
	return err
}

// changedSince reports whether anything that a source compares with its files has changed after index.
func changedSince(state *fsm.State, index uint64) bool {
	return slices.ContainsFunc([]fsm.Topic{
		fsm.ClustersTopic, fsm.SettingsTopic, fsm.TeamsTopic, fsm.GitTopic, fsm.ClassesTopic, fsm.FleetRolloutsTopic,
	}, func(t fsm.Topic) bool { return state.Changed(t) > index })
}

// apply runs a pass and stores its result. Changed files are first recorded as pending. Otherwise, if this daemon
// died and the commit was then reverted, what it had applied would count as drift.
func (s *Syncer) apply(ctx context.Context, p *pass, declared []Declaration) (model.GitStatus, error) {
	files := initialResults(declared, p.sync.Status.Files)
	if slices.ContainsFunc(files, func(f model.GitFile) bool { return f.State == model.GitPending }) {
		err := s.save(ctx, p.sync, model.GitStatus{
			Revision: p.sync.Revision, State: model.GitPending, Commit: p.commit, Files: files, Teams: p.sync.Status.Teams,
		})
		if err != nil {
			return model.GitStatus{State: model.GitFailed}, s.saveFailure(ctx, p.sync, err)
		}
	}

	passCtx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	s.prepare(passCtx, declared)
	status := p.apply(passCtx, declared, files)
	if err := s.save(ctx, p.sync, status); err != nil {
		return model.GitStatus{State: model.GitFailed}, s.saveFailure(ctx, p.sync, err)
	}
	return status, nil
}

func (s *Syncer) prepare(ctx context.Context, declared []Declaration) {
	if s.Prepare == nil {
		return
	}

	all := map[int][]map[string]string{}
	for _, d := range declared {
		for major, sets := range d.parameters {
			all[major] = append(all[major], sets...)
		}
	}
	for major, sets := range all {
		s.Prepare(ctx, major, sets)
	}
}

func (s *Syncer) newPass(before *fsm.State, sync model.GitSync, commit string, writes *rate.Limiter) *pass {
	p := &pass{
		api:    client.NewInProcess(server.Transport{Handler: s.API}),
		store:  s.Store,
		writes: writes,
		sync:   sync,
		before: before,
		commit: commit,
	}
	if sync.Run != nil {
		p.run = *sync.Run
	}
	return p
}

func (s *Syncer) fetch(
	ctx context.Context, state *fsm.State, c model.GitConfig, known string,
) (snapshot fetch.Snapshot, err error) {
	request := fetch.Request{URL: c.URL, Branch: c.Branch, Path: c.Path, Known: known}
	if c.Secret != "" {
		request.Credentials, err = secrets.Open(s.Store, state, secrets.Ref{Owner: c.Owner(), Name: c.Secret})
		if err != nil {
			return snapshot, err
		}
	}
	return fetch.Fetch(ctx, request)
}

// saveFailure adds an error to the stored status. It does nothing if the source has changed meanwhile.
func (s *Syncer) saveFailure(ctx context.Context, sync model.GitSync, cause error) error {
	current, _ := s.Store.State().GitSync(sync.Config.Name)
	if current.Revision != sync.Revision || ctx.Err() != nil {
		return nil
	}

	status := current.Status
	status.Revision = sync.Revision
	status.State = model.GitFailed
	status.Error = printable(cause.Error())
	return s.save(ctx, sync, status)
}

// save stores a status unless it is the stored one, with an event if the source has begun to fail or has recovered
// since sync was read.
func (s *Syncer) save(ctx context.Context, sync model.GitSync, status model.GitStatus) error {
	if err := ctx.Err(); err != nil { // the results of an interrupted pass are errors
		return err
	}

	name := sync.Config.Name
	current, _ := s.Store.State().GitSync(name)
	status.Changed = current.Status.Changed
	stored, _ := json.Marshal(current.Status) // unlike the structs, this equates empty and nil lists
	if next, _ := json.Marshal(status); bytes.Equal(stored, next) {
		return nil
	}

	commands := []fsm.Command{fsm.SetGitStatus{Name: name, Status: status}}
	failed := status.State == model.GitFailed
	if status.State != model.GitPending && failed != (sync.Status.State == model.GitFailed) {
		e := model.Event{
			Owner: sync.Config.Owner(), Severity: model.SeverityInfo, Kind: model.EventSyncRecovered,
			Message: "git source " + name + " has recovered",
		}
		if failed {
			e.Severity = model.SeverityWarning
			e.Kind = model.EventSyncFailed
			e.Message = fmt.Sprintf("git source %s has errors; see pgctl manifest git show %[1]s", name)
		}
		commands = append(commands, fsm.RecordEvents{Events: []model.Event{e}})
	}

	_, err := server.Commit(ctx, s.Store, commands...)
	return err
}

// Plan returns what a synchronization of sync would do, and changes nothing. It works on any server. It returns
// CodeInvalid if the repository cannot be read, even temporarily, or declares too many objects. The errors of single
// files are in the status.
func (s *Syncer) Plan(ctx context.Context, sync model.GitSync) (model.GitStatus, error) {
	state := s.Store.State()
	snapshot, err := s.fetch(ctx, state, sync.Config, "")
	if err != nil {
		return model.GitStatus{}, model.Errorf(model.CodeInvalid, "%s", printable(err.Error()))
	}
	return s.plan(ctx, s.newPass(state, sync, snapshot.Commit, nil), snapshot.Files)
}

// plan runs p, which must be a dry run, on files.
func (s *Syncer) plan(ctx context.Context, p *pass, files []fetch.File) (model.GitStatus, error) {
	declared, err := Inspect(files)
	if err != nil {
		return model.GitStatus{}, model.Errorf(model.CodeInvalid, "%w", err)
	}

	s.prepare(ctx, declared)
	return p.apply(ctx, declared, initialResults(declared, p.sync.Status.Files)), ctx.Err()
}
