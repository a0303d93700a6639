package kits

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	snapshotInterval = 5 * time.Second // between looks for changes
	maxSnapshotDelay = 10 * time.Minute
	maxSnapshotAge   = 24 * time.Hour // leadership records change without causing a snapshot
	// An attempt may take four times as long as the one before, within these limits. A repository that hangs is then
	// reported soon, and a slow one still works.
	minSnapshotTimeout = 30 * time.Second
	snapshotTimeout    = 10 * time.Minute
	// keptSnapshotKeys is how long a key is needed after its last snapshot. It exceeds the retention of snapshots.
	keptSnapshotKeys = 31 * 24 * time.Hour
)

// Snapshotter saves the installation's state to a repository whenever it has changed, and records how that goes.
type Snapshotter struct {
	Store        *raftstore.Store
	Installation string // a name that no other installation has
	Markers      *backups.Markers
	RecordEvent  func(model.Event)

	failures atomic.Int32
}

// Failures returns how many attempts in a row have failed, while this host is the one that saves snapshots.
func (s *Snapshotter) Failures() int {
	if !s.Store.IsLeader() || snapshotRepository.Get(s.Store.State().SettingValue).URL == "" {
		return 0
	}
	return int(s.failures.Load())
}

// InstallationStatus returns the health of the snapshots and the recovery kit. It works on any daemon.
func InstallationStatus(state *fsm.State, now time.Time) api.InstallationStatus {
	v := installationView{
		Repository: snapshotRepository.Get(state.SettingValue), Snapshots: state.Snapshots(), Kit: state.Kit(), Now: now,
	}
	for range state.Clusters() {
		v.HasClusters = true
		break
	}
	return installationHealth(v)
}

// currentSnapshots returns what is known about the repository that the setting names.
func currentSnapshots(state *fsm.State) model.SnapshotState {
	known := state.Snapshots()
	repository := snapshotRepository.Get(state.SettingValue)
	if !known.Repository.SameLocation(repository) {
		known = model.SnapshotState{}
	}
	known.Repository = repository
	return known
}

// Controller returns the leader controller, which has a key while there is a repository. It looks for changes at
// intervals, since they are spread over the topics of all clusters. A change of the setting or of its secrets ends an
// attempt or a pause.
func (s *Snapshotter) Controller() service.Controller {
	return service.Controller{
		Name: "snapshots", Interrupt: true,
		Topics: []fsm.Topic{fsm.SettingsTopic, fsm.SecretsTopic, fsm.RepositoriesTopic},
		Keys: func(state *fsm.State) service.Keys {
			url := snapshotRepository.Get(state.SettingValue).URL
			if url == "" {
				return nil
			}
			return service.Keys{{Name: url}: accessVersion(state)}
		},
		New: func(service.Key) service.Step {
			s.failures.Store(0)
			return (&snapshotLoop{Snapshotter: s}).step
		},
	}
}

// accessVersion returns the store index at which the setting snapshot_repository or its secrets last changed, or a
// replacement of the repository was accepted.
func accessVersion(state *fsm.State) uint64 {
	setting, _ := state.Setting(snapshotRepository.Name)
	repository := snapshotRepository.Get(state.SettingValue)
	key, _ := state.NamedSecret(model.Installation, repository.EncryptionSecret)
	credentials, _ := state.NamedSecret(model.Installation, repository.CredentialsSecret)
	identity := state.RepositoryIdentity(repository.Location())
	return max(setting.Revision, key.Revision, credentials.Revision, identity.Accepted)
}

// snapshotLoop is what one Raft leader remembers about one repository.
type snapshotLoop struct {
	*Snapshotter
	version   string // of the last snapshot
	access    uint64 // accessVersion of the last snapshot
	savedAt   time.Time
	notBefore time.Time

	ended time.Time // the last attempt
	took  time.Duration
}

func (l *snapshotLoop) step(ctx context.Context) (time.Duration, error) {
	if err := clock.Sleep(ctx, time.Until(l.ended.Truncate(time.Second).Add(time.Second))); err != nil {
		return 0, err // snapshots are named after their second
	}

	state := l.Store.State()
	began := time.Now()
	version := versionOf(state)
	known := currentSnapshots(state)
	switch {
	case version == "" && known.Error != "":
		l.failures.Store(0)
		known.Error = ""
		known.Reasons = nil
		return snapshotInterval, l.store(ctx, known)
	case version == "":
		return snapshotInterval, nil
	case l.access != accessVersion(state) || known.Error != "":
	case version == l.version && began.Sub(l.savedAt) < maxSnapshotAge, began.Before(l.notBefore):
		return snapshotInterval, nil
	}

	err := l.attempt(ctx, state)
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	if err != nil {
		return 0, errors.Join(err, l.fail(ctx, known, err))
	}

	keys := backups.KeysIn(secrets.ReadFrom(l.Store, state), model.Installation, known.Repository.EncryptionSecret)
	if err := l.store(ctx, afterSnapshot(known, keys, began.UTC())); err != nil {
		return 0, err
	}
	if l.failures.Swap(0) > 0 || l.version == "" {
		l.record(model.SeverityInfo, model.EventSnapshotSaved,
			"saving snapshots of the installation to "+known.Repository.URL)
	}

	pause := min(max(snapshotInterval, 10*l.took), maxSnapshotDelay) // bounds the load
	l.version = version
	l.access = accessVersion(state)
	l.savedAt = began
	l.notBefore = time.Now().Add(pause)
	return pause, nil
}

func (l *snapshotLoop) attempt(ctx context.Context, state *fsm.State) error {
	began := time.Now()
	timeout := min(max(minSnapshotTimeout, 4*l.took), snapshotTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	err := l.save(ctx, state, snapshotRepository.Get(state.SettingValue))
	l.ended = time.Now()
	l.took = time.Since(began)
	if err != nil && ctx.Err() != nil {
		return model.Errorf(model.CodeUnavailable, "the repository has not responded within %s", timeout.Round(time.Second))
	}
	return err
}

func (l *snapshotLoop) fail(ctx context.Context, known model.SnapshotState, cause error) (err error) {
	if text := fmt.Sprintf("%.1000s", cause.Error()); text != known.Error {
		known.Error = text
		known.Reasons = model.ReasonsOf(cause)
		err = l.store(ctx, known)
	}
	if l.failures.Add(1) == 1 {
		l.record(model.SeverityError, model.EventSnapshotFailed, "failed to save a snapshot of the installation to "+
			known.Repository.URL+"; will retry: "+model.Message(cause))
	}
	return err
}

// afterSnapshot returns the state after a snapshot that the first of keys has encrypted.
func afterSnapshot(s model.SnapshotState, keys []string, at time.Time) model.SnapshotState {
	needed := map[string]time.Time{}
	maps.Copy(needed, s.Keys)
	maps.DeleteFunc(needed, func(_ string, last time.Time) bool { return at.Sub(last) > keptSnapshotKeys })
	if len(keys) > 0 {
		needed[keys[0]] = at
	}
	return model.SnapshotState{Repository: s.Repository, Saved: at, Keys: needed}
}

func (s *Snapshotter) store(ctx context.Context, state model.SnapshotState) error {
	_, err := server.Commit(ctx, s.Store, fsm.SetSnapshots{State: state})
	return err
}

func (s *Snapshotter) record(severity model.Severity, kind model.EventKind, message string) {
	s.RecordEvent(model.Event{Severity: severity, Kind: kind, Message: fmt.Sprintf("%.1000s", message)})
}
