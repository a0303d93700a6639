package hba

import (
	"net"
	"net/netip"
	"slices"
	"strings"
)

// An Attempt is what pg_hba.conf looks at when a client connects to a database.
type Attempt struct {
	Role, Database string

	Address netip.Addr // the zero value stands for the Unix socket
	TLS     bool
}

// An Answer is a value of three-valued logic, in which min is "and" and max is "or".
type Answer int

// Values of Answer.
const (
	No Answer = iota
	Maybe
	Yes
)

func answer(yes bool) Answer {
	if yes {
		return Yes
	}
	return No
}

// Rules are the lines of a file, of which the first that matches decides.
type Rules []Rule

// ParseValid returns the rules of those lines that [Parse] accepts.
func ParseValid(lines []string) (rules Rules) {
	for _, line := range lines {
		if rule, err := Parse(line); err == nil {
			rules = append(rules, rule)
		}
	}
	return rules
}

// Admits tells whether the attempt gets as far as authentication. It returns Maybe if that depends on what only the
// server knows: memberships in roles, host names, its networks, regular expressions or GSSAPI.
func (rules Rules) Admits(a Attempt) Answer {
	admitted := No
	reached := Yes // no earlier line has rejected it
	for _, rule := range rules {
		matches := a.match(rule)
		if rule.Method == "reject" {
			reached = min(reached, Yes-matches)
		} else {
			admitted = max(admitted, min(reached, matches))
		}
	}
	return admitted
}

// AdmitsRemote reports whether some rule can admit a client on another machine to a database. A rule does not count if
// a single earlier one rejects all of its clients.
func (rules Rules) AdmitsRemote() bool {
	for n, rule := range rules {
		if rule.admitsRemote() && !slices.ContainsFunc(rules[:n], rule.isShadowedBy) {
			return true
		}
	}
	return false
}

// isShadowedBy reports whether an earlier rule is sure to reject every TCP client of r that names a database.
func (r Rule) isShadowedBy(earlier Rule) bool {
	coversType := earlier.Type == "host" || earlier.Type == r.Type
	coversNames := earlier.Databases.covers(r.Databases) && earlier.Roles.covers(r.Roles)
	return earlier.Method == "reject" && coversType && coversNames && earlier.coversAddressOf(r)
}

func (f Field) covers(other Field) bool {
	isAll := func(t Token) bool { return t.Is("all") }
	isMissing := func(t Token) bool { return !slices.Contains(f, t) }
	return slices.ContainsFunc(f, isAll) || !slices.ContainsFunc(other, isMissing)
}

func (r Rule) coversAddressOf(other Rule) bool {
	_, mask, isNetwork := r.network()
	otherBase, otherMask, otherIsNetwork := other.network()
	if !isNetwork || !otherIsNetwork {
		return r.Address.Is("all") || r.Address == other.Address
	}

	if (Attempt{Address: otherBase}).matchAddress(r) != Yes {
		return false
	}
	for n := range mask {
		if mask[n]&^otherMask[n] != 0 { // r looks at a bit that other ignores
			return false
		}
	}
	return true
}

func (r Rule) admitsRemote() bool {
	hasDatabase := slices.ContainsFunc(r.Databases, func(t Token) bool { return !t.Is("replication") })
	return hasDatabase && r.Method != "reject" && !r.isForOwnMachine()
}

func (r Rule) isForOwnMachine() bool {
	base, mask, isNetwork := r.network()
	if !isNetwork {
		return r.Type == "local" || r.Address.Is("samehost") || strings.EqualFold(r.Address.Text(), "localhost")
	}

	loopbackBits := 128
	if base.Is4() {
		loopbackBits = 8
	}
	bits, _ := mask.Size()
	return base.IsLoopback() && bits >= loopbackBits
}

// MatchesOverTLS tells whether r decides on the TLS clients of a role and database at r's addresses. It returns Maybe
// like [Rules.Admits].
func (r Rule) MatchesOverTLS(role, database string) Answer {
	a := Attempt{Role: role, Database: database, Address: netip.IPv6Unspecified(), TLS: true}
	return min(a.matchType(r.Type), matchAny(r.Databases, a.matchDatabase), matchAny(r.Roles, a.matchRole))
}

// DependsOnName reports whether r applies to a role by its name, and so not to the role's members.
func (r Rule) DependsOnName(role string) bool {
	isNamed := func(t Token) bool { return t.Text() == role }
	coversMembers := func(t Token) bool { return t.Is("all") || t.Text() == "+"+role }
	if slices.ContainsFunc(r.Roles, coversMembers) {
		return slices.ContainsFunc(r.Databases, func(t Token) bool { return t.Is("sameuser") })
	}
	return slices.ContainsFunc(r.Roles, isNamed)
}

func (a Attempt) match(r Rule) Answer {
	matches := min(a.matchType(r.Type), matchAny(r.Databases, a.matchDatabase), matchAny(r.Roles, a.matchRole))
	if r.Type == "local" {
		return matches
	}
	return min(matches, a.matchAddress(r))
}

func (a Attempt) matchType(kind string) Answer {
	switch {
	case kind == "local" || !a.Address.IsValid():
		return answer(kind == "local" && !a.Address.IsValid())
	case kind == "host":
		return Yes
	case a.TLS:
		return answer(kind == "hostssl" || kind == "hostnogssenc")
	case kind == "hostgssenc" || kind == "hostnogssenc":
		return Maybe
	}
	return answer(kind == "hostnossl")
}

func matchAny(list Field, match func(Token) Answer) Answer {
	matches := No
	for _, token := range list {
		matches = max(matches, match(token))
	}
	return matches
}

func (a Attempt) matchDatabase(t Token) Answer {
	switch {
	case t.Is("replication"):
		return No
	case t.Is("sameuser"):
		return answer(a.Database == a.Role)
	case t.Is("samerole"), t.Is("samegroup"):
		return max(Maybe, answer(a.Database == a.Role))
	}
	return matchName(t, a.Database)
}

func (a Attempt) matchRole(t Token) Answer {
	if group, ok := strings.CutPrefix(string(t), "+"); ok {
		return max(Maybe, answer(Token(group).Text() == a.Role))
	}
	return matchName(t, a.Role)
}

func matchName(t Token, name string) Answer {
	if t.IsRegexp() {
		return Maybe
	}
	return answer(t.Is("all") || t.Text() == name)
}

func (a Attempt) matchAddress(r Rule) Answer {
	base, mask, isNetwork := r.network()
	if !isNetwork {
		return max(Maybe, answer(r.Address.Is("all")))
	}
	network := net.IPNet{IP: base.AsSlice(), Mask: mask}
	return answer(base.Is4() == a.Address.Is4() && network.Contains(a.Address.AsSlice()))
}
