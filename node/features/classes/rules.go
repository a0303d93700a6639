package classes

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/defaults"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// checkRules refuses a change that adds a violation. A lost cluster may come back with those that it had.
func checkRules(p *feature.Plan) (warnings []string, _ error) {
	if p.State.AwaitsRecovery(p.Wanted) {
		return nil, nil
	}

	var existing []api.Violation
	if c := p.Current; c != nil && c.Spec.Class == p.Wanted.Spec.Class && c.Team == p.Wanted.Team {
		existing = violations(p.State, c.Declared(), p.Wanted.Status.Inherited)
	}
	for _, v := range violations(p.State, p.Wanted, p.Wanted.Status.Inherited) {
		if !slices.Contains(existing, v) {
			return nil, model.Errorf(model.CodeRefused, "%s", v.Rule).At(v.Path).
				WithHint("an admin can change that; see pgctl class list")
		}
	}
	return nil, nil
}

// violations returns those of c against the limits of its team, and the rules in class, which may be nil.
func violations(state *fsm.State, c *model.Cluster, class *model.Inheritance) (all []api.Violation) {
	if allowed := state.TeamLimits(c.Team).Classes; len(allowed) > 0 && !slices.Contains(allowed, c.Spec.Class) {
		all = append(all, api.Violation{
			Cluster: c.Name, Path: model.ClassField, Value: cmp.Or(c.Spec.Class, model.NoClass),
			Rule: "team " + c.Team + " may use only the classes " + strings.Join(allowed, ", ") +
				", not " + cmp.Or(c.Spec.Class, model.NoClass),
		})
	}
	if class == nil || len(class.From.Fixed) == 0 {
		return all
	}

	add := func(path, value, rule string) {
		all = append(all, api.Violation{Cluster: c.Name, Path: path, Value: value, Rule: rule + " by class " + c.Spec.Class})
	}
	for _, d := range deviations(state, c, class.From) {
		if isFixed(class.From, d.Path) {
			add(d.Path, d.New, "is fixed")
		}
	}
	for _, s := range manifest.SessionSettings(&c.Spec) {
		if isFixed(class.From, model.ParametersField+"."+s.Name) {
			add(s.Path, s.Value, "is fixed")
		}
	}
	if slices.Contains(class.From.Fixed, model.FixedSuperusers) {
		for _, role := range superusers(&c.Spec) {
			add("spec.users."+role, "superuser", "has a superuser's powers, which are ruled out")
		}
	}
	return all
}

// superusers returns the declared roles that are one, or can become one, sorted.
func superusers(spec *model.ClusterSpec) (names []string) {
	isPowerful := func(group string) bool {
		return slices.Contains([]string{
			config.DefaultSuperuser, "pg_execute_server_program", "pg_read_server_files", "pg_write_server_files",
		}, group)
	}
	for role, flags := range spec.Roles() {
		if slices.Contains(flags, "SUPERUSER") || slices.ContainsFunc(spec.RoleOptions[role].MemberOf, isPowerful) {
			names = append(names, role)
		}
	}
	slices.Sort(names)
	return names
}

func isFixed(class model.ClassSpec, path string) bool {
	if path == model.AddedHBAField { // or a line there could undo the fixed ones
		path = "spec.patroni.pg_hba"
	}
	isOwnRecord := path == "metadata.annotations."+defaults.Annotation
	return !isOwnRecord && slices.ContainsFunc(class.Fixed, func(fixed string) bool {
		return manifest.IsAtOrBelow(path, fixed)
	})
}

// deviations returns where c has neither the value of the class, nor the default of the installation or of pgctl.
func deviations(state *fsm.State, c *model.Cluster, class model.ClassSpec) []manifest.Change {
	actual := &model.Cluster{Annotations: c.Annotations, Spec: c.Spec}
	actual.Spec.Parameters = c.ExplicitParameters()

	plain := &model.Cluster{}
	plain.Inherit(class)

	offered := &model.Cluster{Spec: defaults.Offered(state.SettingValue)}
	offered.Spec.Backup.Repository = backups.DefaultRepository(state)
	if r := class.Resources; r.ReservedMemory() > 0 {
		offered.Spec.Resources.MemoryRequest = 0
	}
	offered.Inherit(class)

	fromOffered := manifest.Diff(offered, actual, nil)
	return slices.DeleteFunc(manifest.Diff(plain, actual, nil), func(d manifest.Change) bool {
		return !slices.ContainsFunc(fromOffered, func(other manifest.Change) bool { return other.Path == d.Path })
	})
}
