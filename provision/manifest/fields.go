package manifest

import "strings"

// treatment is how the parser handles a field.
type treatment int

const (
	object  treatment = iota // contains other fields
	used                     // read into the cluster
	ignored                  // has no effect in pgctl; setting it is a warning
	refused                  // ignoring it would affect data, access or safety; setting it is an error
)

// field describes one manifest field. Fields drive parsing, spelling suggestions and the documentation test.
type field struct {
	path string
	treatment
	note string                  // ignored and refused fields: the explanation shown to the user
	read func(*reader, *element) // used fields: validates and stores the value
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
