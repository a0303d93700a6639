package voters

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Member is a server of the group.
type Member struct {
	Name, Incarnation string
	Voter             bool // false: it joins, and has no vote yet
	Leader            bool
	Gone              bool // for good: its folder was lost, or its host was removed
}

// View is what Next decides on.
type View struct {
	Hosts   []Host
	Members []Member
	Timeout time.Duration // with a silent server, and before a host that came back counts; a tenth where there are less than three
	Size    int           // servers that are asked for: 3, 5 or 7; 0: as many as Choose would take
}

// Do is what a change does.
type Do string

// The changes of a group. Nothing is the empty one.
const (
	Nothing Do = ""
	Add     Do = "add"    // have a host join, or go on with that, until it has a vote
	Remove  Do = "remove" // take a member out
	Yield   Do = "yield"  // the leader hands over, because it is to be removed
)

// Change is the next step of a group, and why. With Nothing, Why says what is waited for, or is empty.
type Change struct {
	Do          Do     `json:"do,omitempty"`
	Host        string `json:"host,omitempty"`
	Incarnation string `json:"incarnation,omitempty"` // of who is removed
	Why         string `json:"why,omitempty"`
}

// Next says what to change about the servers: one thing at a time, and nothing without a majority that is heard. A new
// one joins before an old one leaves, so that the group bears as many losses as before at every moment. Those that are
// there stay, unless they are lost, unwanted, or another place would bear the loss of a data center.
func Next(v View) Change {
	voting, reachable := v.countVoters()
	if reachable < majority(voting) {
		return Change{Why: fmt.Sprintf("only %d of %d servers are heard: nothing is changed without a majority", reachable, voting)}
	}
	desired := v.desiredVoters()
	for _, m := range v.Members {
		switch wanted := slices.Contains(desired, m.Name) && !m.Gone; {
		case m.Voter:
		case wanted && v.host(m.Name).Silent == 0:
			return Change{Add, m.Name, "", "it joins"}
		case wanted && v.host(m.Name).Silent < v.Timeout:
			return Change{Why: m.Name + " joins, but is silent now"}
		default:
			return Change{Remove, m.Name, m.Incarnation, "it did not join"}
		}
	}
	for _, name := range desired {
		if !v.isVoter(name) && voting <= len(desired) {
			return Change{Add, name, "", v.additionReason(desired)}
		}
	}
	if leaving := v.nextToRemove(desired); leaving != nil {
		if leaving.Leader {
			return Change{Yield, leaving.Name, "", v.removalReason(*leaving)}
		}
		return Change{Remove, leaving.Name, leaving.Incarnation, v.removalReason(*leaving)}
	}
	return Change{Why: v.waitReason()}
}

func majority(n int) int { return n/2 + 1 }

// countVoters counts who has a vote, and who of them is heard.
func (v View) countVoters() (all, reachable int) {
	for _, m := range v.Members {
		if m.Voter {
			all++
			if !m.Gone && v.host(m.Name).Silent == 0 {
				reachable++
			}
		}
	}
	return all, reachable
}

// host finds one; nobody hears one that is not there.
func (v View) host(name string) Host {
	for _, h := range v.Hosts {
		if h.Name == name {
			return h
		}
	}
	return Host{Name: name, Silent: v.Timeout + 1}
}

// isVoter says whether a host has a vote that it can use again.
func (v View) isVoter(name string) bool {
	return slices.ContainsFunc(v.Members, func(m Member) bool { return m.Name == name && m.Voter && !m.Gone })
}

// desiredVoters are the hosts that should be servers. Nobody loses a seat to somebody who is not better.
func (v View) desiredVoters() []string {
	var eligible, fallback []Host // held: they keep their seats as long as nobody else can take them
	incumbents, minUptime := 0, v.Timeout
	if voting, _ := v.countVoters(); voting < 3 {
		minUptime /= 10 // the next loss could be the end: nobody waits for long
	}
	for _, h := range v.hostsByPreference() {
		isVoter := v.isVoter(h.Name)
		joining := slices.ContainsFunc(v.Members, func(m Member) bool { return m.Name == h.Name && !m.Voter && !m.Gone })
		unwanted := h.Drained || h.Server == Never
		switch {
		case isVoter && (unwanted || h.Silent >= v.Timeout):
			fallback = append(fallback, h)
		case !unwanted && (isVoter || joining && h.Silent < v.Timeout || h.Alive >= minUptime && h.Silent == 0):
			eligible = append(eligible, h)
			if isVoter {
				incumbents++
			}
		}
	}
	always := 0
	for _, h := range eligible {
		if h.Server == Always {
			always++
		}
	}
	size := v.targetSize(always, len(eligible), len(fallback), incumbents)
	chosen := pick(eligible, fallback, size)
	for ; size > max(3, always|1) && len(dataCenters(eligible)) >= 3 && majorityInOneDataCenter(chosen); size -= 2 {
		chosen = pick(eligible, fallback, size-2)
	}
	names := make([]string, 0, len(chosen))
	for _, h := range chosen {
		names = append(names, h.Name)
	}
	return names
}

