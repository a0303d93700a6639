package config

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// The roles of declared publications and subscriptions.
const (
	SubscriberRole = "pgctl_subscriber" // on a publisher: the login of the clusters that subscribe to it
	ApplyRole      = "pgctl_apply"      // on a subscriber: owns the subscriptions, and has no password
)

// hba renders pg_hba.conf. A closed instance admits only the agent and members; an open one adds the user's
// lines. The first match wins, so those lines cannot grant access to pgctl's roles.
func (s Settings) hba() (string, error) {
	agent := AgentRole + "," + RescueRole
	both := agent + "," + ReplicationRole
	lines := []string{
		"# Written by pgctl; changes here are overwritten.",
		"local all,replication " + agent + " peer map=" + identMap,
		"local all,replication " + both + " reject",
	}

	members, err := networks("members", s.Members)
	if err != nil {
		return "", err
	}
	clones, err := networks("cloneHosts", s.CloneHosts)
	if err != nil {
		return "", err
	}
	clones = slices.DeleteFunc(clones, func(clone string) bool { return slices.Contains(members, clone) })
	for _, m := range slices.Concat(members, clones) {
		lines = append(lines, "hostssl replication,postgres "+ReplicationRole+" "+m+" scram-sha-256")
	}
	for _, m := range members {
		if s.FollowerRole != "" { // the method md5 uses SCRAM if the password is stored that way
			lines = append(lines, "hostssl replication,postgres "+hbaQuote(s.FollowerRole)+" "+m+" md5")
		}
	}
	lines = append(lines, "host all,replication "+both+" all reject")

	user, err := s.userLines(members)
	if err != nil {
		return "", err
	}
	subscribers, err := s.subscriberLines()
	if err != nil {
		return "", err
	}
	migration, err := s.migrationLines()
	if err != nil {
		return "", err
	}

	lines = append(lines, migration...)
	if s.Open && !s.fenced() {
		lines = slices.Concat(lines, subscribers, s.Shortage.hbaLines(), user)
	}
	lines = append(lines, "local all,replication all reject", "host all,replication all all reject")
	return strings.Join(lines, "\n") + "\n", nil
}

// subscriberLines admits the subscribers to their databases, and keeps the user's lines from admitting more.
func (s Settings) subscriberLines() (lines []string, err error) {
	for _, database := range slices.Sorted(maps.Keys(s.Subscribers)) {
		hosts, err := networks("subscribers", s.Subscribers[database])
		if err != nil {
			return nil, err
		}
		for _, host := range hosts {
			lines = append(lines, "hostssl "+hbaQuote(database)+" "+SubscriberRole+" "+host+" scram-sha-256")
		}
	}

	const both = SubscriberRole + "," + ApplyRole
	return append(lines, "local all,replication "+both+" reject", "host all,replication "+both+" all reject"), nil
}

// userLines returns the pg_hba.conf lines that admit clients while the instance is open.
func (s Settings) userLines(members []string) ([]string, error) {
	if len(s.HBA) > 0 {
		var lines []string
		for i, line := range s.HBA {
			if problem := checkHBA(line); problem != "" {
				return nil, model.Errorf(model.CodeInvalid, "%s in %q", problem, line).At(fmt.Sprintf("hba[%d]", i))
			}
			if s.LDAPPassword {
				line = withLDAPPassword(line)
			}
			lines = append(lines, withPAMService(line))
		}
		return lines, nil
	}

	sources, err := networks("allowedSources", s.SourceRanges)
	if err != nil {
		return nil, err
	}

	lines := []string{"local all all scram-sha-256"}
	all := slices.Concat([]string{"127.0.0.0/8", "::1/128"}, members, sources)
	slices.Sort(all)
	for _, source := range slices.Compact(all) {
		if s.TokenRole != "" {
			lines = append(lines, "hostssl all +"+hbaQuote(s.TokenRole)+" "+source+" pam "+pamService)
		}
		lines = append(lines, "hostssl all all "+source+" scram-sha-256")
	}
	return lines, nil
}

// pamService selects /etc/pam.d/pgctl. PostgreSQL's default service may belong to a package or to other clusters.
const pamService = "pamservice=pgctl"

