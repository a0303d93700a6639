package fsm

import (
	"cmp"
	"iter"
	"strings"

	"github.com/pgctl/pgctl/model"
)

var classesTable = newTable("classes", func(c *model.Class) string { return c.Name })

// Class looks up a class.
func (s *State) Class(name string) (model.Class, bool) {
	return value[model.Class](s.txn, classesTable, name)
}

// Classes returns all classes, ordered by name.
func (s *State) Classes() iter.Seq[model.Class] {
	return values(rows[model.Class](s.txn, classesTable, "id_prefix", ""))
}

// PutClass creates or replaces a class, provided that the stored one has its revision. It changes no cluster.
type PutClass struct {
	Class model.Class `json:"class"`
}

func (PutClass) minLevel() int { return 2 }

func (c PutClass) check() error { return checkName("name", c.Class.Name, maxHostName) }

func (c PutClass) apply(t *tx) error {
	next := c.Class
	old := cmp.Or(find[model.Class](t, classesTable, next.Name), &model.Class{})
	if err := expectRevision("class "+next.Name, &next.Revision, old.Revision); err != nil {
		return err
	}

	next.Revision = t.index
	t.put(classesTable, &next)
	t.touch(ClassesTopic)
	return nil
}

// DeleteClass deletes a class that no cluster has, not even a deleted one.
type DeleteClass struct {
	Name string `json:"name"`
}

func (DeleteClass) minLevel() int { return 2 }

func (c DeleteClass) check() error { return checkName("name", c.Name, maxHostName) }

func (c DeleteClass) apply(t *tx) error {
	old := find[model.Class](t, classesTable, c.Name)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "class %s does not exist", c.Name)
	}

	var members []string
	for cluster := range rows[model.Cluster](t.txn, clustersTable, "id_prefix", "") {
		if cluster.Spec.Class == c.Name {
			members = append(members, cluster.Name)
		}
	}
	if len(members) > 0 {
		return model.Errorf(model.CodeRefused, "class %s is in use by %.500s", c.Name, strings.Join(members, ", ")).
			WithHint("give them another class, or %s; a deleted cluster counts until it is purged", model.NoClass)
	}

	t.drop(classesTable, old)
	t.touch(ClassesTopic)
	return nil
}

// checkClass refuses to give a cluster a class that has been deleted since the plan was made.
func checkClass(t *tx, old, next *model.Cluster) error {
	name := next.Spec.Class
	if name != "" && name != old.Spec.Class && find[model.Class](t, classesTable, name) == nil {
		return model.Invalid(model.ClassField, "there is no class %s", name)
	}
	return nil
}