// pick takes those who always are servers, then those of the data centers that have the fewest, and the held ones last.
func pick(eligible, fallback []Host, size int) (chosen []Host) {
	var from []Host
	for _, h := range eligible {
		if h.Server == Always && len(chosen) < size {
			chosen = append(chosen, h)
		} else {
			from = append(from, h)
		}
	}
	for len(chosen) < size && len(from)+len(fallback) > 0 {
		if len(from) == 0 {
			from, fallback = fallback[:1:1], fallback[1:]
		}
		i := leastRepresented(from, chosen)
		chosen = append(chosen, from[i])
		from = slices.Delete(from, i, i+1)
	}
	return chosen
}

// majorityInOneDataCenter says whether the loss of one data center would cost the majority.
func majorityInOneDataCenter(servers []Host) bool {
	return slices.ContainsFunc(dataCenters(servers), func(c string) bool { return countIn(servers, c) > len(servers)/2 })
}

// hostsByPreference puts those first who should stay: the leader, those with a vote, those who join; lost ones last.
func (v View) hostsByPreference() []Host {
	rank := func(h Host) int {
		for _, m := range v.Members {
			if m.Name == h.Name && !m.Gone {
				switch {
				case h.Silent >= v.Timeout:
					return 4
				case m.Leader:
					return 0
				case m.Voter:
					return 1
				}
				return 2
			}
		}
		return 3
	}
	hosts := slices.Clone(v.Hosts)
	slices.SortFunc(hosts, func(a, b Host) int {
		if by := rank(a) - rank(b); by != 0 {
			return by
		}
		return strings.Compare(a.Name, b.Name)
	})
	return hosts
}

// targetSize is how many servers there should be: an odd number, but two rather than one where there were more. Three stay
// three, even if one of them is lost and nobody can take its place: it may come back.
func (v View) targetSize(always, eligible, fallback, incumbents int) int {
	size := v.Size
	if size == 0 {
		size = 3
		if len(dataCenters(v.Hosts)) >= 5 {
			size = 5
		}
		size = min(max(size, always|1), maxServers)
	}
	if eligible >= size {
		return size
	}
	return max(floorOdd(eligible), min(floorOdd(eligible+fallback), 3), min(incumbents, 2))
}

// floorOdd is the largest odd number up to n, or 0.
func floorOdd(n int) int { return max(n-(n+1)%2, 0) }

// nextToRemove is who leaves next: whoever is lost, then others, the leader last.
func (v View) nextToRemove(desired []string) *Member {
	var leaving *Member
	rank := func(m *Member) int {
		switch {
		case m.Gone:
			return 0
		case v.host(m.Name).Silent > 0:
			return 1
		case m.Leader:
			return 3
		}
		return 2
	}
	for i := range v.Members {
		m := &v.Members[i]
		if (m.Gone || !slices.Contains(desired, m.Name)) && (leaving == nil || rank(m) < rank(leaving)) {
			leaving = m
		}
	}
	if leaving == nil {
		return nil
	}
	voting, reachable := v.countVoters()
	if rank(leaving) > 1 {
		reachable--
	}
	if reachable < majority(voting-1) {
		return nil
	}
	return leaving
}

// removalReason is why somebody leaves.
func (v View) removalReason(m Member) string {
	h := v.host(m.Name)
	switch {
	case m.Gone:
		return "its part of the state is lost, or its host was removed"
	case h.Silent >= v.Timeout:
		return fmt.Sprintf("it has been silent for %v", h.Silent.Round(time.Second))
	case h.Drained:
		return "its host is drained"
	case h.Server == Never:
		return "its host is never to be a server"
	}
	return "another place bears more losses, or fewer servers are enough"
}

// additionReason is why somebody joins: whose place it takes, if anybody's.
func (v View) additionReason(desired []string) string {
	if leaving := v.nextToRemove(desired); leaving != nil {
		return "it takes the place of " + leaving.Name + ": " + v.removalReason(*leaving)
	}
	return "more servers bear more losses"
}

// waitReason says what is not well about the servers, although nothing can be done now.
func (v View) waitReason() string {
	for _, m := range v.Members {
		h := v.host(m.Name)
		switch {
		case h.Silent >= v.Timeout || h.Drained || h.Server == Never:
			return m.Name + " keeps its vote, although " + v.removalReason(m) + ": no other host can take its place"
		case h.Silent > 0:
			return fmt.Sprintf("%s has been silent for %v; after %v another host takes its place", m.Name, h.Silent.Round(time.Second), v.Timeout)
		}
	}
	return ""
}
