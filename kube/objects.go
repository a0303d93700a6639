package kube

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"
)

// object is any Kubernetes object. Those from an informer are shared and must not be modified.
type object = unstructured.Unstructured

// kind is a type of Kubernetes object.
type kind struct {
	name     string
	resource schema.GroupVersionResource
}

func newKind(name, group, plural string) kind {
	return kind{name, schema.GroupVersionResource{Group: group, Version: "v1", Resource: plural}}
}

var (
	postgresqls    = newKind("postgresql", "acid.zalan.do", "postgresqls")
	services       = newKind("Service", "", "services")
	endpointSlices = newKind("EndpointSlice", "discovery.k8s.io", "endpointslices")
	secrets        = newKind("Secret", "", "secrets")
	events         = newKind("Event", "", "events")
	leases         = newKind("Lease", "coordination.k8s.io", "leases")

	// dependentKinds are those that the adapter maintains for a resource.
	dependentKinds = []kind{services, endpointSlices, secrets}
)

func (k kind) apiVersion() string { return k.resource.GroupVersion().String() }

func (k kind) new(name string) *object {
	return &object{Object: map[string]any{
		"apiVersion": k.apiVersion(), "kind": k.name, "metadata": map[string]any{"name": name},
	}}
}

// An object belongs to the adapter if it has both labels. The second is the operator's, and names the resource.
const (
	managedByLabel = "app.kubernetes.io/managed-by"
	resourceLabel  = "cluster-name"
)

const (
	controllerName = "pgctl"         // in managedByLabel and controllerAnnotation
	adapterName    = "pgctl-adapter" // of the Deployment, its Lease and its RBAC objects
)

// text returns the string at path, or "".
func text(o *object, path ...string) string {
	s, _, _ := unstructured.NestedString(o.Object, path...)
	return s
}

// merged returns m with the given entries. It may modify m.
func merged(m, entries map[string]string) map[string]string {
	if m == nil {
		return entries
	}
	maps.Copy(m, entries)
	return m
}

func newInformer(client dynamic.ResourceInterface, selector string, resync time.Duration) cache.SharedIndexInformer {
	lw := &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			o.LabelSelector = selector
			return client.List(ctx, o)
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			o.LabelSelector = selector
			return client.Watch(ctx, o)
		},
	}
	return cache.NewSharedIndexInformer(lw, &object{}, resync, nil)
}

// onChange calls f with the previous and the current state of each object. One is nil for an addition or a deletion.
func onChange(informer cache.SharedIndexInformer, f func(before, after *object)) {
	_, _ = informer.AddEventHandler(cache.ResourceEventHandlerFuncs{ // fails only after the informer has stopped
		AddFunc:    func(o any) { f(nil, o.(*object)) },
		UpdateFunc: func(before, after any) { f(before.(*object), after.(*object)) },
		DeleteFunc: func(o any) {
			if tombstone, ok := o.(cache.DeletedFinalStateUnknown); ok {
				o = tombstone.Obj
			}
			if last, ok := o.(*object); ok {
				f(last, nil)
			}
		},
	})
}

func cached(informer cache.SharedIndexInformer, namespace, name string) *object {
	item, _, _ := informer.GetStore().GetByKey(namespace + "/" + name)
	o, _ := item.(*object)
	return o
}

// namespace gives access to the dependent objects in one namespace. Its informers hold only the adapter's, and nothing
// waits for them to sync.
type namespace struct {
	name       string
	kubernetes dynamic.Interface
	informers  map[kind]cache.SharedIndexInformer
}

func newNamespace(kubernetes dynamic.Interface, name string) *namespace {
	n := &namespace{name: name, kubernetes: kubernetes, informers: map[kind]cache.SharedIndexInformer{}}
	for _, k := range dependentKinds {
		n.informers[k] = newInformer(n.client(k), managedByLabel+"="+controllerName, 0)
	}
	return n
}

func (n *namespace) client(k kind) dynamic.ResourceInterface {
	return n.kubernetes.Resource(k.resource).Namespace(n.name)
}

