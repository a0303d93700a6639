package config

import (
	"net"
	"net/netip"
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

// Admission holds the lines of pg_hba.conf that concern clients, as words.
type Admission [][]string

// Admission returns the rules of an open instance. It fails if Members, SourceRanges or HBA are malformed.
func (s Settings) Admission() (Admission, error) {
	members, err := networks("members", s.Members)
	if err != nil {
		return nil, err
	}
	lines, err := s.userLines(members)

	var rules Admission
	for _, line := range lines {
		if words, _ := HBAWords(line); len(words) > 0 {
			rules = append(rules, words)
		}
	}
	return rules, err
}

// Admits tells whether the attempt gets as far as authentication. It returns Maybe if that depends on what only the
// server knows: memberships in roles, host names, its networks, regular expressions or GSSAPI.
func (rules Admission) Admits(a Attempt) Answer {
	admitted := No
	reached := Yes // no earlier line has rejected it
	for _, words := range rules {
		matches, method := a.matchLine(words)
		if method == "reject" {
			reached = min(reached, Yes-matches)
		} else {
			admitted = max(admitted, min(reached, matches))
		}
	}
	return admitted
}

// matchLine takes a line that has passed checkHBA.
func (a Attempt) matchLine(words []string) (matches Answer, method string) {
	matches = min(a.matchType(words[0]), matchList(words[1], a.matchDatabase), matchList(words[2], a.matchRole))
	if words[0] == "local" {
		return matches, words[3]
	}

	rest, _ := checkAddress(words[1:])
	return min(matches, a.matchAddress(words[3], words[4])), rest[0]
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

// matchList applies match to the items of a list, which keep their quotes.
func matchList(list string, match func(string) Answer) Answer {
	matches := No
	start := 0
	quoted := false
	for at, r := range list + "," {
		if r == '"' {
			quoted = !quoted
		} else if r == ',' && !quoted {
			matches = max(matches, match(list[start:at]))
			start = at + 1
		}
	}
	return matches
}

func (a Attempt) matchDatabase(item string) Answer {
	switch item {
	case "replication":
		return No
	case "sameuser":
		return answer(a.Database == a.Role)
	case "samerole", "samegroup":
		return max(Maybe, answer(a.Database == a.Role))
	}
	return matchName(item, a.Database)
}

func (a Attempt) matchRole(item string) Answer {
	if group, ok := strings.CutPrefix(item, "+"); ok {
		return max(Maybe, answer(hbaUnquote(group) == a.Role))
	}
	return matchName(item, a.Role)
}

func matchName(item, name string) Answer {
	if strings.HasPrefix(hbaUnquote(item), "/") {
		return Maybe
	}
	return answer(item == "all" || hbaUnquote(item) == name)
}

func hbaUnquote(item string) string {
	return strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(item, `"`), `"`), `""`, `"`)
}

// matchAddress uses mask only if address is a plain IP address.
func (a Attempt) matchAddress(address, mask string) Answer {
	if prefix, err := netip.ParsePrefix(address); err == nil {
		return answer(prefix.Contains(a.Address))
	}
	if base, err := netip.ParseAddr(address); err == nil {
		bits, _ := netip.ParseAddr(mask)
		network := net.IPNet{IP: base.AsSlice(), Mask: bits.AsSlice()}
		return answer(network.Contains(a.Address.AsSlice()))
	}
	return max(Maybe, answer(address == "all"))
}
