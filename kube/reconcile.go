package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

const (
	finalizer = "pgctl/delete-cluster"
	keepData  = 7 * 24 * time.Hour
	// unhealthyInterval is the time between passes for an unhealthy cluster, whose summary shows only one problem.
	unhealthyInterval = 5 * time.Second
	// quietRetries is the number of retries before an unavailable API is reported. An election takes less time.
	quietRetries = 4
)

var consistent = client.ReadOptions{Consistent: true}

// pass is one reconciliation of a resource.
type pass struct {
	*adapter
	term     context.Context // outlives the pass
	resource *object
	memory   *memory
	source   model.ManifestSource

	// These are zero if the namespace has no team.
	team      string
	api       *client.Client
	namespace *namespace
}

func (a *adapter) reconcile(term context.Context, k key) error {
	resource := cached(a.resources, k.Namespace, k.Name)
	managed := resource != nil && resource.GetAnnotations()[controllerAnnotation] == controllerName
	leaving := !managed || resource.GetDeletionTimestamp() != nil
	if resource == nil || (leaving && !slices.Contains(resource.GetFinalizers(), finalizer)) {
		a.forget(k)
		return nil
	}

	ctx, cancel := context.WithTimeout(term, passTimeout)
	defer cancel()
	p := &pass{
		adapter:   a,
		term:      term,
		resource:  resource,
		memory:    a.memoryOf(resource),
		source:    model.KubernetesSource(a.Name, k.Namespace, k.Name),
		team:      a.Teams[k.Namespace],
		api:       a.clients[a.Teams[k.Namespace]],
		namespace: a.dependents[k.Namespace],
	}

	var o outcome
	switch {
	case !managed:
		return p.release(ctx)
	case p.api == nil:
		o.invalid = fmt.Errorf("namespace %s is not mapped to a team; see the adapter's option --namespace", k.Namespace)
	case leaving:
		o.failed = p.finalize(ctx)
		if o.failed == nil {
			return nil
		}
	default:
		o = p.converge(ctx)
	}

	a.observe(k, o.health)
	err := errors.Join(o.refused, o.failed)
	if transient(err) && a.queue.NumRequeues(k) < quietRetries {
		return err
	}

	// Reporting has its own timeout, since the pass may have used up its own.
	reportCtx, cancel := context.WithTimeout(term, passTimeout)
	defer cancel()
	return errors.Join(err, p.report(reportCtx, o))
}

func transient(err error) bool {
	return model.CodeOf(err) == model.CodeUnavailable || apierrors.IsConflict(err)
}

// converge brings the cluster and the dependent objects in line with the resource. A cluster that exists keeps its
// routes and Secrets up to date even if the resource is invalid or its change is refused.
func (p *pass) converge(ctx context.Context) (o outcome) {
	current, err := p.findCluster(ctx)
	if err != nil {
		return outcome{failed: err}
	}
	o.exists = p.owns(current)
	routeErr := p.route(ctx, current) // before anything slow

	d, err := p.declare(p.resource, p.siblingCluster)
	switch {
	case err != nil:
		o.invalid = err
	case o.exists && current.Cluster.Name != d.cluster.Name:
		o.invalid = model.Invalid("metadata.annotations."+clusterAnnotation,
			"must be %s; a cluster cannot be renamed", current.Cluster.Name)
	default:
		var changed bool
		changed, o.refused = p.apply(ctx, current, d)
		if changed {
			current, o.failed = p.findCluster(ctx)
			if o.failed != nil {
				return o
			}
			o.exists = p.owns(current)
			routeErr = p.route(ctx, current)
		}
	}
	o.failed = routeErr
	if !o.exists {
		return o
	}

	published, routeErr := p.routerOf(keyOf(p.resource)).result()
	health, err := p.api.Status(ctx, current.Cluster.Name, consistent)
	o.failed = errors.Join(err, routeErr, p.deliverPasswords(ctx, &current.Cluster))
	o.health = health.ClusterStatus
	o.pending = !published
	if !settled(o.health) {
		p.queue.AddAfter(keyOf(p.resource), unhealthyInterval)
	}
	return o
}

// owns reports whether a cluster, which may be nil, is the live one of this resource.
func (p *pass) owns(c *api.ClusterDetail) bool {
	return c != nil && c.Cluster.Source == p.source && c.Cluster.Deleted == nil
}

// findCluster returns the live cluster of the resource or else whichever has the name that it asks for, or nil.
func (p *pass) findCluster(ctx context.Context) (*api.ClusterDetail, error) {
	caller, err := p.api.Caller(ctx)
	if err != nil {
		return nil, err
	}
	if caller.Team != p.team || caller.Role != model.Admin {
		return nil, model.Errorf(model.CodeUnauthorized,
			"the adapter's token for team %s must have role admin and be restricted to that team", p.team)
	}

	named, err := p.getCluster(ctx, clusterNameOf(p.resource))
	if err != nil || p.owns(named) {
		return named, err
	}

	list, err := p.api.Clusters(ctx, consistent)
	for _, c := range list.Clusters {
		if c.Source == p.source && !c.Deleted {
			return p.getCluster(ctx, c.Name)
		}
	}
	return named, err
}

