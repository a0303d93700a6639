package config

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/hba"
)

// The roles of declared publications and subscriptions.
const (
	SubscriberRole = "pgctl_subscriber" // on a publisher: the login of the clusters that subscribe to it
	ApplyRole      = "pgctl_apply"      // on a subscriber: owns the subscriptions, and has no password
)

// queryLines admit QueryRole from the daemon, and keep the user's lines from admitting it from elsewhere.
var queryLines = []string{
	"local all " + QueryRole + " peer map=" + identMap,
	"host all " + QueryRole + " all reject",
}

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
			lines = append(lines, "hostssl replication,postgres "+hba.Quote(s.FollowerRole)+" "+m+" md5")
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
		lines = slices.Concat(lines, queryLines, subscribers, s.Shortage.hbaLines(), user)
	}
	lines = append(lines, "local all,replication all reject", "host all,replication all all reject")
	if s.TryRules && !s.Open { // they are parsed, but no connection gets this far
		lines = append(lines, user...)
	}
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
			lines = append(lines, "hostssl "+hba.Quote(database)+" "+SubscriberRole+" "+host+" scram-sha-256")
		}
	}

	const both = SubscriberRole + "," + ApplyRole
	return append(lines, "local all,replication "+both+" reject", "host all,replication "+both+" all reject"), nil
}

// userLines returns the pg_hba.conf lines that admit clients while the instance is open.
func (s Settings) userLines(members []string) ([]string, error) {
	var lines []string
	for i, line := range slices.Concat(s.AddedHBA, s.HBA) {
		rule, err := hba.Parse(line)
		if err != nil {
			return nil, model.Invalid(fmt.Sprintf("hba[%d]", i), "%w", err)
		}
		if option := s.missingOption(rule); option != "" {
			line = rule.String() + " " + option
		}
		lines = append(lines, line)
	}
	if len(s.HBA) > 0 {
		return lines, nil
	}

	sources, err := networks("allowedSources", s.SourceRanges)
	if err != nil {
		return nil, err
	}

	lines = append(lines, "local all all scram-sha-256")
	all := slices.Concat([]string{"127.0.0.0/8", "::1/128"}, members, sources)
	slices.Sort(all)
	for _, source := range slices.Compact(all) {
		if s.TokenRole != "" {
			lines = append(lines, "hostssl all +"+hba.Quote(s.TokenRole)+" "+source+" pam pamservice="+PAMService)
		}
		lines = append(lines, "hostssl all all "+source+" scram-sha-256")
	}
	return lines, nil
}

// PAMService selects /etc/pam.d/pgctl. PostgreSQL's default service may belong to a package or to other clusters.
const PAMService = "pgctl"

// missingOption returns what pgctl adds to a user's rule: PAMService, LDAPFile for the bind password, or nothing.
func (s Settings) missingOption(rule hba.Rule) string {
	has := func(option string) bool {
		_, found := rule.Option(option)
		return found
	}

	switch {
	case rule.Method == "pam" && !has("pamservice"):
		return "pamservice=" + PAMService
	case rule.Method == "ldap" && s.LDAPPassword && has("ldapbinddn") && !has("ldapbindpasswd"):
		return "@" + LDAPFile
	}
	return ""
}

// Admission returns the rules for the clients of an open instance. It fails if Members, SourceRanges or HBA are
// malformed.
func (s Settings) Admission() (hba.Rules, error) {
	members, err := networks("members", s.Members)
	if err != nil {
		return nil, err
	}
	s.LDAPPassword = false // hba.Parse refuses the reference to LDAPFile
	lines, err := s.userLines(members)
	if err != nil {
		return nil, err
	}

	rules := make(hba.Rules, len(lines))
	for n, line := range lines {
		rules[n], err = hba.Parse(line)
		if err != nil {
			return nil, err
		}
	}
	return rules, nil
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
