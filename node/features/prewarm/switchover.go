package prewarm

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/service"
)

// The RPCs with which the Raft leader prepares a switchover.
const (
	methodList = "prewarm.list"
	methodLoad = "prewarm.load"
)

const (
	// freshListTimeout is how long a switchover waits for a scan before it uses the last record.
	freshListTimeout = node.WarmUpTimeout / 3
	troubleInterval  = 50 * time.Millisecond
	// maxStall is how long a commit or login may wait before the primary counts as being in trouble.
	maxStall = time.Second
)

// A request is the argument of both RPCs.
type request struct {
	Instance service.Key `json:"instance"`
	Record   record      `json:"record,omitzero"`    // to load; if empty, the latest that the host has
	IsTarget bool        `json:"isTarget,omitempty"` // the instance will be promoted, so its readers do not count
}

// warmUp is feature.Hooks.WarmUp. Without a target it warms all candidates, since the controller chooses only later.
func (h *host) warmUp(ctx context.Context, cluster string, to model.Incarnation) {
	state := h.Store.State()
	primary, epoch, _ := primaryOf(state, cluster)
	var targets []model.Instance
	for i := range state.Instances(cluster) {
		if (to == "" || to == i.Incarnation) && isPromotable(state, i) && i.Name != primary.Name && h.isAtEase(i, epoch) {
			targets = append(targets, i)
		}
	}
	if rateOf(state) == 0 || len(targets) == 0 || !h.isAtEase(primary, epoch) {
		return
	}

	var r record
	isCalm := func() bool { return h.Store.IsLeader() && h.isAtEase(primary, epoch) }
	listCtx, cancel := context.WithTimeout(ctx, freshListTimeout)
	defer cancel()
	if err := h.callWhile(listCtx, isCalm, primary, methodList, request{}, &r); err == nil && r.isEmpty() {
		return
	}

	service.Each(targets, func(_ int, target model.Instance) {
		isUseful := func() bool { return isCalm() && h.isAtEase(target, epoch) }
		err := h.callWhile(ctx, isUseful, target, methodLoad, request{Record: r, IsTarget: to != ""}, nil)
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			h.RecordEvent(model.Event{
				Severity: model.SeverityInfo,
				Cluster:  cluster,
				Instance: target.Name,
				Host:     target.Host,
				Kind:     model.EventPrewarmIncomplete,
				Message: fmt.Sprintf("%s has not loaded the primary's hot blocks within %s; the switchover goes ahead",
					target.Name, node.WarmUpTimeout),
			})
		}
	})
}

// isAtEase reports whether the epoch lasts and nothing is wrong with the instance.
func (h *host) isAtEase(i model.Instance, epoch model.Epoch) bool {
	if l, _ := h.Store.State().Leadership(i.Cluster); l.Phase != model.Steady || l.Epoch != epoch || i.Damaged() {
		return false
	}
	for _, live := range h.LiveStatus(i.Cluster) {
		if live.Incarnation == i.Incarnation {
			return isWell(&live)
		}
	}
	return false
}

func isWell(live *api.LiveStatus) bool {
	return live.Open &&
		live.AgeMs < api.HeartbeatTimeout.Milliseconds() &&
		live.StalledMs < maxStall.Milliseconds() &&
		live.Problem == "" &&
		live.PortError == "" &&
		live.DiskLevel < disk.Scarce &&
		!live.Lagging
}

// callWhile calls the host of an instance, and gives up once holds returns false.
func (h *host) callWhile(
	ctx context.Context, holds func() bool, i model.Instance, method string, in request, out any,
) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher.Go(func() {
		defer panics.ToLog(h.Log, "prewarm-watch")
		defer cancel()
		for holds() && clock.Sleep(ctx, troubleInterval) == nil {
		}
	})

	in.Instance = keyOf(i)
	callee, _ := h.Store.State().Host(i.Host)
	return h.Peers.Call(ctx, callee.API, method, in, out)
}

// serveList returns the record of a local primary, which it renews first unless that would take too long.
func (h *host) serveList(ctx context.Context, _ string, in request) (record, error) {
	k := h.keeper(in.Instance)
	if err := k.listing.take(ctx); err != nil {
		return record{}, err
	}
	defer k.listing.release()

	role := k.role()
	if !role.Primary {
		return record{}, model.Errorf(model.CodeConflict, "%s is not the primary", k.key.Instance)
	}
	err := k.enterTerm(role.Epoch)
	if err == nil && k.term.scanTime < freshListTimeout/2 {
		err = k.refresh(ctx)
	}
	return k.term.published, err
}

// serveLoad returns when a local standby has loaded a record.
func (h *host) serveLoad(ctx context.Context, _ string, in request) (struct{}, error) {
	k := h.keeper(in.Instance)
	k.urgent.Add(1)
	defer k.urgent.Add(-1)
	if err := k.loading.take(ctx); err != nil {
		return struct{}{}, err
	}
	defer k.loading.release()

	r := k.adopt(in.Record)
	if r.isEmpty() {
		return struct{}{}, nil
	}
	return struct{}{}, k.load(ctx, r, !in.IsTarget && k.hasReaders(), k.mayLoad)
}