func (p *pass) getCluster(ctx context.Context, name string) (*api.ClusterDetail, error) {
	c, err := p.api.Cluster(ctx, name, consistent)
	if model.CodeOf(err) == model.CodeNotFound {
		return nil, nil
	}
	return &c, err
}

func (p *pass) siblingCluster(name string) string {
	if sibling := cached(p.resources, p.namespace.name, name); sibling != nil {
		return clusterNameOf(sibling)
	}
	return defaultClusterName(key{Namespace: p.namespace.name, Name: name})
}

// apply creates, undeletes or changes the cluster. It plans first, because a failed request would be audited on every
// retry.
func (p *pass) apply(ctx context.Context, current *api.ClusterDetail, d *declaration) (changed bool, err error) {
	if p.owns(current) {
		if err := p.setFinalizer(ctx, true); err != nil {
			return false, err
		}
		c := &current.Cluster
		if p.memory.digest == d.digest && p.memory.revision == c.Revision {
			return false, nil
		}
		if c.Status.Rollback != nil && c.Annotations[digestAnnotation] == d.digest { // another attempt would only restart it
			return false, fmt.Errorf("%s: %s", c.Status.Rollback.Summary(), c.Status.Rollback.Reason)
		}
	}

	claim := api.Claim{Source: p.source, TakeOver: p.resource.GetAnnotations()[takeOverAnnotation] == "true"}
	if err := p.checkName(ctx, current, d.cluster.Name, claim); err != nil {
		return false, err
	}
	if current != nil && current.Cluster.Deleted != nil {
		if err := p.undelete(ctx, d.cluster.Name, claim); err != nil {
			return false, err
		}
		changed = true
	}

	result, err := p.api.ApplyAs(ctx, claim, "cluster", d.manifest, true)
	if err != nil {
		return changed, err
	}
	plan := result.Clusters[0]
	switch {
	case len(plan.MissingSecrets) > 0:
		return changed, model.Invalid(plan.MissingSecrets[0].Field, "%s", plan.MissingSecrets[0].Message)
	case plan.Action == api.ActionNone:
		p.memory.digest = d.digest
		p.memory.revision = plan.Revision
		return changed, nil
	}

	if err := p.commit(ctx, d, claim); err != nil {
		return changed, err
	}
	return true, nil
}

// checkName fails if the name belongs to a cluster that the resource may not have.
func (p *pass) checkName(ctx context.Context, current *api.ClusterDetail, name string, claim api.Claim) error {
	if current == nil {
		// The token sees only its team's clusters, but the endpoints of all are public.
		if _, err := p.api.Endpoints(ctx, name, api.Target{}, client.ReadOptions{}); err != nil {
			return nil // if the API has failed, so will the plan
		}
		return model.Errorf(model.CodeConflict, "the name %s is taken by a cluster outside team %s", name, p.team).
			WithHint("choose another with the annotation %s", clusterAnnotation)
	}
	if e, ok := errors.AsType[*model.Error](current.Cluster.CheckManifestSource(claim.Source, claim.TakeOver)); ok {
		return e.WithHint(`add the annotation %s: "true", or choose another name with %s`,
			takeOverAnnotation, clusterAnnotation)
	}
	return nil
}

func (p *pass) undelete(ctx context.Context, name string, claim api.Claim) error {
	if err := p.confirm(ctx); err != nil {
		return err
	}
	if _, err := p.api.Undelete(ctx, claim, name); err != nil {
		return err
	}
	p.memory.progress = phaseCreating
	p.record(ctx, p.resource, eventNormal, "Undeleted", "restored the deleted cluster "+name+" with its data")
	return nil
}

func (p *pass) commit(ctx context.Context, d *declaration, claim api.Claim) error {
	if err := p.confirm(ctx); err != nil {
		return err
	}
	if err := p.offerPasswords(ctx, &d.cluster); err != nil {
		return err
	}

	result, err := p.api.ApplyAs(ctx, claim, "cluster", d.manifest, false)
	if err != nil {
		return err
	}
	plan := result.Clusters[0]
	p.memory.digest = d.digest
	p.memory.revision = plan.Revision

	message := "created cluster " + plan.Name
	if plan.Action == api.ActionCreate {
		p.memory.progress = phaseCreating
	} else {
		message = "changed cluster " + plan.Name + describe(plan.Changes)
		if p.memory.progress == "" {
			p.memory.progress = phaseUpdating
		}
	}
	p.record(ctx, p.resource, eventNormal, "Applied", message)

	warnings := d.warnings
	for _, w := range plan.Warnings { // the daemon repeats some of the parser's, with lines of the generated manifest
		if !slices.ContainsFunc(d.warnings, func(known string) bool { return strings.HasSuffix(w, known) }) {
			warnings = append(warnings, w)
		}
	}
	if len(warnings) > 0 {
		p.record(ctx, p.resource, eventWarning, "ManifestWarning", strings.Join(warnings, "; "))
	}
	return nil
}

