// Package voters decides which hosts are servers, that is, voting Raft members that store the replicated
// state. It does no I/O.
package voters

import (
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Policy is the operator's setting for whether a host may be a server.
type Policy string

// Policies. The empty Policy means Auto.
const (
	Auto   Policy = "auto"
	Always Policy = "always"
	Never  Policy = "never"
)

// Policies lists the valid policies.
var Policies = []Policy{Auto, Always, Never}

// PolicyOf returns the policy of a host with the given setting. A witness exists to vote, so Auto means Always for it.
func PolicyOf(setting string, witness bool) Policy {
	if witness && (setting == "" || Policy(setting) == Auto) {
		return Always
	}
	return Policy(setting)
}

// Host is a candidate server. Choose uses only Name, DataCenter and Policy.
type Host struct {
	Name, DataCenter string
	Policy           Policy
	Drained          bool
	Alive            time.Duration // time continuously reachable; 0 if unreachable
	Silent           time.Duration // time without heartbeats; 0 if reachable
}

const maxServers = 7 // every Raft commit waits for a majority

// Choose returns the initial servers of an installation, spread over the data centers. It picks three, or
// five with at least five data centers, or more to include every host with policy Always; with fewer than
// three candidates it picks one. The number is odd, because an even one adds no fault tolerance. Choose fails
// with model.CodeInvalid if the policies cannot be satisfied.
func Choose(hosts []Host) ([]string, error) {
	var always, auto []Host
	for _, h := range hosts {
		switch h.Policy {
		case Always:
			always = append(always, h)
		case Auto, "":
			auto = append(auto, h)
		case Never:
		default:
			return nil, model.Errorf(model.CodeInvalid, "must be auto, always or never, not %q", h.Policy).
				At("server of " + h.Name)
		}
	}

	wanted := min(defaultSize(hosts, len(always)), floorOdd(len(always)+len(auto)))
	switch {
	case wanted < 1:
		return nil, model.Errorf(model.CodeInvalid, "no host may be a server").At("server").
			WithHint("allow three servers, ideally in three data centers")
	case len(always) > wanted:
		return nil, model.Errorf(model.CodeInvalid,
			"%d hosts have `server: always` and no other host may be a server", len(always)).
			At("server").WithHint("the number of servers must be odd; allow one more or one fewer")
	case wanted > maxServers:
		return nil, model.Errorf(model.CodeInvalid, "%d servers exceed the maximum of %d", wanted, maxServers).
			At("server")
	}

	return namesOf(pick(slices.Concat(always, auto), nil, wanted)), nil
}

// defaultSize returns the number of servers that hosts should have, if always of them must be servers.
func defaultSize(hosts []Host, always int) int {
	size := 3
	if len(dataCenters(hosts)) >= 5 {
		size = 5
	}
	return max(size, always|1) // the next odd number
}

func namesOf(hosts []Host) []string {
	names := make([]string, 0, len(hosts))
	for _, h := range hosts {
		names = append(names, h.Name)
	}
	return names
}

// leastRepresented returns the index of the first host in from whose data center has the fewest chosen hosts.
func leastRepresented(from, chosen []Host) int {
	best := 0
	fewest := len(chosen) + 1
	for i, h := range from {
		if n := countIn(chosen, h.DataCenter); n < fewest {
			best = i
			fewest = n
		}
	}
	return best
}

func countIn(hosts []Host, center string) int {
	n := 0
	for _, h := range hosts {
		if h.DataCenter == center {
			n++
		}
	}
	return n
}

func dataCenters(hosts []Host) []string {
	var all []string
	for _, h := range hosts {
		if !slices.Contains(all, h.DataCenter) {
			all = append(all, h.DataCenter)
		}
	}
	return all
}

// Advice returns a warning and its fix if losing one host or data center would lose the Raft quorum, and otherwise
// empty strings. There must be at least one server.
func Advice(servers []Host) (warning, fix string) {
	if len(servers) < 3 {
		return "without " + servers[0].Name + ", failover and configuration changes are unavailable",
			"three servers tolerate the loss of one"
	}

	all := dataCenters(servers)
	if len(all) == 1 {
		return "", "" // assume that a single data center is deliberate
	}
	for _, c := range all {
		if countIn(servers, c) > len(servers)/2 {
			return "when " + c + " is lost, automatic failover stops because most servers are there",
				"add a small host with `witness: true` outside " + strings.Join(all, " and ")
		}
	}
	return "", ""
}
