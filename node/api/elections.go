package api

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// recruiting: nobody leads. Who must be there before somebody may?
func (h *healthChecker) checkRecruiting() {
	l := h.Leadership
	p := Problem{Level: LevelDown, What: "it has no leader", Why: "a new one is being elected"}
	if l.Switchover != nil && !h.unreachable(l.Switchover.To) {
		p.What, p.EndedBy = "a switchover to "+h.name(l.Switchover.To)+" is under way", h.refs(l.Switchover.To)
	}
	if c := l.CatchUp; c != nil && !c.Abandoned {
		p.Why, p.EndedBy = h.name(c.Incarnation)+" may lead, and fetches first what "+h.name(c.From)+" has", h.refsOf([]model.Incarnation{c.Incarnation, c.From})
	}
	if h.Blind {
		h.add(p)
		return
	}
	if reason, waitingFor := h.electionBlocker(h.available("")); reason != "" {
		p.What, p.Why, p.EndedBy = "it has no leader and cannot elect one", reason, waitingFor
		p.Do = h.recoveryHint(waitingFor)
	}
	h.add(p)
}

// promoting: somebody was chosen and must prove that others follow.
func (h *healthChecker) checkPromoting() {
	i, ok := h.instance(h.Leadership.Primary)
	if !ok {
		h.add(Problem{Level: LevelDown, What: "the chosen leader has no instance"})
		return
	}
	rule := h.Leadership.Rule
	p := Problem{
		Level: LevelDown, What: i.Name + " is being promoted", Instance: i.Name, Host: i.Host,
		Why:     "it opens when " + standbysCaughtUp(rule.Acks) + " with it",
		EndedBy: append(h.refs(i.Incarnation), h.refsExcept(i.Incarnation)...),
	}
	if live := h.live[i.Incarnation]; live.Doing != "" {
		p.Why = live.Doing
	}
	if text, failed := h.failure(i); failed {
		p.Why, p.Do = text, "another one is chosen within seconds, if enough are there"
	}
	if history := h.Leadership.History; len(history) > 1 && history[len(history)-2].State == model.TimelineFailed && history[len(history)-2].Primary == i.Incarnation {
		p.What = i.Name + " could not be promoted, and is tried again"
		p.Do = fmt.Sprintf("look at its log on host %s; nobody else is known to have every acknowledged commit: if it cannot be repaired, "+
			"pgctl failover %s --to INSTANCE --allow-data-loss", i.Host, h.Cluster.Name)
	}
	h.add(p)
}

// unknown: the store was restored and may be behind what really happened.
func (h *healthChecker) checkUnknown() {
	p := Problem{
		Level: LevelDown, What: "nobody knows who leads", EndedBy: h.refsExcept(""),
		Why: "the replicated state was restored or recovered, so it may be older than the data",
	}
	for _, incarnation := range h.available("") {
		if live := h.live[incarnation]; live.Role == RolePrimary && live.Open {
			p.Level, p.Instance, p.Host = LevelDegraded, h.name(incarnation), live.Host
			p.What = p.Instance + " serves, but its leadership is not confirmed"
			p.Do = fmt.Sprintf("it is confirmed by itself once its standbys answer, unless it knows of changes that the state does not; "+
				"then pgctl failover %s --to %s", h.Cluster.Name, p.Instance)
		}
	}
	if p.Level == LevelDown {
		p.Do = fmt.Sprintf("compare the positions in pgctl show %s, then pgctl failover %[1]s --to %s",
			h.Cluster.Name, h.mostAdvanced())
	}
	h.add(p)
}

