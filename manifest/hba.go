package manifest

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// hbaSection covers the user's pg_hba.conf lines.
var hbaSection = section{
	fields: []field{
		use("spec.patroni.pg_hba", (*reader).hba,
			listOf(text(""), "Lines that replace the default client rules of pg_hba.conf")),
	},
	check:  (*reader).checkHBAMethods,
	encode: func(e *encoder, c *model.Cluster) { e.setOptional("spec.patroni.pg_hba", c.Spec.HBA) },
	diff:   diffHBA,
}

// token is one word of a pg_hba.conf line: a quoted word is never a keyword.
type token struct {
	text   string
	quoted bool
}

// hbaFields splits a line as PostgreSQL does. Whitespace separates fields, commas separate list items, double
// quotes escape both, and # starts a comment.
func hbaFields(line string) ([][]token, *model.Error) {
	var fields [][]token
	var word strings.Builder
	var inWord, quoted, inQuotes, afterComma bool

	end := func() {
		if !inWord {
			return
		}
		t := token{text: word.String(), quoted: quoted}
		if afterComma && len(fields) > 0 {
			fields[len(fields)-1] = append(fields[len(fields)-1], t)
		} else {
			fields = append(fields, []token{t})
		}
		word.Reset()
		inWord = false
		quoted = false
		afterComma = false
	}

scan:
	for _, c := range line {
		switch {
		case c == '"':
			inQuotes = !inQuotes
			inWord = true
			quoted = true
		case inQuotes:
			word.WriteRune(c)
		case c == '#':
			break scan
		case c == ' ' || c == '\t':
			end()
		case c == ',':
			end()
			afterComma = true
		default:
			inWord = true
			word.WriteRune(c)
		}
	}

	if inQuotes {
		return nil, model.Errorf(model.CodeInvalid, "has an unterminated quote")
	}
	end()
	return fields, nil
}

var hostPattern = regexp.MustCompile(`^\.?[A-Za-z0-9]([-._A-Za-z0-9]*[A-Za-z0-9])?$`)

// hbaRule holds the parts of a line that are checked for safety. The method is empty for a comment.
type hbaRule struct {
	users  []token
	method string
}

// parseHBA validates one line. PostgreSQL would reject the whole file because of a single invalid line.
func parseHBA(line string) (hbaRule, *model.Error) {
	if strings.HasSuffix(strings.TrimSpace(line), `\`) { // in a comment too
		return hbaRule{}, model.Errorf(model.CodeInvalid,
			"ends with a backslash, which would join it with the next line")
	}

	fields, err := hbaFields(line)
	if err != nil || len(fields) == 0 {
		return hbaRule{}, err
	}
	kind := fields[0][0].text
	if !slices.Contains(config.HBATypes, kind) || len(fields[0]) > 1 {
		return hbaRule{}, unknownWord("connection type", kind, config.HBATypes)
	}

	methodAt := 4
	if kind == "local" {
		methodAt = 3
	} else if len(fields) > 4 {
		if _, err := netip.ParseAddr(fields[3][0].text); err == nil {
			methodAt = 5 // an address without a prefix is followed by a mask
		}
	}
	if len(fields) <= methodAt {
		return hbaRule{}, model.Errorf(model.CodeInvalid, "is incomplete").
			WithHint("TYPE DATABASE USER ADDRESS METHOD, without ADDRESS for local")
	}

	if kind != "local" && !isHBAAddress(fields[3][0].text) {
		return hbaRule{}, model.Errorf(model.CodeInvalid, "%q is not an address", truncate(fields[3][0].text)).
			WithHint("a network such as 10.0.0.0/8, all, samehost, samenet or a host name")
	}
	method := fields[methodAt][0].text
	if !slices.Contains(config.HBAMethods, method) {
		return hbaRule{}, unknownWord("method", method, config.HBAMethods)
	}

	for _, option := range fields[methodAt+1:] {
		if !strings.Contains(option[0].text, "=") {
			return hbaRule{}, model.Errorf(model.CodeInvalid, "has an authentication option that is not NAME=VALUE")
		}
	}
	for _, t := range slices.Concat(fields[1], fields[2]) {
		if strings.HasPrefix(t.text, "@") {
			return hbaRule{}, model.Errorf(model.CodeRefused, "includes names from a file").
				WithHint("list the names inline")
		}
	}
	return hbaRule{users: fields[2], method: method}, nil
}

func isHBAAddress(s string) bool {
	_, errNetwork := netip.ParsePrefix(s)
	_, errAddress := netip.ParseAddr(s)
	return errNetwork == nil || errAddress == nil || hostPattern.MatchString(s) && !strings.Contains(s, "/")
}

func unknownWord(what, word string, known []string) *model.Error {
	e := model.Errorf(model.CodeInvalid, "%q is not a %s", truncate(word), what).
		WithHint("valid values: %s", strings.Join(known, ", "))
	return suggest(e, word, known)
}

// internalRole returns the pgctl role that the rule would admit, or "". The rules that pgctl writes first
// reject such logins anyway, so the line is a mistake or an attack.
func (h hbaRule) internalRole() string {
	for _, u := range h.users {
		if name := strings.TrimPrefix(u.text, "+"); isInternalRole(name) && h.method != "reject" {
			return name
		}
	}
	return ""
}

// unauthenticated reports whether the rule lets a client log in as any role without credentials. Trust
// believes the client, and ident believes the client's host.
func (h hbaRule) unauthenticated() bool {
	return (h.method == "trust" || h.method == "ident") && slices.ContainsFunc(h.users, func(u token) bool {
		return !u.quoted && (u.text == "all" || strings.HasPrefix(u.text, "/"))
	})
}

func (r *reader) hba(p *element) {
	for _, c := range r.list(p) {
		line, ok := r.text(c)
		if !ok {
			continue
		}
		rule, err := parseHBA(line)
		if err != nil {
			r.problem(c, err)
			continue
		}

		if name := rule.internalRole(); name != "" {
			r.problem(c, model.Errorf(model.CodeRefused, "refers to role %s, reserved for pgctl", truncate(name)).
				WithHint("remove the line; pgctl adds the rules it needs"))
			continue
		}
		if rule.unauthenticated() {
			r.warn(c, rule.method+" lets matching clients log in without a password as any role except pgctl's")
		}
		r.cluster.Spec.HBA = append(r.cluster.Spec.HBA, line)
	}
}

// checkHBAMethods refuses a method that the version lacks. No rehearsal of an upgrade loads the user's lines.
func (r *reader) checkHBAMethods() {
	const withoutRadius = 19
	for _, line := range r.cluster.Spec.HBA {
		if rule, _ := parseHBA(line); rule.method == "radius" && r.cluster.Spec.Version >= withoutRadius {
			r.invalid(r.at("spec.patroni.pg_hba"), "uses the method radius, which PostgreSQL %d removed", withoutRadius)
			return
		}
	}
}

// diffHBA records the removed and added lines. If only the order changed it records all lines, because the first
// match wins.
func diffHBA(d *differ, old, new *model.Cluster) {
	from := old.Spec.HBA
	to := new.Spec.HBA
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
		Path:   "spec.patroni.pg_hba",
		Old:    redact.HBA(strings.Join(removed, "\n")),
		New:    redact.HBA(strings.Join(added, "\n")),
		Effect: EffectReload,
	})
}
