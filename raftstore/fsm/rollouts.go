package fsm

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Settings for planned work, under the names of Zalando's Postgres Operator. Their values are JSON.
const (
	SettingWindows       = "maintenance_windows"        // list of windows for clusters that have none
	SettingEnableWindows = "enable_maintenance_windows" // false disables all windows
	SettingWorkers       = "workers"                    // number of clusters in which work may run at once
	DefaultWorkers       = 8
)

var rolloutsTable = newTable("rollouts", func(r *model.Rollout) string { return rolloutKey(r.Cluster, r.Work) })

func rolloutKey(cluster string, work model.Work) string { return cluster + "\x00" + string(work) }

// Maintenance returns the settings for planned work, and all rollouts.
func (s *State) Maintenance() model.Maintenance {
	m := model.Maintenance{Workers: DefaultWorkers, HostsOf: s.hostsOfCluster}
	enabled := true
	read := func(key string, into any) {
		if value := s.SettingValue(key); value != "" {
			_ = json.Unmarshal([]byte(value), into) // validated by the API; null keeps the default
		}
	}
	read(SettingWindows, &m.DefaultWindows)
	read(SettingEnableWindows, &enabled)
	read(SettingWorkers, &m.Workers)
	m.IgnoreWindows = !enabled

	m.Rollouts = slices.Collect(values(rows[model.Rollout](s.txn, rolloutsTable, "id_prefix", "")))
	return m
}

func (s *State) hostsOfCluster(cluster string) (hosts []model.Host) {
	for i := range s.Instances(cluster) {
		if h, known := s.Host(i.Host); known {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// Rollout looks up the progress of one kind of work in a cluster.
func (s *State) Rollout(cluster string, work model.Work) (model.Rollout, bool) {
	return value[model.Rollout](s.txn, rolloutsTable, rolloutKey(cluster, work))
}

// PutRollout creates or replaces a rollout, provided that Rollout.Revision is current. It fails with
// model.CodeConflict if the rollout would start while work is running in Workers other clusters.
type PutRollout struct {
	Rollout model.Rollout `json:"rollout"`
	Workers int           `json:"workers,omitempty"` // 0: no limit
}

func (c PutRollout) check() error { return checkRollout(c.Rollout.Cluster, c.Rollout.Work) }

func checkRollout(cluster string, work model.Work) error {
	if work != model.WorkRestart && work != model.WorkUpgrade {
		return model.Invalid("work", "unknown kind of work %.40q", work)
	}
	return checkName("cluster", cluster, maxClusterName)
}

func (c PutRollout) apply(t *tx) error {
	next := c.Rollout
	cluster, err := findCluster(t, next.Cluster)
	if err != nil {
		return err
	}
	if cluster.Deleted != nil {
		return model.Errorf(model.CodeConflict, "cluster %s is deleted", cluster.Name)
	}

	m := model.Maintenance{
		Workers:  c.Workers,
		Rollouts: slices.Collect(values(rows[model.Rollout](t.txn, rolloutsTable, "id_prefix", ""))),
	}
	old := m.Rollout(next.Cluster, next.Work)
	if err := expectRevision("the rollout of "+next.Cluster, &next.Revision, old.Revision); err != nil {
		return err
	}
	if next.Running && !m.HasWorker(next.Cluster) {
		return model.Errorf(model.CodeConflict, "planned work is already running in %d clusters", c.Workers)
	}

	if next.Now && !old.Now {
		t.endWaits(next.Cluster, model.WaitWindow, next.Work.Kinds()...)
	}

	next.Team = cluster.Team
	t.putRollout(old, next)
	return nil
}

// EndRollout frees the worker of a rollout. With a Failure, the rollout remains and holds back the same change in other
// clusters; otherwise it is removed. The command does nothing if there is no such rollout.
type EndRollout struct {
	Cluster string     `json:"cluster"`
	Work    model.Work `json:"work"`
	Failure string     `json:"failure,omitempty"`
	Expect  *uint64    `json:"expect,omitempty"` // revision; nil: any
}

func (c EndRollout) check() error { return checkRollout(c.Cluster, c.Work) }

func (c EndRollout) apply(t *tx) error {
	old := find[model.Rollout](t, rolloutsTable, rolloutKey(c.Cluster, c.Work))
	if old == nil {
		return nil
	}
	if err := expectRevision("the rollout of "+c.Cluster, c.Expect, old.Revision); err != nil {
		return err
	}

	if c.Failure == "" {
		t.drop(rolloutsTable, old)
		t.touchCluster(c.Cluster)
		return nil
	}

	next := *old
	next.Running = false
	next.Now = false
	next.Failure = c.Failure
	t.putRollout(*old, next)
	return nil
}

// putRollout replaces old. FailedAt keeps the time of the first failure, so that retries do not prolong the hold on
// other teams.
func (t *tx) putRollout(old, next model.Rollout) {
	switch {
	case next.Failure == "":
		next.FailedAt = time.Time{}
	case old.Failure == "":
		next.FailedAt = t.at
	default:
		next.FailedAt = old.FailedAt
	}

	next.Revision = t.index
	t.put(rolloutsTable, &next)
	t.touchCluster(next.Cluster)
}
