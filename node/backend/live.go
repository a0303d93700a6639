package backend

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	liveTimeout   = 300 * time.Millisecond // for the first response from any server
	liveCacheTTL  = ha.HeartbeatInterval   // also applies if no server responded
	liveCacheSize = 1000
)

// Heartbeats provides the data of heartbeats; see [Live]. Tests replace it.
type Heartbeats interface {
	Instances(cluster string) []api.LiveStatus
	Hosts() map[string]ha.HostStatus
}

// Live provides the status that hosts report in their heartbeats. Only servers receive heartbeats, so on an agent Live
// queries the servers and briefly caches the response. It is safe for concurrent use.
type Live struct {
	IsServer bool
	Store    *raftstore.Store
	Peers    *peer.Client
	Observer *node.Observer
	Log      *slog.Logger

	mu    sync.Mutex
	cache map[string]*liveCacheEntry // by cluster; "" for queries about hosts

	// silentUntil is the time since boot until which no server is asked, because none has responded. Otherwise a list
	// of clusters would wait for liveTimeout once for each.
	silentUntil atomic.Int64
}

type liveResponse struct {
	Hosts     map[string]ha.HostStatus `json:"hosts"`
	Instances liveStatuses             `json:"instances"`
}

type liveCacheEntry struct {
	mu       sync.Mutex    // held during a query, so that concurrent callers share it
	fetched  time.Duration // since boot; 0 if never
	changed  uint64        // index of the cluster's last change before the query
	response liveResponse
}

// Hosts returns the status of each host. It returns nil if no server is reachable.
func (l *Live) Hosts() map[string]ha.HostStatus {
	if l.IsServer {
		return l.Observer.Hosts()
	}
	return l.cached("").Hosts
}

// Instances returns the last reported status of a cluster's instances. It returns nil if no server is reachable.
func (l *Live) Instances(cluster string) []api.LiveStatus {
	if l.IsServer {
		return l.observed(cluster)
	}
	return l.cached(cluster).Instances
}

func (l *Live) serve(_ context.Context, _, cluster string) (liveResponse, error) {
	if !l.IsServer {
		return liveResponse{}, notServerError()
	}
	return liveResponse{Hosts: l.Observer.Hosts(), Instances: l.observed(cluster)}, nil
}

func (l *Live) cached(cluster string) liveResponse {
	l.mu.Lock()
	if l.cache == nil || len(l.cache) > liveCacheSize {
		l.cache = map[string]*liveCacheEntry{}
	}
	entry := l.cache[cluster]
	if entry == nil {
		entry = &liveCacheEntry{}
		l.cache[cluster] = entry
	}
	l.mu.Unlock()

	entry.mu.Lock()
	defer entry.mu.Unlock()
	// The opening of a primary is recorded in the store, and must show at once.
	changed := l.Store.State().Changed(fsm.ClusterTopic(cluster))
	if entry.fetched == 0 || entry.changed != changed || clock.SinceBoot()-entry.fetched > liveCacheTTL {
		entry.response = l.queryServers(cluster)
		entry.changed = changed
		entry.fetched = clock.SinceBoot()
	}
	return entry.response
}

// queryServers calls all servers concurrently, so that a dead one costs no time, and returns the first response.
func (l *Live) queryServers(cluster string) liveResponse {
	if clock.SinceBoot() < time.Duration(l.silentUntil.Load()) {
		return liveResponse{}
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), liveTimeout)
	defer cancel()

	responses := make(chan liveResponse)
	for host := range l.Store.State().Hosts() {
		if !host.Server {
			continue
		}
		wg.Go(func() {
			defer panics.ToLog(l.Log, "live-status")
			var response liveResponse
			if err := l.Peers.Call(ctx, host.API, methodLive, cluster, &response); err != nil {
				return
			}
			select {
			case responses <- response:
			case <-ctx.Done():
			}
		})
	}

	select {
	case response := <-responses:
		return response
	case <-ctx.Done():
		l.silentUntil.Store(int64(clock.SinceBoot() + liveCacheTTL))
		return liveResponse{}
	}
}