// checkStandby looks at one instance that does not lead.
func (h *healthChecker) checkStandby(i *model.Instance) {
	if h.Blind {
		return
	}
	p := Problem{
		Level: LevelDegraded, Instance: i.Name, Host: i.Host, EndedBy: []Place{{Instance: i.Name, Host: i.Host}},
	}
	live := h.live[i.Incarnation]
	text, failed := h.failure(i)
	switch {
	case failed:
		p.What, p.Why = i.Name+" is no standby at present", text
		p.Do = "see pgctl events " + h.Cluster.Name
		if h.unreachable(i.Incarnation) {
			p.Do = "start host " + i.Host + ", or pgctl on it"
		}
	case live.Full:
		p.What, p.Why, p.Do = "the disk of "+i.Name+" is full", "no commit waits for it, and it cannot lead", "make room on host "+i.Host
	case live.State == StateCreating || live.State == StateStarting:
		p.What, p.Why = i.Name+" is not ready yet", live.Doing
	case h.Leadership.Phase == model.Steady && !live.Streaming && !h.unreachable(h.Leadership.Primary):
		p.What, p.Why = i.Name+" does not follow the leader", live.Doing
	default:
		return
	}
	h.add(p)
}

// failure says what keeps an instance from working, as far as that is known.
func (h *healthChecker) failure(i *model.Instance) (string, bool) {
	live, ok := h.live[i.Incarnation]
	switch {
	case h.Blind:
		return "", false
	case !ok:
		return "nothing was heard of it yet from host " + i.Host, true
	case h.unreachable(i.Incarnation):
		return fmt.Sprintf("host %s was last heard %s ago", i.Host,
			(time.Duration(live.AgeMs) * time.Millisecond).Truncate(time.Second)), true
	case live.Problem != "":
		return live.Problem, true
	case live.State == StateFailed || live.State == StateStopped:
		return "its Postgres is " + string(live.State), true
	}
	return "", false
}

// unreachable says whether nothing was heard of a life for too long.
func (h *healthChecker) unreachable(incarnation model.Incarnation) bool {
	live, ok := h.live[incarnation]
	return !h.Blind && (!ok || time.Duration(live.AgeMs)*time.Millisecond > heartbeatTimeout)
}

// available are the lives that are in contact and have data, except one.
func (h *healthChecker) available(except model.Incarnation) []model.Incarnation {
	var out []model.Incarnation
	for _, i := range h.Instances {
		if i.Incarnation != except && !h.unreachable(i.Incarnation) && h.live[i.Incarnation].State != StateCreating &&
			h.live[i.Incarnation].State != StateFailed {
			out = append(out, i.Incarnation)
		}
	}
	return out
}

// streaming are the standbys of a rule that receive from the leader.
func (h *healthChecker) streaming(rule model.SyncRule) []model.Incarnation {
	var out []model.Incarnation
	for _, incarnation := range rule.Standbys {
		if !h.unreachable(incarnation) && h.live[incarnation].Streaming {
			out = append(out, incarnation)
		}
	}
	return out
}

// electionBlocker says why those heard cannot elect a leader, and who would change that; "" when they can. It is
// the condition "Enough" of the failover protocol: the rule's leader, or so many of its standbys that
// the others can have acknowledged nothing.
func (h *healthChecker) electionBlocker(reachable []model.Incarnation) (string, []Place) {
	rule := h.Leadership.Rule
	if h.Leadership.Joint != nil {
		rule = *h.Leadership.Joint
	}
	registered := func(incarnation model.Incarnation) bool { return h.live[incarnation].Listed == rule.Primary }
	if slices.Contains(reachable, rule.Primary) || h.Leadership.Mode == model.Lease && slices.ContainsFunc(reachable, registered) {
		return "", nil
	}
	primary := "the last leader"
	if name := h.name(rule.Primary); name != "" {
		primary = name
	}
	if h.Leadership.Mode == model.Lease {
		return primary + " may go on alone: it never told those who are heard that it would ask them first", h.refs(rule.Primary)
	}
	if rule.Acks == 0 {
		return "only " + primary + " has every acknowledged commit", h.refs(rule.Primary)
	}
	var present []model.Incarnation
	for _, incarnation := range rule.Standbys {
		if slices.Contains(reachable, incarnation) {
			present = append(present, incarnation)
		}
	}
	need := len(rule.Standbys) + len(rule.Lost) - rule.Acks + 1 - len(present)
	if need <= 0 {
		return "", nil
	}
	absent := without(rule.Standbys, present)
	if need > len(absent) {
		return "too many instances that may hold acknowledged commits are lost; only " + primary + " has them all",
			h.refs(rule.Primary)
	}
	return fmt.Sprintf("acknowledged commits may be on instances that are not heard: needed are %s, or %d more of %s",
		primary, need, h.names(absent)), append(h.refs(rule.Primary), h.refsOf(absent)...)
}

