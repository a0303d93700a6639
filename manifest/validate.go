package manifest

import (
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// maxStored limits the declared part of a cluster, in bytes of JSON. Every daemon holds all clusters in memory.
const maxStored = 256 << 10

// declared has the fields of a model.Cluster that a manifest determines.
type declared struct {
	Name        string            `json:"name"`
	Namespace   string            `json:"namespace"`
	Team        string            `json:"team"`
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	Spec        model.ClusterSpec `json:"spec"`
}

// Validate returns an error unless some valid manifest declares exactly c. The rules are therefore those of Parse,
// whichever way a cluster has come in. Errors are *model.Error with CodeInvalid or CodeRefused.
//
// For a rollback or a pending upgrade, the store combines the version and parameters of one manifest with the rest of
// another. It is then enough that each part is valid by itself.
func Validate(c *model.Cluster) error {
	if c.Spec.Version == 0 {
		return model.Invalid("spec.postgresql.version", "is missing")
	}
	err := validate(*c)
	if err == nil || (c.Status.Rollback == nil && c.Status.Upgrade == nil) {
		return err
	}

	earlier := model.Cluster{Name: c.Name, Spec: model.ClusterSpec{Version: c.Spec.Version, Parameters: c.Spec.Parameters}}
	if _, err := Normalize(&earlier, Options{}); err != nil {
		return err
	}

	rest := *c
	rest.Spec.Version = max(c.Spec.Version, config.FailoverSlotsMajor)
	rest.Spec.Parameters = map[string]string{"wal_level": "logical", "max_replication_slots": "10000"}
	return validate(rest)
}

func validate(c model.Cluster) error {
	c.Status.Tuned = nil     // which would hide parameters from Encode
	c.Status.Inherited = nil // likewise
	d, err := Normalize(&c, Options{})
	if err != nil {
		return err
	}
	if path := firstLost(treeOf(&d.Cluster), treeOf(&c), ""); path != "" {
		return model.Invalid(path, "is missing")
	}
	return nil
}

// Normalize returns what Parse makes of the manifest of c: a cluster with defaults, and without the fields that the
// store assigns. It fails like Validate if that would change or drop a value of c.
func Normalize(c *model.Cluster, o Options) (Document, error) {
	text, err := Encode(c)
	if err != nil {
		return Document{}, model.Errorf(model.CodeInvalid, "%s", model.AsError(err).Message)
	}
	documents, err := Parse("", text, o)
	if problems, ok := errors.AsType[Problems](err); ok {
		return Document{}, problems.withoutLines()
	}
	if err != nil {
		return Document{}, err
	}

	given := *c.WithoutInherited()
	given.Spec.Parameters = given.ExplicitParameters()
	given.Spec.Tags = c.Spec.DeclaredTags()
	if path := firstLost(treeOf(&given), treeOf(&documents[0].Cluster), ""); path != "" {
		return Document{}, model.Invalid(path, "has a value that no manifest can declare").
			WithHint("apply a manifest, and compare with what GET returns")
	}
	return documents[0], nil
}

// withoutLines returns the problems of a manifest that the user has never seen.
func (ps Problems) withoutLines() *model.Error {
	if len(ps) == 1 {
		return &ps[0].Cause
	}

	e := model.AsError(ps)
	lines := make([]string, len(ps))
	for i, p := range ps {
		lines[i] = p.Cause.Error()
	}
	e.File = ""
	e.Message = strings.Join(lines, "\n")
	return e
}

// declaredJSON is empty if c has a time that JSON cannot express, which Parse refuses as well.
func declaredJSON(c *model.Cluster) []byte {
	text, _ := json.Marshal(declared{c.Name, c.Namespace, c.Team, c.Labels, c.Annotations, c.Spec})
	return text
}

func treeOf(c *model.Cluster) (tree any) {
	decoder := json.NewDecoder(strings.NewReader(string(declaredJSON(c))))
	decoder.UseNumber()
	_ = decoder.Decode(&tree) // see declaredJSON
	return tree
}

// firstLost returns the path of the first value in the JSON tree from that differs in to, or "". It ignores empty
// values, for which to may have defaults, but not their keys: the key alone declares a role or a service.
func firstLost(from, to any, path string) string {
	switch from := from.(type) {
	case map[string]any:
		other, _ := to.(map[string]any)
		for _, key := range slices.Sorted(maps.Keys(from)) {
			at := strings.TrimPrefix(path+"."+truncate(key), ".")
			if _, kept := other[key]; !kept {
				return at
			}
			if lost := firstLost(from[key], other[key], at); lost != "" {
				return lost
			}
		}
		return ""
	case []any:
		if len(from) == 0 {
			return ""
		}
	}

	if from == nil || from == "" || reflect.DeepEqual(from, to) {
		return ""
	}
	return path
}
