package manifest

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// personNames also allows the e-mail addresses by which identity providers name people.
var personNames = nameRule{
	regexp.MustCompile(`^[A-Za-z0-9_]([-_.@+A-Za-z0-9]*[A-Za-z0-9_])?$`), 63,
	"letters, digits and underscores, and the characters - . @ + between them",
}

// CheckRoleName returns an error unless name is suitable for a role that is declared outside a cluster's manifest,
// such as a person's.
func CheckRoleName(name string) error {
	switch reason := reservedRole(name); {
	case len(name) > personNames.maxLen || !personNames.pattern.MatchString(name):
		return fmt.Errorf("%q is not a valid role name: use up to %d %s",
			truncate(name), personNames.maxLen, personNames.description)
	case reason != "":
		return fmt.Errorf("%q is reserved: %s", name, reason)
	case name == config.DefaultSuperuser:
		return fmt.Errorf("%q is reserved: it is the default superuser", name)
	}
	return nil
}

// CheckTeamID returns an error unless id is valid as spec.teamId.
func CheckTeamID(id string) error {
	if len(id) > plainNames.maxLen || !plainNames.pattern.MatchString(id) {
		return fmt.Errorf("%q is not a valid team: use up to %d %s", truncate(id), plainNames.maxLen, plainNames.description)
	}
	return nil
}

// ParseTeams returns the objects of kind PostgresTeam in a file, and skips all others. Errors are as for Parse.
func ParseTeams(name string, data []byte) ([]model.PostgresTeam, error) {
	f := &file{name: name, wanted: "PostgresTeam"}
	f.read(data)
	if len(f.problems) > 0 {
		return nil, f.sorted()
	}
	if len(f.teams) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "%s contains no object of kind PostgresTeam", name)
	}
	return f.teams, nil
}

func (f *file) team(top *element) {
	r := &reader{file: f, lines: map[string]int{"": top.line}}
	var team model.PostgresTeam
	lists := func(into *map[string][]string, check func(string) error) func(*element) {
		return func(p *element) { *into = r.teamLists(p, check) }
	}

	r.record(top, map[string]func(*element){
		"apiVersion": r.apiVersion,
		"kind":       func(*element) {},
		"status":     func(*element) {},
		"metadata":   func(p *element) { team.Name = r.objectName(p) },
		"spec": func(p *element) {
			r.record(p, map[string]func(*element){
				"additionalTeams":          lists(&team.AdditionalTeams, CheckTeamID),
				"additionalSuperuserTeams": lists(&team.AdditionalSuperuserTeams, CheckTeamID),
				"additionalMembers":        lists(&team.AdditionalMembers, CheckRoleName),
			})
		},
	})

	sameName := func(other model.PostgresTeam) bool { return other.Name == team.Name }
	if _, given := r.lines["metadata.name"]; !given {
		r.invalid(r.at("metadata.name"), "is missing")
	} else if team.Name != "" && slices.ContainsFunc(f.teams, sameName) {
		r.invalid(r.at("metadata.name"), "PostgresTeam %s is defined twice", team.Name)
	}
	f.teams = append(f.teams, team)
}

// objectName reads the name from the metadata of an object. The other fields matter only to Kubernetes.
func (r *reader) objectName(metadata *element) (found string) {
	for _, c := range r.mapping(metadata) {
		if c.name != "name" {
			continue
		}
		if name, ok := r.text(c); ok && r.matches(c, name, plainNames) {
			found = name
		}
	}
	return found
}

// teamLists reads a mapping from team IDs to lists of names, which it sorts.
func (r *reader) teamLists(p *element, check func(string) error) (lists map[string][]string) {
	for _, c := range r.mapping(p) {
		if !r.matches(c, c.name, plainNames) || isNull(c.node) {
			continue
		}

		var names []string
		for _, item := range r.list(c) {
			name, ok := r.text(item)
			if err := check(name); ok && err != nil {
				r.invalid(item, "%v", err)
			}
			names = append(names, name)
		}
		if len(names) > 0 {
			slices.Sort(names)
			put(&lists, c.name, slices.Compact(names))
		}
	}
	return lists
}

// EncodeTeam returns t as a YAML manifest that ParseTeams reads back unchanged. It fails like Encode.
func EncodeTeam(t model.PostgresTeam) ([]byte, error) {
	e := newEncoder()
	e.set("apiVersion", "acid.zalan.do/v1")
	e.set("kind", "PostgresTeam")
	e.set("metadata.name", t.Name)
	e.setOptional("spec.additionalTeams", t.AdditionalTeams)
	e.setOptional("spec.additionalSuperuserTeams", t.AdditionalSuperuserTeams)
	e.setOptional("spec.additionalMembers", t.AdditionalMembers)
	return e.finish("PostgresTeam " + t.Name)
}
