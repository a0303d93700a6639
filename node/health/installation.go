package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/node/ha"
)

// Installation is the input of [InstallationStatus].
type Installation struct {
	Features []Rules
	// Found is what the features have reported. Its Health, and the severities and runbooks of its problems, are ignored.
	Found api.InstallationStatus

	Hosts        []Host
	NoHeartbeats bool
	// Leaderless is for how long this daemon has had no contact with a Raft leader.
	Leaderless time.Duration
	Partial    string // see api.ClusterStatus.Partial
}

// Host is what is known about one host.
type Host struct {
	model.Host
	Status ha.HostStatus
	Idle   bool // it has no instances, whose clusters would report its faults
	// RaftSilence is for how long a server has not answered the Raft leader.
	RaftSilence time.Duration
	// RebootsOnTime is true during a planned reboot that is not overdue, and for a moment afterwards.
	RebootsOnTime bool
}

func (h *Host) isSilent() bool { return h.Status.Absence() > api.HeartbeatTimeout }

// canVote reports whether a server would take part in a decision of the Raft group now.
func (h *Host) canVote() bool {
	return !h.isSilent() && h.RaftSilence <= api.HeartbeatTimeout && !h.Status.LinkIsFaulty()
}

// InstallationStatus returns the health of the Raft group, the hosts and whatever else belongs to no cluster. It is a
// pure function of v.
func InstallationStatus(v Installation) api.InstallationStatus {
	status := v.Found
	status.Partial = v.Partial
	status.Problems = append([]api.Problem{}, slices.Concat(v.checkRaft(), v.checkHosts(), v.Found.Problems)...)

	status.Notes = slices.Concat(v.overloadNotes(), status.Notes)

	catalog := AllProblems(v.Features)
	for n := range status.Problems {
		p := &status.Problems[n]
		p.Runbook = catalog.Runbook(p.Code)
		p.Severity = severityOf(p, false)
		v.excuseReboot(p)
	}
	slices.SortStableFunc(status.Problems, func(a, b api.Problem) int { return cmp.Compare(order(a), order(b)) })

	status.Health = api.LevelHealthy
	if len(status.Problems) > 0 && status.Problems[0].Level.Worse(status.Health) {
		status.Health = status.Problems[0].Level
	}
	return status
}

// AffectsFailover reports whether a problem of the installation keeps all clusters from failing over, now or after the
// loss of another host.
func AffectsFailover(p api.Problem) bool {
	return p.Code == codeQuorumLost || p.Code == codeServerUnreachable || p.Code == codeServerMissing
}

func (v *Installation) checkRaft() (found []api.Problem) {
	var servers int
	var missing []*Host
	var names []string
	for n := range v.Hosts {
		host := &v.Hosts[n]
		if !host.Server {
			continue
		}
		servers++
		if !v.NoHeartbeats && !host.canVote() {
			missing = append(missing, host)
			names = append(names, host.Name)
		}
	}

	left := servers - len(missing)
	switch {
	case len(missing) > 0 && 2*left <= servers:
		return []api.Problem{quorumProblem(fmt.Sprintf("%d of %d servers are reachable; the others are %s",
			left, servers, strings.Join(names, ", ")))}
	case v.Leaderless > ha.FenceAfter: // heartbeats need neither the Raft port nor a disk
		return []api.Problem{quorumProblem("this daemon has reached no Raft leader for " + formatAge(v.Leaderless))}
	}

	for _, host := range missing {
		found = append(found, serverProblem(host, left, servers))
	}
	if servers == 2 && slices.ContainsFunc(v.Hosts, couldJoin) {
		found = append(found, api.Problem{
			Code:    codeServerMissing,
			Level:   api.LevelDegraded,
			Message: "the Raft group lacks its third server",
			Reason:  "until a host has joined the other two, the loss of either would stop all failovers",
			Hint:    "pgctl adds one within seconds; if it does not, see pgctl system raft list",
		})
	}
	return found
}

// couldJoin reports whether a host is no server, but may become one.
func couldJoin(h Host) bool {
	return !h.Server && !h.Drained && voters.Policy(h.MayServe) != voters.Never
}

func quorumProblem(reason string) api.Problem {
	return api.Problem{
		Code:      codeQuorumLost,
		Level:     api.LevelDegraded,
		Message:   "failover is impossible without a Raft quorum",
		Reason:    reason,
		Hint:      "see pgctl system raft list, and start the missing servers; if they run, this daemon is cut off",
		RootCause: true,
	}
}

func serverProblem(host *Host, left, servers int) api.Problem {
	p := api.Problem{
		Code:    codeServerUnreachable,
		Level:   api.LevelDegraded,
		Host:    host.Name,
		Message: "Raft server " + host.Name + " is unreachable",
		Reason:  "it has sent no heartbeat for " + formatAge(host.Status.Absence()),
		Hint: "start host " + host.Name + " or its pgctl daemon; if both run, let UDP pass to the gossip port; " +
			"if it is lost, add another host and remove this one",
	}
	switch disk := host.Status.DiskFaults.OfDaemon(); {
	case disk.State != "":
		p.Reason = disk.Describe(host.Name)
		p.Hint = disk.Fix(host.Name)
	case host.Status.LinkIsFaulty():
		p.Reason = host.Status.DescribeLink(host.Name)
		p.Hint = linkHint
	case !host.isSilent():
		p.Reason = "it sends heartbeats, but has not answered the Raft leader for " + formatAge(host.RaftSilence)
		p.Hint = "check the firewall of host " + host.Name + " for the Raft port, and the log of its daemon"
	}

	p.Reason += fmt.Sprintf("; %d of %d servers are left", left, servers)
	if 2*(left-1) <= servers {
		p.Reason += ", so the loss of another would stop all failovers"
	}
	return p
}

func (v *Installation) checkHosts() (found []api.Problem) {
	for n := range v.Hosts {
		host := &v.Hosts[n]
		found = append(found, checkClaims(&host.Host)...)
		if host.Duplicate != "" && host.Idle {
			found = append(found, DuplicateProblem(&host.Host))
		}
		for _, fault := range host.Status.DiskFaults {
			if fault.Raft || (fault.Instance == "" && host.Idle) {
				found = append(found, DiskProblem(host.Name, fault))
			}
		}

		if !host.Server && !v.NoHeartbeats && host.isSilent() {
			found = append(found, api.Problem{
				Code:    codeHostUnreachable,
				Level:   api.LevelWarning, // the clusters that it degrades say so
				Host:    host.Name,
				Message: "host " + host.Name + " is unreachable",
				Reason:  "it has sent no heartbeat for " + formatAge(host.Status.Absence()),
				Hint:    "start it or its pgctl daemon; if it is lost, run pgctl host remove " + host.Name,
			})
		}
	}
	return found
}

// overloadNotes names each overloaded host. That is no problem by itself: the clusters that suffer say so.
func (v *Installation) overloadNotes() (notes []string) {
	for n := range v.Hosts {
		if host := &v.Hosts[n]; host.Status.Overloaded {
			notes = append(notes, "host "+host.Name+" is overloaded: its processes wait for a CPU, "+
				"so pgctl waits longer for answers and postpones routine work; see pgctl explain guides/overload")
		}
	}
	return notes
}

func formatAge(d time.Duration) string { return d.Truncate(time.Second).String() }
