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
	sitting, heard := v.voters()
	if heard < majority(sitting) {
		return Change{Why: fmt.Sprintf("only %d of %d servers are heard: nothing is changed without a majority", heard, sitting)}
	}
	seats := v.seats()
	for _, m := range v.Members {
		switch wanted := slices.Contains(seats, m.Name) && !m.Gone; {
		case m.Voter:
		case wanted && v.host(m.Name).Silent == 0:
			return Change{Add, m.Name, "", "it joins"}
		case wanted && v.host(m.Name).Silent < v.Timeout:
			return Change{Why: m.Name + " joins, but is silent now"}
		default:
			return Change{Remove, m.Name, m.Incarnation, "it did not join"}
		}
	}
	for _, name := range seats {
		if !v.sits(name) && sitting <= len(seats) {
			return Change{Add, name, "", v.reason(seats)}
		}
	}
	if leaving := v.surplus(seats); leaving != nil {
		if leaving.Leader {
			return Change{Yield, leaving.Name, "", v.fault(*leaving)}
		}
		return Change{Remove, leaving.Name, leaving.Incarnation, v.fault(*leaving)}
	}
	return Change{Why: v.waits()}
}

func majority(n int) int { return n/2 + 1 }

// voters counts who has a vote, and who of them is heard.
func (v View) voters() (all, heard int) {
	for _, m := range v.Members {
		if m.Voter {
			all++
			if !m.Gone && v.host(m.Name).Silent == 0 {
				heard++
			}
		}
	}
	return all, heard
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

// sits says whether a host has a vote that it can use again.
func (v View) sits(name string) bool {
	return slices.ContainsFunc(v.Members, func(m Member) bool { return m.Name == name && m.Voter && !m.Gone })
}

// seats are the hosts that should be servers. Nobody loses a seat to somebody who is not better.
func (v View) seats() []string {
	var fit, held []Host // held: they keep their seats as long as nobody else can take them
	incumbents, proven := 0, v.Timeout
	if sitting, _ := v.voters(); sitting < 3 {
		proven /= 10 // the next loss could be the end: nobody waits for long
	}
	for _, h := range v.order() {
		sits := v.sits(h.Name)
		joins := slices.ContainsFunc(v.Members, func(m Member) bool { return m.Name == h.Name && !m.Voter && !m.Gone })
		unwanted := h.Drained || h.Server == Never
		switch {
		case sits && (unwanted || h.Silent >= v.Timeout):
			held = append(held, h)
		case !unwanted && (sits || joins && h.Silent < v.Timeout || h.Alive >= proven && h.Silent == 0):
			fit = append(fit, h)
			if sits {
				incumbents++
			}
		}
	}
	always := 0
	for _, h := range fit {
		if h.Server == Always {
			always++
		}
	}
	size := v.size(always, len(fit), len(held), incumbents)
	chosen := pick(fit, held, size)
	for ; size > max(3, always|1) && len(centers(fit)) >= 3 && lopsided(chosen); size -= 2 {
		chosen = pick(fit, held, size-2)
	}
	names := make([]string, 0, len(chosen))
	for _, h := range chosen {
		names = append(names, h.Name)
	}
	return names
}

// pick takes those who always are servers, then those of the data centers that have the fewest, and the held ones last.
func pick(fit, held []Host, size int) (chosen []Host) {
	var from []Host
	for _, h := range fit {
		if h.Server == Always && len(chosen) < size {
			chosen = append(chosen, h)
		} else {
			from = append(from, h)
		}
	}
	for len(chosen) < size && len(from)+len(held) > 0 {
		if len(from) == 0 {
			from, held = held[:1:1], held[1:]
		}
		i := next(from, chosen)
		chosen = append(chosen, from[i])
		from = slices.Delete(from, i, i+1)
	}
	return chosen
}

// lopsided says whether the loss of one data center would cost the majority.
func lopsided(servers []Host) bool {
	return slices.ContainsFunc(centers(servers), func(c string) bool { return count(servers, c) > len(servers)/2 })
}

// order puts those first who should stay: the leader, those with a vote, those who join; lost ones last.
func (v View) order() []Host {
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

// size is how many servers there should be: an odd number, but two rather than one where there were more. Three stay
// three, even if one of them is lost and nobody can take its place: it may come back.
func (v View) size(always, fit, held, incumbents int) int {
	size := v.Size
	if size == 0 {
		size = 3
		if len(centers(v.Hosts)) >= 5 {
			size = 5
		}
		size = min(max(size, always|1), most)
	}
	if fit >= size {
		return size
	}
	return max(odd(fit), min(odd(fit+held), 3), min(incumbents, 2))
}

// odd is the largest odd number up to n, or 0.
func odd(n int) int { return max(n-(n+1)%2, 0) }

// surplus is who leaves next: whoever is lost, then others, the leader last.
func (v View) surplus(seats []string) *Member {
	var leaving *Member
	worth := func(m *Member) int {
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
		if (m.Gone || !slices.Contains(seats, m.Name)) && (leaving == nil || worth(m) < worth(leaving)) {
			leaving = m
		}
	}
	if leaving == nil {
		return nil
	}
	sitting, heard := v.voters()
	if worth(leaving) > 1 {
		heard--
	}
	if heard < majority(sitting-1) {
		return nil
	}
	return leaving
}

// fault is why somebody leaves.
func (v View) fault(m Member) string {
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

// reason is why somebody joins: whose place it takes, if anybody's.
func (v View) reason(seats []string) string {
	if leaving := v.surplus(seats); leaving != nil {
		return "it takes the place of " + leaving.Name + ": " + v.fault(*leaving)
	}
	return "more servers bear more losses"
}

// waits says what is not well about the servers, although nothing can be done now.
func (v View) waits() string {
	for _, m := range v.Members {
		h := v.host(m.Name)
		switch {
		case h.Silent >= v.Timeout || h.Drained || h.Server == Never:
			return m.Name + " keeps its vote, although " + v.fault(m) + ": no other host can take its place"
		case h.Silent > 0:
			return fmt.Sprintf("%s has been silent for %v; after %v another host takes its place", m.Name, h.Silent.Round(time.Second), v.Timeout)
		}
	}
	return ""
}