// own returns a cached object if it belongs to the resource, and otherwise nil.
func (n *namespace) own(k kind, name string, resource *object) *object {
	if o := cached(n.informers[k], n.name, name); o != nil && belongsTo(o, resource) {
		return o
	}
	return nil
}

// fetch reads an object from the API server. It returns nil if there is none.
func (n *namespace) fetch(ctx context.Context, k kind, name string) (*object, error) {
	o, err := n.client(k).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return o, err
}

func belongsTo(o, resource *object) bool {
	labels := o.GetLabels()
	return labels[managedByLabel] == controllerName && labels[resourceLabel] == resource.GetName()
}

// foreignError reports an object that has the name of a dependent one, but belongs to someone else.
type foreignError struct{ object *object }

func (e foreignError) Error() string {
	return "it belongs to someone else and is left alone; delete it, or choose another name"
}

// maintain creates or updates a dependent object of a resource. edit gets a copy of the current object, or an empty
// one, and may be called twice. Nothing is written if it changes nothing, and an update is conditional on the version
// that it saw. An object of someone else gives a foreignError.
func (n *namespace) maintain(
	ctx context.Context, k kind, name string, resource *object, edit func(*object) error,
) error {
	var err error
	current := n.own(k, name, resource)
	if current != nil {
		err = n.write(ctx, k, name, resource, current, edit)
	}
	if current == nil || apierrors.IsConflict(err) || apierrors.IsNotFound(err) { // the cache may lag
		current, err = n.fetch(ctx, k, name)
		if err == nil {
			err = n.write(ctx, k, name, resource, current, edit)
		}
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w", k.name, name, err)
	}
	return nil
}

func (n *namespace) write(
	ctx context.Context, k kind, name string, resource, current *object, edit func(*object) error,
) (err error) {
	next := k.new(name)
	if current != nil {
		if !belongsTo(current, resource) {
			return foreignError{current}
		}
		next = current.DeepCopy()
	}

	next.SetLabels(merged(next.GetLabels(),
		map[string]string{managedByLabel: controllerName, resourceLabel: resource.GetName()}))
	next.SetOwnerReferences([]metav1.OwnerReference{{
		APIVersion: postgresqls.apiVersion(), Kind: postgresqls.name, Name: resource.GetName(), UID: resource.GetUID(),
		Controller: new(true),
	}})
	if err := edit(next); err != nil {
		return err
	}

	switch {
	case current == nil:
		_, err = n.client(k).Create(ctx, next, metav1.CreateOptions{})
	case !reflect.DeepEqual(current.Object, next.Object):
		_, err = n.client(k).Update(ctx, next, metav1.UpdateOptions{})
	}
	return err
}

// remove deletes a dependent object of a resource if the cache has it.
func (n *namespace) remove(ctx context.Context, k kind, name string, resource *object) error {
	o := n.own(k, name, resource)
	if o == nil {
		return nil
	}

	unchanged := &metav1.Preconditions{UID: new(o.GetUID()), ResourceVersion: new(o.GetResourceVersion())}
	err := n.client(k).Delete(ctx, name, metav1.DeleteOptions{Preconditions: unchanged})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("%s %s: %w", k.name, name, err)
	}
	return nil
}

// withdraw deletes all EndpointSlices of a resource. One that nobody updates would lead to a former primary, and
// eventually to another cluster that got the port.
func (n *namespace) withdraw(ctx context.Context, resource *object) error {
	list, err := n.client(endpointSlices).List(ctx, metav1.ListOptions{
		LabelSelector: managedByLabel + "=" + controllerName + "," + resourceLabel + "=" + resource.GetName(),
	})
	if err != nil {
		return err
	}

	for _, o := range list.Items {
		failed := n.client(endpointSlices).Delete(ctx, o.GetName(), metav1.DeleteOptions{})
		if !apierrors.IsNotFound(failed) {
			err = errors.Join(err, failed)
		}
	}
	return err
}
