package model

import (
	"cmp"
	"regexp"
	"strings"
)

// ManifestSource identifies where the manifest of a cluster is maintained: "" (by hand), "git:NAME" or
// "kubernetes:CLUSTER/NAMESPACE/NAME". It keeps two sources from overwriting each other. It is not an access control.
type ManifestSource string

// Manual is the source of a cluster that is maintained with pgctl apply or plain API requests.
const Manual ManifestSource = ""

// GitSource returns the source of the clusters that are synchronized from the named git source.
func GitSource(name string) ManifestSource { return ManifestSource("git:" + name) }

// KubernetesSource returns the source of the cluster that a postgresql resource declares. Two Kubernetes
// clusters can have resources of the same namespace and name, so cluster tells them apart.
func KubernetesSource(cluster, namespace, name string) ManifestSource {
	return ManifestSource("kubernetes:" + cluster + "/" + namespace + "/" + name)
}

// Git returns the name of the git source, or false if s is of another kind.
func (s ManifestSource) Git() (name string, ok bool) { return strings.CutPrefix(string(s), "git:") }

// Kubernetes returns the namespace and name of the resource, or false if s is of another kind.
func (s ManifestSource) Kubernetes() (namespace, name string, ok bool) {
	resource, ok := strings.CutPrefix(string(s), "kubernetes:")
	if !ok {
		return "", "", false
	}
	_, resource, _ = strings.Cut(resource, "/")
	return strings.Cut(resource, "/")
}

// Label returns s for display, with "manual" for [Manual].
func (s ManifestSource) Label() string { return cmp.Or(string(s), "manual") }

var manifestSourcePattern = regexp.MustCompile(`^(|git:[\w.-]+|kubernetes:[\w-]+/[\w-]+/[\w.-]+)$`)

// maxManifestSource fits the longest names of a Kubernetes cluster (63 bytes), a namespace (63) and a resource (253).
const maxManifestSource = 400

// Check returns a CodeInvalid error if s is malformed.
func (s ManifestSource) Check() error {
	if len(s) > maxManifestSource || !manifestSourcePattern.MatchString(string(s)) {
		return Invalid("source", "%.80q is neither git:NAME nor kubernetes:CLUSTER/NAMESPACE/NAME", string(s))
	}
	return nil
}

// CheckManifestSource returns a CodeConflict error at the field "source" if c belongs to a source other than from,
// unless takeOver is set.
func (c *Cluster) CheckManifestSource(from ManifestSource, takeOver bool) error {
	if c.Source == from || takeOver {
		return nil
	}

	owner := "by " + string(c.Source)
	if c.Source == Manual {
		owner = "manually"
	}
	e := Errorf(CodeConflict, "cluster %s is managed %s", c.Name, owner).At("source")

	if name, ok := from.Git(); ok {
		return e.WithHint("to take it over, run pgctl manifest git run %s --take-over", name)
	}
	if from == Manual {
		return e.WithHint("make the change there, or use --take-over to manage the cluster manually from now on; " +
			"pgctl apply --keep-source makes one change and leaves it there")
	}
	return e
}
