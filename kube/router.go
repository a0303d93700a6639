package kube

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/model"
)

const (
	servicePort     = 5432
	portName        = "postgresql"
	epochAnnotation = "pgctl/epoch" // of an EndpointSlice: the epoch that its addresses are from
	publishTimeout  = 10 * time.Second
	maxPublishRetry = 5 * time.Second
)

// serviceSuffixes are appended to the resource's name, as by the operator.
var serviceSuffixes = map[model.Service]string{
	model.ServicePrimary: "", model.ServiceReplica: "-repl",
	model.ServicePooler: "-pooler", model.ServiceReplicaPooler: "-pooler-repl",
}

// router keeps the Services and EndpointSlices of one resource pointed at its cluster. While it has no current
// information, it leaves them as they are.
type router struct {
	namespace *namespace
	resource  *object
	cluster   string
	watch     func(context.Context, func(api.Endpoints))
	confirm   func(context.Context) (api.Endpoints, error) // a consistent read
	record    func(ctx context.Context, reason, message string)
	changed   func() // called when the result changes
	wakeups   chan struct{}
	stop      func()

	mu        sync.Mutex
	endpoints *api.Endpoints
	instances []api.InstanceDetail
	published bool
	err       error
}

func newRouter(p *pass, c *api.ClusterDetail) *router {
	resource := p.resource
	name := c.Cluster.Name
	return &router{
		namespace: p.namespace,
		resource:  resource,
		cluster:   name,
		instances: c.Instances,
		wakeups:   make(chan struct{}, 1),
		watch:     func(ctx context.Context, f func(api.Endpoints)) { p.api.WatchEndpoints(ctx, name, f) },
		confirm: func(ctx context.Context) (api.Endpoints, error) {
			return p.api.Endpoints(ctx, name, api.Target{}, consistent)
		},
		record: func(ctx context.Context, reason, message string) {
			p.record(ctx, resource, eventNormal, reason, message)
		},
		changed: func() { p.queue.Add(keyOf(resource)) },
	}
}

func (r *router) wake() {
	select {
	case r.wakeups <- struct{}{}:
	default:
	}
}

func (r *router) setInstances(instances []api.InstanceDetail) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.instances = instances
	r.wake()
}

// result reports whether the router has made an attempt to publish, and the error of the latest.
func (r *router) result() (published bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.published, r.err
}

func (r *router) run(ctx context.Context) {
	stopWatching := start(ctx, func(ctx context.Context) {
		r.watch(ctx, func(e api.Endpoints) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.endpoints = &e
			r.wake()
		})
	})
	defer stopWatching()

	var retry <-chan time.Time
	var announced *api.Endpoints // the latest with a primary
	failures := 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wakeups:
		case <-retry:
		}

		r.mu.Lock()
		e := r.endpoints
		instances := r.instances
		r.mu.Unlock()
		if e == nil {
			continue
		}

		err := r.publish(ctx, e, instances)
		retry = nil
		if err != nil {
			failures++
			retry = time.After(backoff.Delay(failures, minRetry, maxPublishRetry))
		} else {
			failures = 0
		}
		r.setResult(err)

		if e.Primary != nil && (announced == nil || e.Epoch > announced.Epoch) {
			if announced != nil && announced.Primary.Instance != e.Primary.Instance {
				r.record(ctx, "PrimaryChanged", fmt.Sprintf("%s on host %s is the primary in epoch %d",
					e.Primary.Instance, e.Primary.Host, e.Epoch))
			}
			announced = e
		}
	}
}

func (r *router) setResult(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.published || (err == nil) != (r.err == nil) {
		r.changed()
	}
	r.published = true
	r.err = err
}

// publish updates all services, the primary's first. One that fails does not hold up the others.
func (r *router) publish(ctx context.Context, e *api.Endpoints, instances []api.InstanceDetail) (err error) {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()

	for _, service := range model.Services {
		name := r.resource.GetName() + serviceSuffixes[service]
		addresses, enabled := targets(service, e, instances)
		var failed error
		if enabled {
			failed = r.namespace.maintain(ctx, services, name, r.resource, r.editService)
		} else {
			failed = r.namespace.remove(ctx, services, name, r.resource)
		}

		// A slice would add its addresses to the Service of that name, regardless of its owner.
		_, foreign := errors.AsType[foreignError](failed)
		for _, family := range families {
			slice := name + family.suffix
			own := slices.DeleteFunc(slices.Clone(addresses), func(a netip.AddrPort) bool { return !family.has(a.Addr()) })
			exists := r.namespace.own(endpointSlices, slice, r.resource) != nil
			switch {
			case !enabled || foreign:
				err = errors.Join(err, r.namespace.remove(ctx, endpointSlices, slice, r.resource))
			case exists || (len(own) > 0 && failed == nil):
				err = errors.Join(err, r.namespace.maintain(ctx, endpointSlices, slice, r.resource, func(o *object) error {
					return r.editSlice(ctx, o, name, family.addressType, own, e.Epoch)
				}))
			}
		}
		err = errors.Join(err, failed)
	}
	return err
}

// families are the address families. An EndpointSlice holds addresses of only one.
var families = []struct {
	addressType, suffix string
	has                 func(netip.Addr) bool
}{{"IPv4", "-ipv4", netip.Addr.Is4}, {"IPv6", "-ipv6", netip.Addr.Is6}}