// describe lists the paths and effects of changes, but not their values.
func describe(changes []api.Change) (text string) {
	for _, c := range changes {
		if !strings.HasSuffix(c.Path, digestAnnotation) {
			text += fmt.Sprintf("; %s (%s)", c.Path, c.Effect)
		}
	}
	return text
}

// confirm precedes every change that brings a cluster to life. It sets the finalizer, and makes sure that the cached
// resource is still what the API server has: a lagging replica must not revert a change, or undo a deletion.
func (p *pass) confirm(ctx context.Context) error {
	if err := p.setFinalizer(ctx, true); err != nil {
		return err
	}
	return p.checkCurrent(ctx)
}

func (p *pass) checkCurrent(ctx context.Context) error {
	live, err := p.namespace.fetch(ctx, postgresqls, p.resource.GetName())
	if err == nil && (live == nil || differs(p.resource, live)) {
		return model.Errorf(model.CodeUnavailable, "the resource has changed meanwhile")
	}
	return err
}

// setFinalizer adds or removes the finalizer. It fails with a conflict if the resource has changed.
func (p *pass) setFinalizer(ctx context.Context, present bool) error {
	finalizers := p.resource.GetFinalizers()
	if slices.Contains(finalizers, finalizer) == present {
		return nil
	}

	finalizers = slices.DeleteFunc(finalizers, func(f string) bool { return f == finalizer })
	if present {
		finalizers = append(finalizers, finalizer)
	}
	patched, err := p.patch(ctx, map[string]any{
		"metadata": map[string]any{"finalizers": finalizers, "resourceVersion": p.resource.GetResourceVersion()},
	})
	if err != nil {
		return err
	}
	p.resource = patched
	return nil
}

func (p *pass) patch(ctx context.Context, patch map[string]any, subresource ...string) (*object, error) {
	body, err := json.Marshal(patch)
	if err != nil {
		return nil, err
	}
	return p.kubernetes.Resource(postgresqls.resource).Namespace(p.resource.GetNamespace()).
		Patch(ctx, p.resource.GetName(), types.MergePatchType, body, metav1.PatchOptions{}, subresource...)
}

// finalize deletes the cluster of a deleted resource, keeping its data. A cluster of another source is left alone.
func (p *pass) finalize(ctx context.Context) error {
	current, err := p.findCluster(ctx)
	if err != nil {
		return err
	}
	if p.owns(current) {
		if err := p.checkCurrent(ctx); err != nil { // the resource may already have a successor
			return err
		}
		result, err := p.api.Delete(ctx, api.Claim{Source: p.source}, current.Cluster.Name, keepData)
		if err != nil {
			return err
		}
		p.record(ctx, p.resource, eventNormal, "Deleted", result.Message)
	}
	return p.release(ctx)
}

// release stops managing a resource. Its Services and Secrets are left to Kubernetes' garbage collector.
func (p *pass) release(ctx context.Context) error {
	p.setRouter(keyOf(p.resource), nil)
	if p.namespace != nil {
		// The deletion of a namespace also takes the adapter's rights in it.
		if err := p.namespace.withdraw(ctx, p.resource); err != nil && !apierrors.IsForbidden(err) {
			return err
		}
	}

	if err := p.setFinalizer(ctx, false); !apierrors.IsNotFound(err) {
		return err
	}
	return nil
}

// route starts, updates or stops the router. A cluster that another source has taken over keeps it, because
// applications still use the Services.
func (p *pass) route(ctx context.Context, c *api.ClusterDetail) error {
	k := keyOf(p.resource)
	r := p.routerOf(k)
	routable := p.owns(c)
	if !routable {
		service, err := p.namespace.fetch(ctx, services, k.Name)
		if err != nil || (service == nil && r == nil) {
			return err
		}
		routable = c != nil && c.Cluster.Deleted == nil && service != nil && belongsTo(service, p.resource) &&
			service.GetAnnotations()[clusterAnnotation] == c.Cluster.Name
	}

	switch {
	case !routable:
		p.setRouter(k, nil)
		return p.namespace.withdraw(ctx, p.resource)
	case r != nil && r.cluster == c.Cluster.Name && r.resource.GetUID() == p.resource.GetUID():
		r.setInstances(c.Instances)
	default:
		r = newRouter(p, c)
		p.setRouter(k, r)
		r.stop = start(p.term, r.run)
	}
	return nil
}
