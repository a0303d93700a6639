package instance

import (
	"reflect"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/wal"
)

// runtimeConfig is the part of the configuration that the failover protocol controls, as opposed to the spec. It is
// persisted before it takes effect, so that a restarted daemon knows what PostgreSQL may be running with.
type runtimeConfig struct {
	SyncNames string `json:"syncNames"` // synchronous_standby_names
	// SyncUnverified is set when SyncNames was empty or overridden and no commit has been seen to wait since.
	SyncUnverified bool          `json:"syncUnverified,omitempty"`
	Upstream       *upstream     `json:"upstream,omitempty"`      // nil if the instance must not stream
	Open           bool          `json:"open,omitempty"`          // pg_hba.conf admits clients
	OpenedPrimary  bool          `json:"openedPrimary,omitempty"` // as the primary, so its WAL is archived
	ReplayNow      bool          `json:"replayNow,omitempty"`     // replay does not wait for conflicting queries
	Candidate      bool          `json:"candidate,omitempty"`     // to be promoted: no apply delay, fast WAL retries
	SyncSlots      bool          `json:"syncSlots,omitempty"`     // synchronize the primary's failover slots
	Started        bool          `json:"started,omitempty"`       // and not stopped since, so being down is a crash
	Promoted       *ha.Promotion `json:"promoted,omitempty"`      // the completed promotion, until it follows again
	// OlderData is set until the instance next opens, if its roles may have outdated passwords; see hasOlderData.
	OlderData bool `json:"olderData,omitempty"`
	// LogicalSlots has the logical slots that are pgctl's to maintain here, each with the epoch in which the instance has
	// had it as the primary, or hadCopy or awaitsCopy. It is replaced, never modified.
	LogicalSlots map[string]model.Epoch `json:"logicalSlots,omitempty"`
}

func (rc *runtimeConfig) openAsPrimary() {
	rc.Open = true
	rc.OpenedPrimary = true
	rc.OlderData = false
}

// applyDelay returns recovery_min_apply_delay. A delayed standby loses its delay once it is chosen for promotion.
func (rc runtimeConfig) applyDelay(tags model.Tags) time.Duration {
	if rc.Promoted != nil || rc.Candidate {
		return 0
	}
	return tags.Delay
}

// upstream is the instance that a standby streams from. It is replaced, never modified.
type upstream struct {
	Host string `json:"host"`
	Port int    `json:"port"`
	Name string `json:"name"` // the standby's application_name, which includes the epoch
	// Restore bounds the WAL that the standby may fetch from the archive. Nil allows none.
	Restore model.TimelineHistory `json:"restore,omitempty"`
	// Outside replaces Host and Port in a standby cluster.
	Outside *outsideUpstream `json:"outside,omitempty"`
}

// protocolState holds the values that package ha relates to each other, such as a promise and the stop that it
// covers. They share one lock so that an observation never contains half of a transition.
type protocolState struct {
	local       ha.Local      // persisted in localFile
	runtime     runtimeConfig // persisted in runtimeFile
	opening     bool          // an update that began while closed has yet to reload and lift the gate
	proof       syncProof
	settings    settingsStatus
	stopped     *ha.Shutdown    // the last clean shutdown for an epoch
	controlData wal.ControlData // pg_control as last read
	sourceEnd   model.LSN       // the upstream's end of WAL when the instance began to follow it
	staged      stagedSlots
}

// stateStore guards the protocolState of an incarnation and persists its durable parts.
type stateStore struct {
	dir  stateDir
	self model.Instance

	localMu sync.Mutex // serializes updateLocal, so that no update is lost

	mu      sync.Mutex
	current protocolState
}

func loadStateStore(dir stateDir, self model.Instance) (*stateStore, error) {
	local, err := dir.loadLocal()
	if err != nil {
		return nil, err
	}
	runtime, err := dir.loadRuntime()
	if err != nil {
		return nil, err
	}
	return &stateStore{dir: dir, self: self, current: protocolState{local: local, runtime: runtime}}, nil
}

// snapshot returns a consistent shallow copy of the state.
func (s *stateStore) snapshot() protocolState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// locked calls f with exclusive access to the state. Changes are not persisted. f must not query PostgreSQL.
func (s *stateStore) locked(f func(*protocolState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.current)
}

// updateLocal changes the ha.Local record. The change is durable before it can be observed.
func (s *stateStore) updateLocal(change func(*ha.Local)) error {
	s.localMu.Lock()
	defer s.localMu.Unlock()

	previous := s.snapshot().local
	next := previous
	next.Format = localFormat
	next.Cluster = model.BaseName(s.self.Cluster)
	next.Instance = s.self.Name
	next.Incarnation = s.self.Incarnation
	change(&next)
	if reflect.DeepEqual(next, previous) {
		return nil
	}

	if err := s.dir.save(localFile, next); err != nil {
		return err
	}
	s.locked(func(st *protocolState) { st.local = next })
	return nil
}

// markCold sets ha.Local.Cold for an existing data directory. It takes effect even if it cannot be persisted.
func (s *stateStore) markCold() error {
	if s.snapshot().local.SystemID == "" {
		return nil
	}
	err := s.updateLocal(func(l *ha.Local) { l.Cold = true })
	s.locked(func(st *protocolState) { st.local.Cold = true })
	return err
}

// updateRuntime changes the runtime configuration. The change is durable before it can be observed. The caller holds
// configurator.mu.
func (s *stateStore) updateRuntime(change func(*runtimeConfig)) error {
	next := s.snapshot().runtime
	change(&next)
	if err := s.dir.save(runtimeFile, next); err != nil {
		return err
	}
	s.locked(func(st *protocolState) { st.runtime = next })
	return nil
}

// beginStop marks the coming shutdown as intended and discards what was known about the running postmaster. The
// change is visible at once; the returned function persists it.
func (s *stateStore) beginStop() (persist func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := &s.current
	st.runtime.Started = false
	st.proof.confirmed = nil
	st.settings.invalidate()
	runtime := st.runtime
	return func() error { return s.dir.save(runtimeFile, runtime) }
}

// resetForRewind marks a stopped instance as closed and detached, and discards its record as a primary.
func (s *stateStore) resetForRewind() error {
	var runtime runtimeConfig
	s.locked(func(st *protocolState) {
		rc := &st.runtime
		rc.SyncNames = config.BlockCommits
		rc.Upstream = nil
		rc.Open = false
		rc.Promoted = nil
		rc.Started = false
		st.stopped = nil
		st.proof.confirmed = nil
		runtime = *rc
	})
	return s.dir.save(runtimeFile, runtime)
}
