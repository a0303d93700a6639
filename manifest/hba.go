package manifest

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/hba"
)

const hbaPath = "spec.patroni.pg_hba"

// hbaSection covers the user's pg_hba.conf lines.
var hbaSection = section{
	fields: []field{
		use(hbaPath, func(r *reader, p *element) { r.hba(p, &r.cluster.Spec.HBA) },
			listOf(text(""), "Lines that replace the default client rules of pg_hba.conf")),
	},
	check:  (*reader).checkHBAMethods,
	encode: func(e *encoder, c *model.Cluster) { e.setOptional(hbaPath, c.Spec.HBA) },
	diff: func(d *differ, old, new *model.Cluster) {
		d.hba(hbaPath, old.Spec.HBA, new.Spec.HBA)
		d.hba(model.AddedHBAField, old.Spec.AddedHBA, new.Spec.AddedHBA)
	},
}

// internalRole returns the pgctl role that the rule would admit, or "". The rules that pgctl writes first
// reject such logins anyway, so the line is a mistake or an attack.
func internalRole(rule hba.Rule) string {
	for _, u := range rule.Roles {
		if name := strings.TrimPrefix(u.Text(), "+"); isInternalRole(name) && rule.Method != "reject" {
			return name
		}
	}
	return ""
}

// unauthenticated reports whether the rule lets a client log in as any role without credentials. Trust
// believes the client, and ident believes the client's host.
func unauthenticated(rule hba.Rule) bool {
	return (rule.Method == "trust" || rule.Method == "ident") && slices.ContainsFunc(rule.Roles, func(u hba.Token) bool {
		return u.Is("all") || u.IsRegexp()
	})
}

func (r *reader) hba(p *element, lines *[]string) {
	for _, c := range r.list(p) {
		line, ok := r.text(c)
		if !ok {
			continue
		}
		rule, err := hba.Parse(line)
		if err != nil {
			r.problem(c, model.AsError(err))
			continue
		}

		if name := internalRole(rule); name != "" {
			r.problem(c, model.Errorf(model.CodeRefused, "refers to role %s, reserved for pgctl", truncate(name)).
				WithHint("remove the line; pgctl adds the rules it needs"))
			continue
		}
		if unauthenticated(rule) {
			r.warn(c, rule.Method+" lets matching clients log in without a password as any role except pgctl's")
		}
		*lines = append(*lines, line)
	}
}

// checkHBAMethods refuses a method that the version lacks. No rehearsal of an upgrade loads the user's lines.
func (r *reader) checkHBAMethods() {
	const withoutRadius = 19
	for _, line := range r.cluster.Spec.UserHBA() {
		if rule, _ := hba.Parse(line); rule.Method == "radius" && r.cluster.Spec.Version >= withoutRadius {
			r.invalid(r.at(hbaPath), "uses the method radius, which PostgreSQL %d removed", withoutRadius)
			return
		}
	}
}

// hba records the removed and added lines. If only the order changed it records all lines, because the first
// match wins.
func (d *differ) hba(path string, from, to []string) {
	if slices.Equal(from, to) {
		return
	}

	without := func(lines, others []string) []string {
		return slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return slices.Contains(others, l) })
	}
	removed := without(from, to)
	added := without(to, from)
	if len(removed)+len(added) == 0 {
		removed = from
		added = to
	}

	d.changes = append(d.changes, Change{
		Path:   path,
		Old:    strings.Join(redactHBA(removed), "\n"),
		New:    strings.Join(redactHBA(added), "\n"),
		Effect: EffectReload,
	})
}

// redactHBA returns a copy of lines without their secrets.
func redactHBA(lines []string) []string {
	lines = slices.Clone(lines)
	for n, line := range lines {
		lines[n] = hba.Redact(line)
	}
	return lines
}