// failoverAdvice says who would end the loss of a steady leader, and what to do.
func (h *healthChecker) failoverAdvice(primary *model.Instance) ([]Place, string) {
	if reason, waitingFor := h.electionBlocker(h.available(primary.Incarnation)); reason != "" {
		return append(h.refs(primary.Incarnation), without(waitingFor, h.refs(primary.Incarnation))...), "no other can lead: " + reason +
			"; " + h.recoveryHint(waitingFor)
	}
	if h.Leadership.Paused {
		return h.refs(primary.Incarnation), "automatic failover is paused: pgctl failover " + h.Cluster.Name + " --to " +
			h.mostAdvanced()
	}
	return h.refsExcept(""), "wait: another instance is made the leader"
}

// recoveryHint is advice: start who is missing, or accept a loss.
func (h *healthChecker) recoveryHint(refs []Place) string {
	var hosts []string
	for _, p := range refs {
		if !slices.Contains(hosts, p.Host) {
			hosts = append(hosts, p.Host)
		}
	}
	text := "start " + strings.Join(hosts, " or ")
	if len(hosts) == 0 {
		text = "no host has it any more"
	}
	return fmt.Sprintf("%s; if they are gone for good: pgctl failover %s --to %s --allow-data-loss",
		text, h.Cluster.Name, h.mostAdvanced())
}

// mostAdvanced is the instance in contact with the most data; "INSTANCE" when there is none.
func (h *healthChecker) mostAdvanced() string {
	name, best := "INSTANCE", model.Position{}
	for _, incarnation := range h.available("") {
		live := h.live[incarnation]
		if at := (model.Position{Timeline: live.Timeline, LSN: live.LSN}); at.Compare(best) > 0 {
			name, best = live.Instance, at
		}
	}
	return name
}

// instance finds the assignment of a life.
func (h *healthChecker) instance(incarnation model.Incarnation) (*model.Instance, bool) {
	for _, i := range h.Instances {
		if i.Incarnation == incarnation && incarnation != "" {
			return i, true
		}
	}
	return nil, false
}

// name is that of the instance with a life; "" when no instance has it.
func (h *healthChecker) name(incarnation model.Incarnation) string {
	if i, ok := h.instance(incarnation); ok {
		return i.Name
	}
	return ""
}

// refs says where a life is.
func (h *healthChecker) refs(incarnation model.Incarnation) []Place {
	return h.refsOf([]model.Incarnation{incarnation})
}

func (h *healthChecker) refsOf(incarnations []model.Incarnation) []Place {
	var out []Place
	for _, incarnation := range incarnations {
		if i, ok := h.instance(incarnation); ok {
			out = append(out, Place{Instance: i.Name, Host: i.Host})
		}
	}
	return out
}

// refsExcept are the places of all instances but these.
func (h *healthChecker) refsExcept(incarnation model.Incarnation, more ...model.Incarnation) []Place {
	var incarnations []model.Incarnation
	for _, i := range h.Instances {
		if i.Desired == model.DesiredRunning {
			incarnations = append(incarnations, i.Incarnation)
		}
	}
	return h.refsOf(without(incarnations, append(more, incarnation)))
}

// without is a list less another.
func without[T comparable](list, exclude []T) []T {
	var out []T
	for _, v := range list {
		if !slices.Contains(exclude, v) {
			out = append(out, v)
		}
	}
	return out
}
