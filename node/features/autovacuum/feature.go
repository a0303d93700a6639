// Package autovacuum lets autovacuum carry on where PostgreSQL has lost or outdated the counters that drive it. They
// are not replicated, a crash discards them, and a former primary still has those of its last term.
//
// No counter can be set. But ANALYZE counts the dead rows again and leaves no change unanalyzed, so a new primary makes
// one pass over its tables, the recount. It also vacuums what ANALYZE does not count: inserts and TOAST tables.
//
// Nothing is needed from the old primary, whose last changes no sample would have. The visibility map, which is
// replicated, shows where the work is, and PostgreSQL's times of the last ANALYZE and VACUUM show what is done.
package autovacuum

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/share"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// settleTime leaves a new primary to the applications that reconnect.
const settleTime = 30 * time.Second

// Progress describes the latest recount of an instance, since the daemon started.
type Progress struct {
	Running            bool
	Analyzed, Vacuumed int // tables
}

// A Manager runs the recounts of the primaries on this host. It is safe for concurrent use.
type Manager struct {
	env   feature.Env
	turns *share.Slots

	mu       sync.Mutex
	progress map[string]Progress // by instance
}

// NewManager returns a manager, which does nothing until it is passed to [New].
func NewManager(env feature.Env) *Manager {
	return &Manager{env: env, turns: share.New(1, 1), progress: map[string]Progress{}}
}

// New returns the feature that rebuilds autovacuum's counters.
func New(m *Manager) feature.Feature {
	return feature.Feature{HostControllers: []service.Controller{{
		Name:    "autovacuum",
		Routine: true,
		Keys:    m.keys,
		New:     m.newStep,
		Topics:  []fsm.Topic{fsm.HostTopic(m.env.Config.Name)},
		Wake: func() <-chan struct{} {
			_, changed := m.env.Node.Roles()
			return changed
		},
	}}}
}

// Progress returns that of a local instance, or false if it is no primary or has not been examined yet.
func (m *Manager) Progress(instance string) (Progress, bool) {
	roles, _ := m.env.Node.Roles()

	m.mu.Lock()
	defer m.mu.Unlock()
	progress, known := m.progress[instance]
	return progress, known && roles[instance].Primary
}

func (m *Manager) setProgress(instance string, progress Progress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.progress[instance] = progress
}

// keys has a new key whenever a primary opens. PostgreSQL never restarts by itself, so that includes every crash.
func (m *Manager) keys(state *fsm.State) service.Keys {
	keys := service.Keys{}
	roles, _ := m.env.Node.Roles()
	for _, role := range roles {
		c, exists := state.Cluster(role.Cluster)
		if exists && role.Primary && role.Open && !isBeingReplaced(&c) {
			epoch := strconv.FormatUint(uint64(role.Epoch), 10)
			keys[service.Key{Cluster: role.Cluster, Instance: role.Instance, Name: epoch}] = 0
		}
	}
	return keys
}

// isBeingReplaced reports whether a cutover or pg_upgrade is under way. The latter ends with an ANALYZE of its own.
func isBeingReplaced(c *model.Cluster) bool {
	return c.Status.Upgrade.In(model.UpgradeStopping, model.UpgradeConverting, model.UpgradeAnalyzing) ||
		c.Status.Migration.In(model.MigrationCuttingOver, model.MigrationFenced)
}

func (m *Manager) newStep(key service.Key) service.Step {
	var r *recount
	return func(ctx context.Context) (again time.Duration, err error) {
		if r == nil {
			r, err = m.newRecount(key)
			return settleTime, err
		}
		// Reading a page for the first time can log all of it.
		if local, _ := m.env.Node.Local(key.Instance); local.Report.DiskLevel >= disk.Scarce || !local.ServesWrites() {
			return settleTime, nil
		}

		again, err = r.step(ctx)
		m.setProgress(key.Instance, r.progress)
		return again, err
	}
}

func (m *Manager) newRecount(key service.Key) (*recount, error) {
	state := m.env.Store.State()
	c, _ := state.Cluster(key.Cluster)
	i, exists := state.Instance(key.Instance)
	if !exists {
		return nil, fmt.Errorf("instance %s no longer exists", key.Instance)
	}
	pg, err := m.env.Handle(i)
	if err != nil {
		return nil, err
	}

	return &recount{
		pg:        pg,
		turns:     m.turns,
		thin:      c.IsThin([]model.Instance{i}),
		inherited: len(c.Status.Replaced) > 0 || c.Status.Data.Origin != nil,
		announce: func(severity model.Severity, kind model.EventKind, message string) {
			m.env.RecordEvent(model.Event{
				Severity: severity, Cluster: i.Cluster, Instance: i.Name, Host: i.Host, Kind: kind, Message: message,
			})
		},
	}, nil
}
