package manifest

import (
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// nameRule is the syntax of one kind of name.
type nameRule struct {
	pattern     *regexp.Regexp
	maxLen      int // bytes
	description string
}

var (
	clusterNames = nameRule{
		regexp.MustCompile(`^[a-z]([-a-z0-9]*[a-z0-9])?$`), 58,
		"lower-case letters, digits and dashes, beginning with a letter and not ending with a dash",
	}
	dnsLabels = nameRule{
		regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`), 63,
		"lower-case letters, digits and dashes, not beginning or ending with a dash",
	}
	plainNames = nameRule{
		regexp.MustCompile(`^[A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?$`), 63,
		"letters, digits, and dashes, dots or underscores between them",
	}
	labelNames = nameRule{
		regexp.MustCompile(`^[A-Za-z0-9]([-_./A-Za-z0-9]*[A-Za-z0-9])?$`), 253,
		"letters, digits, and dashes, dots, slashes or underscores between them",
	}
	// Role and database names are restricted to those that need no quoting in pg_hba.conf, connection strings
	// or a shell. The length limit is PostgreSQL's NAMEDATALEN-1.
	roleNames = nameRule{
		regexp.MustCompile(`^[A-Za-z0-9_]([-_.A-Za-z0-9]*[A-Za-z0-9_])?$`), 63,
		"letters, digits and underscores, and dashes or dots between them",
	}
	databaseNames = nameRule{
		regexp.MustCompile(`^[A-Za-z_]([-_A-Za-z0-9]*[A-Za-z0-9_])?$`), 63,
		"letters, digits and underscores, and dashes between them, not beginning with a digit",
	}
	dirNames = nameRule{ // these need no quoting in a shell or in postgresql.conf
		regexp.MustCompile(`^(/\.?[A-Za-z0-9_][-_.A-Za-z0-9]*)+$`), 512,
		"an absolute path of letters, digits, underscores, dashes and dots, such as /mnt/archive",
	}
	parameterNames = nameRule{
		regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_$]*(\.[A-Za-z_][A-Za-z0-9_$]*)*$`), 126,
		"letters, digits and underscores, with dots in extension parameters",
	}
)

// matches reports whether name satisfies f, and records a problem if not.
func (r *reader) matches(p *element, name string, f nameRule) bool {
	switch {
	case len(name) > f.maxLen:
		r.invalid(p, "%q has %d characters; the maximum is %d", truncate(name), len(name), f.maxLen)
	case !f.pattern.MatchString(name):
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a valid name", truncate(name)).
			WithHint("use %s", f.description))
	default:
		return true
	}
	return false
}

// isInternalRole reports whether name is reserved for pgctl's current or future roles.
func isInternalRole(name string) bool {
	return name == "pgctl" || strings.HasPrefix(name, "pgctl_") || strings.HasPrefix(name, "pgctl.") ||
		strings.HasPrefix(name, "pgctl-")
}

// reservedRole returns the reason that name cannot be used for a role, or "".
func reservedRole(name string) string {
	switch lower := strings.ToLower(name); {
	case isInternalRole(lower):
		return "the prefix pgctl is reserved for pgctl's own roles"
	case strings.HasPrefix(lower, "pg_"):
		return "the prefix pg_ is reserved for PostgreSQL's predefined roles"
	case slices.Contains([]string{"public", "none", "all", "current_user", "current_role", "session_user"}, lower):
		return "it is a keyword in SQL or pg_hba.conf"
	}
	return ""
}

// reservedDatabase returns the reason that name cannot be used for a database, or "".
func reservedDatabase(name string) string {
	switch strings.ToLower(name) {
	case "template0", "template1", "postgres":
		return "it is a built-in PostgreSQL database"
	case "all", "sameuser", "samerole", "samegroup", "replication":
		return "it is a keyword in pg_hba.conf"
	}
	return ""
}

// read stores a string that follows the rule.
func (f nameRule) read(r *reader, p *element, into *string) {
	if s, ok := r.text(p); ok && r.matches(p, s, f) {
		*into = s
	}
}

// readList appends the entries of a list that follow the rule.
func (f nameRule) readList(r *reader, p *element, into *[]string) {
	for _, c := range r.list(p) {
		if s, ok := r.text(c); ok && r.matches(c, s, f) {
			*into = append(*into, s)
		}
	}
}
