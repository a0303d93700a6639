package kube

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

const (
	workers        = 4
	passTimeout    = time.Minute
	pollInterval   = 2 * time.Second // of a team's clusters and secrets; health is not in the store and cannot be watched
	pollTimeout    = 10 * time.Second
	resyncInterval = 5 * time.Minute
	minRetry       = 250 * time.Millisecond
	maxRetry       = 15 * time.Second
)

// key identifies a resource.
type key = types.NamespacedName

func keyOf(resource *object) key {
	return key{Namespace: resource.GetNamespace(), Name: resource.GetName()}
}

// adapter is the state of one term as the leader.
type adapter struct {
	Config
	kubernetes dynamic.Interface
	clients    map[string]*client.Client // by team
	log        *slog.Logger

	resources  cache.SharedIndexInformer // of all namespaces, so that those without a team get a status too
	dependents map[string]*namespace
	queue      workqueue.TypedRateLimitingInterface[key]

	mu       sync.Mutex
	memories map[key]*memory
	routers  map[key]*router
	observed map[key]string // the health that the last pass found
}

func newAdapter(c Config, kubernetes dynamic.Interface, clients map[string]*client.Client, log *slog.Logger) *adapter {
	a := &adapter{
		Config:     c,
		kubernetes: kubernetes,
		clients:    clients,
		log:        log,
		resources:  newInformer(kubernetes.Resource(postgresqls.resource), "", resyncInterval),
		dependents: map[string]*namespace{},
		memories:   map[key]*memory{},
		routers:    map[key]*router{},
		observed:   map[key]string{},
		queue: workqueue.NewTypedRateLimitingQueue(
			workqueue.NewTypedItemExponentialFailureRateLimiter[key](minRetry, maxRetry)),
	}

	onChange(a.resources, func(before, after *object) {
		// A change of only the status must not cut the backoff of a failing resource short. No change at all is a resync.
		if before == nil || after == nil || differs(before, after) ||
			before.GetResourceVersion() == after.GetResourceVersion() {
			a.queue.Add(keyOf(cmp.Or(after, before)))
		}
	})
	for name := range c.Teams {
		a.dependents[name] = newNamespace(kubernetes, name)
		for k, informer := range a.dependents[name].informers {
			onChange(informer, func(before, after *object) { a.dependentChanged(k, cmp.Or(before, after)) })
		}
	}
	return a
}

// differs reports whether two versions of a resource differ in more than their status. Deletion raises the generation.
func differs(a, b *object) bool {
	return a.GetUID() != b.GetUID() || a.GetGeneration() != b.GetGeneration() ||
		!maps.Equal(a.GetAnnotations(), b.GetAnnotations()) || !maps.Equal(a.GetLabels(), b.GetLabels()) ||
		!slices.Equal(a.GetFinalizers(), b.GetFinalizers())
}

func (a *adapter) dependentChanged(k kind, o *object) {
	owner := key{Namespace: o.GetNamespace(), Name: o.GetLabels()[resourceLabel]}
	if k == secrets {
		a.queue.Add(owner)
	} else if r := a.routerOf(owner); r != nil {
		r.wake()
	}
}

func (a *adapter) run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { a.resources.RunWithContext(ctx) })
	for _, n := range a.dependents {
		for _, informer := range n.informers {
			wg.Go(func() { informer.RunWithContext(ctx) })
		}
	}
	for team := range a.clients {
		wg.Go(func() { a.poll(ctx, team) })
	}

	if cache.WaitForCacheSync(ctx.Done(), a.resources.HasSynced) {
		for range workers {
			wg.Go(func() { a.work(ctx) })
		}
	}

	<-ctx.Done()
	a.queue.ShutDown()
	wg.Wait()
	for _, r := range a.routers {
		r.stop()
	}
}

func (a *adapter) work(ctx context.Context) {
	for {
		k, done := a.queue.Get()
		if done {
			return
		}
		if err := a.reconcile(ctx, k); err != nil && ctx.Err() == nil {
			a.log.Debug("failed to reconcile a resource; will retry", "resource", k, "error", err)
			a.queue.AddRateLimited(k)
		} else {
			a.queue.Forget(k)
		}
		a.queue.Done(k)
	}
}