// observed returns the reports that this server has received from the current incarnations of a cluster's instances.
func (l *Live) observed(cluster string) []api.LiveStatus {
	state := l.Store.State()
	leadership, _ := state.Leadership(cluster)
	const usualInstances = 3 // a report takes kilobytes, and every status of every cluster comes here
	reports := make([]node.InstanceReport, 0, usualInstances)
	var primaryLSN, workingLSN model.LSN
	var senders []ha.WALSender
	following := leadership.Phase == model.Following
	for i := range state.Instances(cluster) {
		if r, ok := l.Observer.Report(i.Host, i.Name); ok && r.Report.Incarnation == i.Incarnation {
			reports = append(reports, r)
			if i.Incarnation == leadership.Primary && r.Report.Primary {
				primaryLSN = r.Report.End.LSN
				senders = r.Report.Senders
				if r.Age <= ha.StandbyTimeout {
					workingLSN = primaryLSN
				}
			} else if i.Incarnation == leadership.Primary && following && r.Report.Upstream != "" {
				primaryLSN = r.Report.PrimaryEnd // of the source
			}
		}
	}

	all := slices.Grow([]api.LiveStatus(nil), len(reports))
	c, _ := state.Cluster(cluster)
	for _, r := range reports {
		live := liveStatus(r, primaryLSN-sentSinceReport(&r.Report, senders, primaryLSN))
		if following && live.State == api.StateRunning && !live.Streaming {
			live.Activity = r.Report.Detail // the lag behind a repository
		}
		live.Lagging = r.Report.Lagging(node.LagLimit(state.SettingValue, c.Spec.Tags[live.Instance]), workingLSN)
		live.ProbeUnanswered = probedInVain(&r, &leadership)
		if r.Report.ReplayPaused {
			live.Activity = "WAL replay is paused"
		} else if live.Lagging {
			live.Activity = "WAL replay is " + r.Report.ReplayLag.Round(time.Second).String() + " behind"
		}
		if fault := l.Observer.Host(r.Host).DiskFaults.Of(live.Instance); fault.State != "" {
			live.Activity = "its disk has " + string(fault.State)
			live.Open = live.Open && live.Incarnation == leadership.Primary // as in Node.Local
		}
		all = append(all, live)
	}
	return all
}

// probedInVain returns api.LiveStatus.ProbeUnanswered.
func probedInVain(r *node.InstanceReport, l *model.Leadership) bool {
	p := r.Report.Probe
	isRecent := p != nil && p.Primary == l.Primary && p.Epoch == l.Epoch && p.Age+r.Age <= ha.ConfirmedHangTimeout
	return isRecent && !p.Answered && !p.Refused && !p.Progress
}

// sentSinceReport returns how much WAL a standby has flushed since its report, as far as the senders of the primary
// show that. Calm instances report at different moments, and what was written in between is no lag.
func sentSinceReport(r *ha.Report, senders []ha.WALSender, primaryLSN model.LSN) model.LSN {
	for _, s := range senders {
		if flushed := min(s.Flushed, primaryLSN); s.Incarnation == r.Incarnation && flushed > r.End.LSN && r.Upstream != "" {
			return flushed - r.End.LSN
		}
	}
	return 0
}

// liveStatus converts a report to its API form. primaryLSN is the end of the primary's WAL, or 0 if unknown.
func liveStatus(received node.InstanceReport, primaryLSN model.LSN) api.LiveStatus {
	r := received.Report
	end := cmp.Or(r.End, r.Stored)
	live := api.LiveStatus{
		Instance:        r.Instance,
		Host:            received.Host,
		Incarnation:     r.Incarnation,
		AgeMs:           received.Age.Milliseconds(),
		Open:            r.AdmitsClients(),
		Epoch:           r.Epoch,
		Timeline:        end.Timeline,
		LSN:             end.LSN,
		Missing:         r.Missing,
		Streaming:       r.Upstream != "",
		CommitWaitMs:    r.CommitWait.Milliseconds(),
		StalledMs:       node.StalledFor(&r).Milliseconds(),
		ReplayPaused:    r.ReplayPaused,
		Problem:         cmp.Or(r.IncarnationLost, r.Failure),
		PendingRestart:  r.PendingRestart,
		Restarted:       r.Restarted,
		AppliedRevision: r.AppliedRevision,
		RestartHeld:     r.Settings.RestartHeld,
		LimitsRaised:    r.Settings.LimitsRaised,
		LastError:       r.LastError,
		PortError:       r.PortError,
		Version:         r.Version,
		Readiness:       r.Readiness,
		GuardArmed:      r.Armed,
		FailsafePrimary: r.FailsafePrimary,
		DiskFull:        r.DiskFull,
		DiskLevel:       r.DiskLevel,
		Collations:      r.Collations,
		LogicalSlots:    r.LogicalSlots,
		InstanceDetails: r.Details,
	}

	switch r.State {
	case ha.Running:
		live.State = api.StateRunning
		live.Role = api.RoleStandby
		if r.Primary {
			live.Role = api.RolePrimary
		}
		if r.Primary && !r.Open {
			live.Activity = r.Detail // the error of the step that should have opened it
		}
	case ha.Starting:
		live.State = api.StateStarting
		live.Activity = r.Detail
	case ha.Initializing:
		live.State = api.StateCreating
		live.Activity = r.Detail
	case ha.Absent:
		live.State = api.StateStopped
		live.Activity = "has no data yet"
	default:
		live.State = api.StateStopped
	}

	if r.Queued {
		live.Activity = r.Detail
		if r.State == ha.Absent {
			live.State = api.StateCreating
		}
	}
	if live.Problem != "" && live.State == api.StateStopped {
		live.State = api.StateFailed
	}

	if !r.Primary && primaryLSN > 0 && r.End.LSN > 0 {
		lag := max(int64(primaryLSN)-int64(cmp.Or(r.Replayed, r.End.LSN)), 0)
		if lag > 0 || live.Streaming { // otherwise it may only have reached the last report of a primary that is gone
			live.LagBytes = &lag
		}
	}
	return live
}
