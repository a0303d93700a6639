package roles

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/redact"
)

// A Preview tells what [Apply] would do to the roles and databases that exist.
type Preview struct {
	Changes []Change `json:"changes,omitempty"`
	// Existing lists the roles of Spec.Users that exist.
	Existing []string `json:"existing,omitempty"`
	// Missing has, by role, a group in Spec.MemberOf that would not exist.
	Missing map[string]string `json:"missing,omitempty"`
	// Cycle lists roles of which each would be a member of the next. The last is the first again.
	Cycle []string `json:"cycle,omitempty"`
}

// A Change has the values of one property of a role or database, or "" for none. Likely secrets are hidden.
type Change struct {
	Subject string `json:"subject"` // such as "role app: search_path"
	From    string `json:"from,omitempty"`
	To      string `json:"to,omitempty"`
}

// ReadPreview compares s with the catalogs, and changes nothing. conn must be a superuser's. It fails if a query does.
func ReadPreview(ctx context.Context, conn *pgx.Conn, s Spec) (Preview, error) {
	c, err := readCatalog(ctx, conn)
	if err != nil {
		return Preview{}, err
	}
	return c.preview(s), nil
}

// PreviewNew is like ReadPreview for a cluster that has no roles yet, apart from the predefined ones.
func PreviewNew(s Spec) Preview { return (&catalog{}).preview(s) }

func (c *catalog) preview(s Spec) (p Preview) {
	for _, name := range sortedKeys(s.Users) {
		if r := c.roles[name]; r != nil {
			p.Existing = append(p.Existing, name)
			p.Changes = append(p.Changes, c.attributeChanges(name, s.Users[name])...)
		}
	}
	for _, name := range sortedKeys(s.Databases) {
		if d, exists := c.databases[name]; exists && d.Owner != s.Databases[name] {
			p.Changes = append(p.Changes, Change{"database " + name + ": owner", d.Owner, s.Databases[name]})
		}
	}

	var pending []assignment
	_, obsolete := c.settle(s)
	for _, e := range obsolete {
		pending = append(pending, assignment{e.fact, e.Before})
	}
	for _, a := range s.assignments() {
		if !a.holdsFor(c.valueOf(a.fact)) {
			pending = append(pending, a)
		}
	}

	for _, a := range pending {
		if _, hasDatabase := c.databases[a.Database]; (hasDatabase || c.roles[a.Role] != nil) && a.Kind != groupFact {
			p.Changes = append(p.Changes, c.describe(a))
		}
	}
	p.Missing = c.missingGroups(s)
	p.Cycle = findCycle(c.groupsAfter(pending))
	return p
}

func (c *catalog) attributeChanges(name string, flags []string) []Change {
	wanted, _ := parseFlags(name, flags) // the manifest's parser has checked them
	var from, to []string
	for _, flag := range sortedKeys(wanted) {
		switch has := c.roles[name].flags[flag]; {
		case has == wanted[flag], flag == "SUPERUSER" && name == c.bootstrap:
		case has:
			from = append(from, flag)
			to = append(to, "NO"+flag)
		default:
			from = append(from, "NO"+flag)
			to = append(to, flag)
		}
	}

	if len(to) == 0 {
		return nil
	}
	return []Change{{"role " + name + ": attributes", strings.Join(from, " "), strings.Join(to, " ")}}
}

func (c *catalog) describe(a assignment) Change {
	change := Change{From: c.valueOf(a.fact), To: a.value}
	switch a.Kind {
	case membershipFact:
		change.Subject = a.subject() + ": group " + a.Name
	case limitFact:
		change.Subject = a.subject() + ": connection limit"
	default:
		change.Subject = a.subject() + ": " + a.Name
		change.From = redact.Parameter(a.Name, change.From)
		change.To = redact.Parameter(a.Name, change.To)
	}
	return change
}

func (c *catalog) missingGroups(s Spec) map[string]string {
	missing := map[string]string{}
	for role, groups := range s.MemberOf {
		for _, group := range groups {
			if _, declared := s.Users[group]; !declared && c.roles[group] == nil && !strings.HasPrefix(group, "pg_") {
				missing[role] = group
			}
		}
	}
	return missing
}

// groupsAfter returns the groups of each role once the assignments are made.
func (c *catalog) groupsAfter(pending []assignment) map[string][]string {
	groups := map[string][]string{}
	for name, r := range c.roles {
		for _, m := range r.memberships {
			groups[name] = append(groups[name], m.Group)
		}
	}

	for _, a := range pending {
		switch {
		case a.Kind != membershipFact:
		case a.value == "":
			groups[a.Role] = slices.DeleteFunc(groups[a.Role], func(group string) bool { return group == a.Name })
		default:
			groups[a.Role] = append(groups[a.Role], a.Name)
		}
	}
	return groups
}

// findCycle is a depth-first search.
func findCycle(groups map[string][]string) []string {
	cleared := map[string]bool{}
	var visit func(path []string, role string) []string
	visit = func(path []string, role string) []string {
		if cleared[role] {
			return nil
		}
		if at := slices.Index(path, role); at >= 0 {
			return append(path[at:], role)
		}

		for _, group := range groups[role] {
			if cycle := visit(append(path, role), group); cycle != nil {
				return cycle
			}
		}
		cleared[role] = true
		return nil
	}

	for _, role := range sortedKeys(groups) {
		if cycle := visit(nil, role); cycle != nil {
			return cycle
		}
	}
	return nil
}
