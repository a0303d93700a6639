package gitsync

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/gitsync/fetch"
	"github.com/pgctl/pgctl/postgres/config"
)

// maxObjects limits the clusters and teams of one source, whose names are stored in its status.
const maxObjects = 2000

// Kinds of objects, as messages name them.
const (
	kindCluster  = "cluster"
	KindTeam     = "PostgresTeam"
	KindSettings = "OperatorConfiguration"
)

// Declaration is what a file declares, as far as that is known without a daemon.
type Declaration struct {
	fetch.File
	Clusters []string
	Teams    []string
	Classes  []model.Class
	Settings bool // it is an OperatorConfiguration, whose keys have not been checked
	Secrets  bool // it has objects of kind Secret, which are never synchronized
	Warnings []string
	Err      error // if set, the lists may be incomplete

	parameters map[int][]map[string]string // of the clusters, by major version
}

// IsEmpty reports whether the file has only Kubernetes objects that do not concern pgctl.
func (d *Declaration) IsEmpty() bool {
	return d.Err == nil && len(d.Clusters)+len(d.Teams)+len(d.Classes) == 0 && !d.Settings && !d.Secrets
}

// Inspect parses files. Each of two files that declare the same object gets an error. It fails only if there are too
// many objects.
func Inspect(files []fetch.File) ([]Declaration, error) {
	all := make([]Declaration, len(files))
	first := map[string]*Declaration{}
	count := 0
	for i, file := range files {
		d := &all[i]
		d.File = file
		d.Err = d.parse()
		objects := d.objects()
		count += len(objects)
		if count > maxObjects {
			return nil, fmt.Errorf("the files declare more than %d objects", maxObjects)
		}

		for _, object := range objects {
			other, taken := first[object]
			if !taken {
				first[object] = d
				continue
			}
			d.Err = cmp.Or(d.Err, duplicate(d, object, other))
			other.Err = cmp.Or(other.Err, duplicate(other, object, d))
		}
	}
	return all, nil
}

func duplicate(d *Declaration, object string, other *Declaration) error {
	return model.Errorf(model.CodeInvalid, "%s: %s is also defined in %s", d.Path, object, other.Path)
}

// objects names what the file declares. All settings count as one object.
func (d *Declaration) objects() (all []string) {
	for _, name := range d.Clusters {
		all = append(all, kindCluster+" "+name)
	}
	for _, name := range d.Teams {
		all = append(all, KindTeam+" "+name)
	}
	for _, class := range d.Classes {
		all = append(all, "class "+class.Name)
	}
	if d.Settings {
		all = append(all, "an "+KindSettings)
	}
	return all
}

func (d *Declaration) parse() error {
	if d.Problem != "" {
		return model.Errorf(model.CodeInvalid, "%s: %s", d.Path, d.Problem)
	}

	kinds := manifest.Kinds(d.Data)
	d.Settings = slices.Contains(kinds, KindSettings)
	d.Secrets = slices.Contains(kinds, "Secret")
	if slices.Contains(kinds, KindTeam) {
		teams, err := manifest.ParseTeams(d.Path, d.Data)
		if err != nil {
			return err
		}
		for _, t := range teams {
			d.Teams = append(d.Teams, t.Name)
		}
	}

	if slices.Contains(kinds, manifest.KindClass) {
		classes, err := manifest.ParseClasses(d.Path, d.Data)
		if err != nil {
			return err
		}
		d.Classes = classes
	}

	if !slices.Contains(kinds, "postgresql") {
		return nil
	}
	documents, err := manifest.Parse(d.Path, d.Data, manifest.Options{CheckParameters: checkManaged})
	d.parameters = map[int][]map[string]string{}
	for _, document := range documents {
		if spec := &document.Cluster.Spec; len(spec.Parameters) > 0 {
			d.parameters[spec.Version] = append(d.parameters[spec.Version], spec.Parameters)
		}
		d.Clusters = append(d.Clusters, document.Cluster.Name)
		for _, w := range document.Warnings {
			if w.Path != "kind" { // objects of other kinds are expected
				d.Warnings = append(d.Warnings, w.String())
			}
		}
	}
	return err
}

// checkManaged is the part of the validation of parameters that needs no PostgreSQL binaries.
func checkManaged(_ int, parameters map[string]string) (problems []model.Error) {
	for _, err := range config.CheckManaged(parameters) {
		if e, ok := errors.AsType[*model.Error](err); ok {
			problems = append(problems, *e.At(strings.TrimPrefix(e.Field, "parameters.")))
		}
	}
	return problems
}
