package manifest

import (
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

// metadataSection covers the cluster's name, labels and team.
var metadataSection = section{
	fields: []field{
		{path: "metadata", treatment: object},
		use("metadata.name", func(r *reader, p *element) { clusterNames.read(r, p, &r.cluster.Name) },
			text("Unique in the installation, and immutable: up to 58 of a-z, 0-9 and -")),
		use("metadata.namespace", func(r *reader, p *element) { dnsLabels.read(r, p, &r.cluster.Namespace) },
			text("Keeps a manifest of another namespace from replacing this cluster")),
		use("metadata.labels", (*reader).labels, mapOf(scalar(""), "Stored with the cluster; up to 64 KiB in all")),
		use("metadata.annotations", (*reader).annotations, mapOf(scalar(""),
			"Stored with the cluster; up to 64 KiB in all")),
		{path: "metadata.uid", treatment: ignored, note: onlyKubernetes},
		{path: "metadata.resourceVersion", treatment: ignored, note: onlyKubernetes},
		{path: "metadata.generation", treatment: ignored, note: onlyKubernetes},
		{path: "metadata.creationTimestamp", treatment: ignored, note: onlyKubernetes},
		{path: "metadata.managedFields", treatment: ignored, note: onlyKubernetes},
		{path: "metadata.ownerReferences", treatment: ignored, note: onlyKubernetes},
		{path: "metadata.finalizers", treatment: ignored, note: onlyKubernetes},
		{path: "metadata.selfLink", treatment: ignored, note: onlyKubernetes},
		use("spec.teamId", (*reader).team, scalar("Team that owns the cluster")),
	},
	encode: encodeMetadata,
	diff:   diffMetadata,
}

// maxMetadata limits the labels, and separately the annotations, in bytes. Both are stored in the replicated
// state.
const maxMetadata = 64 << 10

func (r *reader) team(p *element) {
	if s, ok := r.scalar(p); ok && r.matches(p, s, plainNames) {
		r.cluster.Team = s
	}
}

// CheckTeam validates the name of a team that does not come from a manifest. The error has no model.Code, and names the
// allowed characters.
func CheckTeam(name string) error { return checkPlainName(name) }

func (r *reader) labels(p *element) { r.cluster.Labels = r.metadata(p) }

// lastApplied is the annotation in which kubectl stores a copy of the manifest. It is dropped.
const lastApplied = "kubectl.kubernetes.io/last-applied-configuration"

func (r *reader) annotations(p *element) {
	m := r.metadata(p)
	r.specAnnotation = m[SpecAnnotation]
	delete(m, SpecAnnotation)
	delete(m, lastApplied)
	if len(m) > 0 {
		r.cluster.Annotations = m
	}
}

// metadata reads labels or annotations. Values may span several lines.
func (r *reader) metadata(p *element) map[string]string {
	size := 0
	var m map[string]string
	for _, c := range r.mapping(p) {
		if c.node.Kind != yaml.ScalarNode || isNull(c.node) || c.node.ShortTag() == "!!binary" {
			r.wrongType(c, "a string or a number")
			continue
		}
		if c.name == "" || strings.ContainsFunc(c.name, unicode.IsControl) || strings.ContainsRune(c.node.Value, 0) {
			r.invalid(c, "must have a non-empty name and no control characters")
			continue
		}

		if c.name != lastApplied {
			size += len(c.name) + len(c.node.Value)
		}
		put(&m, c.name, c.node.Value)
	}

	if size > maxMetadata {
		r.invalid(p, "totals %d bytes; the maximum is %d", size, maxMetadata)
	}
	return m
}

func encodeMetadata(e *encoder, c *model.Cluster) {
	e.set("metadata.name", c.Name)
	e.setOptional("metadata.namespace", c.Namespace)
	e.setOptional("metadata.labels", multilineValues(c.Labels))
	e.setOptional("metadata.annotations", multilineValues(c.Annotations))
	e.setOptional("spec.teamId", c.Team)
}

func diffMetadata(d *differ, old, new *model.Cluster) {
	d.value("metadata.name", old.Name, new.Name, EffectRefused, "a cluster cannot be renamed")
	d.value("metadata.namespace", old.Namespace, new.Namespace, EffectNone, "")
	d.entries("metadata.labels", old.Labels, new.Labels, fixedEffect(EffectNone, ""))
	d.entries("metadata.annotations", old.Annotations, new.Annotations, fixedEffect(EffectNone, ""))
	d.value("spec.teamId", old.Team, new.Team, EffectTeam, "")
}

// multiline is text that may contain newlines. The YAML encoder writes it as a block scalar, which cannot be
// parsed if it starts with a tab.
type multiline string

// MarshalYAML uses double quotes for text that contains a tab.
func (l multiline) MarshalYAML() (any, error) {
	if strings.Contains(string(l), "\t") {
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: string(l), Style: yaml.DoubleQuotedStyle}, nil
	}
	return string(l), nil
}

func multilineValues(texts map[string]string) map[string]multiline {
	all := map[string]multiline{}
	for name, text := range texts {
		all[name] = multiline(text)
	}
	return all
}