// withPAMService adds pamService to a valid line with the method pam, unless it names a service.
func withPAMService(line string) string {
	words, _ := HBAWords(line)
	for _, word := range slices.Backward(words) {
		if word == "pam" {
			return strings.Join(append(words, pamService), " ")
		}
		if !strings.Contains(word, "=") || strings.Contains(word, "pamservice=") {
			break
		}
	}
	return line
}

// networks converts addresses and CIDR blocks to a sorted list of distinct CIDR blocks.
func networks(field string, addresses []string) ([]string, error) {
	var cidrs []string
	for i, text := range addresses {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			var addr netip.Addr
			addr, err = netip.ParseAddr(text)
			if err == nil {
				prefix = netip.PrefixFrom(addr.WithZone(""), addr.BitLen())
			}
		}
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%q is not an IP address or CIDR block", text).
				At(fmt.Sprintf("%s[%d]", field, i))
		}
		cidrs = append(cidrs, prefix.Masked().String())
	}

	slices.Sort(cidrs)
	return slices.Compact(cidrs), nil
}

// The connection types and authentication methods of pg_hba.conf.
var (
	HBATypes   = []string{"local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"}
	HBAMethods = []string{
		"trust", "reject", "scram-sha-256", "md5", "password", "gss", "ident", "peer", "pam", "ldap",
		"radius", "cert", "oauth",
	}
)

// checkHBA describes the problem with a pg_hba.conf line, or returns "". PostgreSQL checks the line again;
// this check rejects mistakes before they reach any host.
func checkHBA(line string) string {
	if strings.ContainsAny(line, "\n\r\x00") || strings.HasSuffix(line, `\`) {
		return "line break"
	}

	words, ok := HBAWords(line)
	switch {
	case !ok:
		return "unterminated quoted string"
	case len(words) == 0:
		return ""
	case !slices.Contains(HBATypes, words[0]):
		return "unknown connection type " + words[0]
	}
	for _, w := range words {
		if strings.HasPrefix(w, "@") || strings.Contains(w, ",@") {
			return "unsupported @file reference"
		}
	}

	rest := words[1:]
	if words[0] == "local" {
		if len(rest) < 3 {
			return "too few fields (local, databases, users, method)"
		}
		rest = rest[2:]
	} else {
		if len(rest) < 4 {
			return "too few fields (type, databases, users, address, method)"
		}
		var problem string
		rest, problem = checkAddress(rest)
		if problem != "" {
			return problem
		}
	}

	if len(rest) == 0 || !slices.Contains(HBAMethods, rest[0]) {
		return "missing or unknown authentication method"
	}
	for _, option := range rest[1:] {
		if !strings.Contains(option, "=") {
			return "option " + option + " without a value"
		}
	}
	return ""
}

// checkAddress checks the address after databases and users, with its mask, and returns what follows.
func checkAddress(words []string) (rest []string, problem string) {
	address := words[2]
	rest = words[3:]
	if strings.Contains(address, "/") {
		if _, err := netip.ParsePrefix(address); err != nil {
			return nil, address + " is not a valid CIDR block"
		}
		return rest, ""
	}

	if _, err := netip.ParseAddr(address); err != nil {
		return rest, "" // all, samehost, samenet, or a host's name
	}
	if _, err := netip.ParseAddr(rest[0]); err != nil {
		return nil, address + " without a mask"
	}
	return rest[1:], ""
}

// HBAWords splits a line as PostgreSQL does: at unquoted white space, up to a comment. Quotes are preserved;
// ok is false if they are unbalanced.
func HBAWords(line string) (words []string, ok bool) {
	word := ""
	quoted := false
	for _, r := range line {
		switch {
		case r == '"':
			quoted = !quoted
			word += `"`
		case quoted:
			word += string(r)
		case r == '#':
			return appendWord(words, word), true
		case r == ' ' || r == '\t':
			if !strings.HasSuffix(word, ",") { // a list continues after ", "
				words = appendWord(words, word)
				word = ""
			}
		default:
			word += string(r)
		}
	}
	return appendWord(words, word), !quoted
}

func appendWord(words []string, word string) []string {
	if word == "" {
		return words
	}
	return append(words, word)
}

func hbaQuote(word string) string { return `"` + strings.ReplaceAll(word, `"`, `""`) + `"` }