// targets returns the sorted addresses of a service, and whether the cluster has that service. It prefers virtual IPs,
// which follow a failover even while the adapter or the API server is down.
func targets(service model.Service, e *api.Endpoints, instances []api.InstanceDetail) (all []netip.AddrPort, ok bool) {
	add := func(address string, port int) {
		if ip, err := netip.ParseAddr(address); err == nil {
			all = append(all, netip.AddrPortFrom(ip.Unmap(), uint16(port)))
		}
	}

	vips, endpoints, ok := candidates(service, e, instances)
	for _, vip := range vips {
		if vip.Host != "" {
			add(vip.Address, vip.Port)
		}
	}
	if len(all) == 0 {
		for _, endpoint := range endpoints {
			add(endpoint.Address, endpoint.Port)
		}
	}
	slices.SortFunc(all, netip.AddrPort.Compare)
	return all, ok
}

// candidates returns the virtual IPs of a service and the endpoints that work. Like DNS, the replica service falls back
// to the primary.
func candidates(
	service model.Service, e *api.Endpoints, instances []api.InstanceDetail,
) (vips []api.VIPEndpoint, endpoints []api.Endpoint, ok bool) {
	working := func(all []api.Endpoint, works func(*api.LiveStatus) bool) []api.Endpoint {
		return slices.DeleteFunc(slices.Clone(all), func(e api.Endpoint) bool {
			i := slices.IndexFunc(instances, func(i api.InstanceDetail) bool { return i.Name == e.Instance })
			return i < 0 || instances[i].Live == nil || !works(instances[i].Live)
		})
	}

	if service.Pooled() {
		pooler := e.Pooler
		if service == model.ServiceReplicaPooler {
			pooler = e.ReplicaPooler
		}
		if pooler == nil {
			return nil, nil, false
		}
		reachable := func(l *api.LiveStatus) bool { return l.State != api.StateUnreachable }
		endpoints = working(pooler.Endpoints, reachable)
		if len(endpoints) == 0 {
			endpoints = pooler.Endpoints // the daemon may have no heartbeats yet
		}
		return pooler.VirtualIPs, endpoints, true
	}

	vips = e.PrimaryVIPs
	if service == model.ServiceReplica {
		vips = e.ReplicaVIPs
		endpoints = working(e.Standbys, func(l *api.LiveStatus) bool { return l.Role == api.RoleStandby && l.Open })
	}
	if len(endpoints) == 0 && e.Primary != nil {
		endpoints = []api.Endpoint{*e.Primary}
	}

	awaits := func(i api.InstanceDetail) bool { return i.Live != nil && i.Live.AwaitsVirtualIPs() }
	if slices.ContainsFunc(instances, awaits) {
		vips = nil
	}
	return vips, endpoints, true
}

// editService leaves the type and all other ports to the user.
func (r *router) editService(o *object) error {
	o.SetAnnotations(merged(o.GetAnnotations(), map[string]string{clusterAnnotation: r.cluster}))
	unstructured.RemoveNestedField(o.Object, "spec", "selector")

	ports, _, _ := unstructured.NestedSlice(o.Object, "spec", "ports")
	var others []any
	for _, item := range ports {
		port, _ := item.(map[string]any)
		named := port["name"] == portName
		numbered := port["port"] == int64(servicePort)
		switch {
		case named && numbered:
			return nil
		case !named && !numbered:
			others = append(others, port)
		}
	}
	ports = append(others, map[string]any{"name": portName, "port": int64(servicePort)})
	return unstructured.SetNestedSlice(o.Object, ports, "spec", "ports")
}

// editSlice sets the addresses of an EndpointSlice, unless it has those of a later epoch.
//
// Epochs start over in a cluster that was purged and created again. So a lower epoch is accepted if a consistent read
// confirms it: that read follows the slice's, and the update fails if the slice has changed since.
func (r *router) editSlice(
	ctx context.Context, o *object, service, addressType string, addresses []netip.AddrPort, epoch model.Epoch,
) error {
	if stored, _ := strconv.ParseUint(o.GetAnnotations()[epochAnnotation], 10, 64); stored > uint64(epoch) {
		if current, err := r.confirm(ctx); err != nil || current.Epoch != epoch {
			return err
		}
	}

	o.SetAnnotations(merged(o.GetAnnotations(), map[string]string{epochAnnotation: strconv.FormatUint(uint64(epoch), 10)}))
	o.SetLabels(merged(o.GetLabels(), map[string]string{
		"kubernetes.io/service-name": service, "endpointslice.kubernetes.io/managed-by": controllerName,
	}))
	o.Object["addressType"] = addressType

	var endpoints []any
	for _, a := range addresses {
		endpoints = append(endpoints,
			map[string]any{"addresses": []any{a.Addr().String()}, "conditions": map[string]any{"ready": true}})
		o.Object["ports"] = []any{map[string]any{"name": portName, "port": int64(a.Port()), "protocol": "TCP"}}
	}
	if current, _ := o.Object["endpoints"].([]any); len(current)+len(endpoints) > 0 &&
		!reflect.DeepEqual(current, endpoints) {
		o.Object["endpoints"] = endpoints
	}
	return nil
}