// fingerprint summarizes the cluster of a resource.
type fingerprint struct {
	health  string // see healthOf; empty if there is no live cluster
	details string
}

func healthOf(level api.Level, summary string) string { return string(level) + ": " + summary }

// poll queues the resources whose clusters or passwords have changed. When the API fails or returns, that is all.
func (a *adapter) poll(ctx context.Context, team string) {
	var previous map[key]fingerprint
	for ctx.Err() == nil {
		current := a.fingerprints(ctx, team)
		for k := range current {
			if previous[k] != current[k] {
				a.queue.Add(k)
			}
		}

		a.mu.Lock()
		for k, health := range a.observed { // a pass may have seen a state that came and went between two polls
			if a.Teams[k.Namespace] == team && health != current[k].health {
				a.queue.Add(k)
			}
		}
		a.mu.Unlock()

		previous = current
		_ = clock.Sleep(ctx, pollInterval)
	}
}

// observe records the health that a pass has found, which is the zero value if the resource has no cluster.
func (a *adapter) observe(k key, h api.ClusterStatus) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.observed[k] = healthOf(h.Health, h.Summary)
	if h.Health == "" {
		delete(a.observed, k)
	}
}

// fingerprints summarizes the clusters of a team that resources declare. It returns nil if the API fails, which the
// resources then report.
func (a *adapter) fingerprints(ctx context.Context, team string) map[key]fingerprint {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()

	clusters, err := a.clients[team].Clusters(ctx, client.ReadOptions{})
	if err != nil {
		return nil
	}
	list, err := a.clients[team].Secrets(ctx, model.Owner(team))
	if err != nil {
		return nil
	}

	revisions := map[string][]uint64{}
	for _, s := range list.Secrets {
		for _, cluster := range s.UsedBy {
			revisions[cluster] = append(revisions[cluster], s.Revision)
		}
	}

	all := map[key]fingerprint{}
	for _, c := range clusters.Clusters {
		namespace, name, _ := c.Source.Kubernetes()
		if !c.Deleted && c.Source == model.KubernetesSource(a.Name, namespace, name) {
			all[key{Namespace: namespace, Name: name}] = fingerprint{
				health: healthOf(c.Health, c.Summary), details: fmt.Sprint(c, revisions[c.Name]),
			}
		}
	}
	return all
}

// memory is what a pass remembers for the next one of the same resource. Losing it costs only some reads.
type memory struct {
	uid      types.UID
	status   status    // last written or found
	progress string    // phaseCreating or phaseUpdating from an apply until the cluster is healthy
	topic    string    // of the last Event about the status
	eventAt  time.Time // when that was recorded

	// The manifest with this digest was found to match this revision of the cluster.
	digest   string
	revision uint64

	compared map[string]comparison // Secrets of someone else, by name
}

// memoryOf returns the memory of a resource. Only the worker that has the resource's key may use it.
func (a *adapter) memoryOf(resource *object) *memory {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.memories[keyOf(resource)]
	if m == nil || m.uid != resource.GetUID() {
		m = &memory{uid: resource.GetUID(), status: statusIn(resource), compared: map[string]comparison{}}
		if phase := cmp.Or(m.status.Phase, phaseCreating); phase == phaseCreating || phase == phaseUpdating {
			m.progress = phase
		}
		a.memories[keyOf(resource)] = m
	}
	return m
}

func (a *adapter) forget(k key) {
	a.setRouter(k, nil)
	a.observe(k, api.ClusterStatus{})
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.memories, k)
}

func (a *adapter) routerOf(k key) *router {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.routers[k]
}

// setRouter stops the router of a resource, if any, and registers next unless it is nil.
func (a *adapter) setRouter(k key, next *router) {
	if r := a.routerOf(k); r != nil {
		r.stop()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.routers[k] = next
	if next == nil {
		delete(a.routers, k)
	}
}
