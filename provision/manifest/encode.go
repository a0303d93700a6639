package manifest

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/node/model"
	"go.yaml.in/yaml/v3"
)

// The form in which clusters are written: the same fields as in the table, in the order people expect.
type encoded struct {
	APIVersion string          `yaml:"apiVersion"`
	Kind       string          `yaml:"kind"`
	Metadata   encodedMetadata `yaml:"metadata"`
	Spec       encodedSpec     `yaml:"spec"`
}

type encodedMetadata struct {
	Name        string               `yaml:"name"`
	Namespace   string               `yaml:"namespace,omitempty"`
	Labels      map[string]multiline `yaml:"labels,omitempty"`
	Annotations map[string]multiline `yaml:"annotations,omitempty"`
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

type encodedSpec struct {
	Team           string              `yaml:"teamId,omitempty"`
	Instances      int                 `yaml:"numberOfInstances"`
	Postgres       encodedPostgres     `yaml:"postgresql"`
	Patroni        encodedPatroni      `yaml:"patroni,omitempty"`
	Volume         encodedVolume       `yaml:"volume,omitempty"`
	Resources      encodedResources    `yaml:"resources,omitempty"`
	Users          map[string][]string `yaml:"users,omitempty"`
	Databases      map[string]string   `yaml:"databases,omitempty"`
	AllowedSources []string            `yaml:"allowedSourceRanges,omitempty"`
	Pgctl          encodedPgctl        `yaml:"pgctl"`
}

type encodedPostgres struct {
	Version    string            `yaml:"version"`
	Parameters map[string]string `yaml:"parameters,omitempty"`
}

type encodedPatroni struct {
	InitDB     map[string]string `yaml:"initdb,omitempty"`
	HBA        []string          `yaml:"pg_hba,omitempty"`
	MaximumLag int64             `yaml:"maximum_lag_on_failover,omitempty"`
}

type encodedVolume struct {
	Size         string `yaml:"size,omitempty"`
	StorageClass string `yaml:"storageClass,omitempty"`
}

type encodedPgctl struct {
	Placement  encodedPlacement       `yaml:"placement,omitempty"`
	Durability encodedDurability      `yaml:"durability"`
	Instances  map[string]encodedTags `yaml:"instances,omitempty"`
	Archive    encodedArchive         `yaml:"archive,omitempty"`
}

type encodedArchive struct {
	Dir string `yaml:"folder,omitempty"`
}

type encodedPlacement struct {
	DataCenters []string          `yaml:"dataCenters,omitempty"`
	HostLabels  map[string]string `yaml:"hostLabels,omitempty"`
}

type encodedDurability struct {
	Mode      model.Mode `yaml:"mode"`
	SyncNodes int        `yaml:"syncNodes,omitempty"`
	Strict    bool       `yaml:"strict,omitempty"`
	Across    bool       `yaml:"acrossDataCenters,omitempty"`
	Fencing   bool       `yaml:"readFencing,omitempty"`
}

// Encode writes the declaration of a cluster as YAML that Parse reads back as the same cluster. What the
// store gave it (port, revision, deletion) is not part of it.
func Encode(c *model.Cluster) ([]byte, error) {
	s := &c.Spec
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	err := encoder.Encode(encoded{
		APIVersion: "acid.zalan.do/v1",
		Kind:       "postgresql",
		Metadata:   encodedMetadata{c.Name, c.Namespace, multilineValues(c.Labels), multilineValues(c.Annotations)},
		Spec: encodedSpec{
			Team: c.Team, Instances: s.Instances,
			Postgres:  encodedPostgres{strconv.Itoa(s.Version), s.Parameters},
			Patroni:   encodedPatroni{s.InitDB, s.HBA, s.Durability.MaximumLag},
			Volume:    encodedVolume{s.VolumeSize, s.Pool},
			Resources: encodeResources(s.Resources),
			Users:     s.Users,
			Databases: s.Databases, AllowedSources: s.AllowedSources,
			Pgctl: encodedPgctl{
				Placement:  encodedPlacement{s.Placement.DataCenters, s.Placement.HostLabels},
				Durability: encodedDurability{s.Durability.Mode, s.Durability.SyncNodes, s.Durability.Strict, s.Durability.AcrossDataCenters, s.Durability.ReadFencing},
				Instances:  encodeTags(s.Tags),
				Archive:    encodedArchive(s.Archive),
			},
		},
	})
	if err != nil {
		return nil, model.Errorf(model.CodeInternal, "writing the manifest of %s: %v", c.Name, err)
	}
	return out.Bytes(), nil
}
