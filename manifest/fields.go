package manifest

import (
	"strings"

	"github.com/pgctl/pgctl/model"
)

// treatment is how the parser handles a field.
type treatment int

const (
	object  treatment = iota // contains other fields
	used                     // read into the cluster
	ignored                  // has no effect in pgctl; setting it is a warning
	refused                  // ignoring it would affect data, access or safety; setting it is an error
)

// field describes one manifest field. Fields drive parsing, spelling suggestions and the reference.
type field struct {
	path string
	treatment
	note  string                  // ignored and refused fields: the explanation shown to the user
	read  func(*reader, *element) // used fields: validates and stores the value
	shape *JSONSchema             // used fields: type and description; TestSchemaMatchesParser compares it with read

	value  func(*spec) any // bound fields: what Encode writes, unless it is empty
	effect Effect          // bound fields: what Diff reports for a change; if empty, the section's diff decides
	reason string
}

type spec = model.ClusterSpec

// use returns a field that its section encodes and compares.
func use(path string, read func(*reader, *element), shape *JSONSchema) field {
	return field{path: path, treatment: used, read: read, shape: shape}
}

// readFunc validates an element and stores its value.
type readFunc[T any] func(r *reader, p *element, into *T)

// bind returns a field that is read into, and encoded from, one member of the spec.
func bind[T any](path string, member func(*spec) *T, read readFunc[T], shape *JSONSchema) field {
	return bindAs(path, member, read, func(v T) T { return v }, shape)
}

// bindAs is like bind for a member that has another form in manifests.
func bindAs[T, V any](path string, member func(*spec) *T, read readFunc[T], format func(T) V, shape *JSONSchema) field {
	f := use(path, func(r *reader, p *element) { read(r, p, member(&r.cluster.Spec)) }, shape)
	f.value = func(s *spec) any { return format(*member(s)) }
	return f
}

// causes sets the effect that any change of a bound field has.
func (f field) causes(effect Effect, reason string) field {
	f.effect = effect
	f.reason = reason
	return f
}

// Notes shared by several fields.
const (
	onlyKubernetes = "it applies only to Kubernetes"
	noNodePort     = "NodePorts require Kubernetes; use `pgctl dsn` to connect to the primary"
	noDisk         = "pgctl uses the host's existing disks"
	ownHugePages   = "PostgreSQL uses the host's huge pages (sysctl vm.nr_hugepages); " +
		"set huge_pages: \"on\" to require them"
	noContainers = "pgctl does not run containers"
	ownTimers    = "pgctl uses its own failover timeouts"
)

// fields lists the fields of all sections.
var fields = func() (all []field) {
	for _, s := range sections {
		all = append(all, s.fields...)
	}
	return all
}()

// schema indexes the fields by parent path and name.
var schema = func() map[string]map[string]*field {
	index := map[string]map[string]*field{}
	for i := range fields {
		parent, name := splitPath(fields[i].path)
		if index[parent] == nil {
			index[parent] = map[string]*field{}
		}
		index[parent][name] = &fields[i]
	}
	return index
}()

func splitPath(path string) (parent, name string) {
	if i := strings.LastIndexByte(path, '.'); i >= 0 {
		return path[:i], path[i+1:]
	}
	return "", path
}
