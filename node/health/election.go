package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// checkRecruiting reports an election in progress, and the instances it is waiting for.
func (h *Check) checkRecruiting() {
	l := h.Leadership
	if h.checkRevert() || h.checkColdStart() {
		return
	}

	p := api.Problem{
		Code:    codeElectionRunning,
		Level:   api.LevelDown,
		Message: "the cluster has no primary",
		Reason:  "an election is in progress",
	}
	if l.Switchover != nil && !h.Unreachable(l.Switchover.To) {
		p.Code = codeSwitchoverRunning
		p.Message = "a switchover to " + h.name(l.Switchover.To) + " is in progress"
		p.WaitingFor = h.refs(l.Switchover.To)
	}
	if c := l.CatchUp; c != nil && !c.Abandoned {
		p.Reason = h.name(c.Incarnation) + " is fetching WAL from " + h.name(c.From) + " before promotion"
		p.WaitingFor = h.refs(c.Incarnation, c.From)
	}
	if h.NoHeartbeats {
		h.Add(p)
		return
	}

	if reason, waitingFor := h.electionBlocker(h.available("")); reason != "" {
		p.Code = codeElectionBlocked
		p.Message = "the cluster has no primary and cannot elect one"
		p.Reason = reason
		p.WaitingFor = waitingFor
		p.Hint = h.recoveryHint(waitingFor)
		p.RisksData = true
	}
	h.Add(p)
}

// checkPromoting reports the progress of the elected instance, which stays closed until enough standbys
// follow it.
func (h *Check) checkPromoting() {
	i, ok := h.Instance(h.Leadership.Primary)
	if !ok {
		h.Add(api.Problem{
			Code:    codePrimaryUnassigned,
			Level:   api.LevelDown,
			Message: "the elected primary has no instance",
		})
		return
	}

	rule := h.Leadership.Rule
	p := api.Problem{
		Code:       codePromotionRunning,
		Level:      api.LevelDown,
		Message:    i.Name + " is being promoted",
		Instance:   i.Name,
		Host:       i.Host,
		Reason:     "connections are allowed once " + standbysCaughtUp(rule.Acks) + " with it",
		WaitingFor: append(h.refs(i.Incarnation), h.refsExcept(i.Incarnation)...),
	}
	if live := h.live[i.Incarnation]; live.Activity != "" {
		p.Reason = live.Activity
	}
	if text, failed := h.failure(i); failed {
		p.Reason = text
		p.Hint = "another instance is elected within seconds if enough are reachable"
	} else if h.live[i.Incarnation].Role == api.RolePrimary {
		h.explainMissingStandby(&p, i)
	}

	history := h.Leadership.History
	if n := len(history); n > 1 && history[n-2].State == model.TimelineFailed && history[n-2].Primary == i.Incarnation {
		p.Code = codePromotionFailed
		p.Message = i.Name + " could not be promoted; retrying"
		p.Hint = fmt.Sprintf("check the PostgreSQL log on host %s; no other instance is known to have every "+
			"acknowledged commit; if it cannot be repaired, run "+
			"pgctl failover %s --to INSTANCE --allow-data-loss", i.Host, h.Cluster.Name)
		p.RisksData = true
	}
	h.Add(p)
}

// checkUnknown reports a leadership that may be outdated because the store was restored or recovered.
func (h *Check) checkUnknown() {
	if h.checkRevert() {
		return
	}

	p := api.Problem{
		Code:       codePrimaryUnknown,
		Level:      api.LevelDown,
		Message:    "the primary is unknown",
		WaitingFor: h.refsExcept(""),
		Reason:     "the replicated state was restored or recovered, so it may be older than the data",
		RisksData:  true,
	}

	for _, incarnation := range h.available("") {
		if live := h.live[incarnation]; live.Role == api.RolePrimary && live.Open {
			p.Level = api.LevelDegraded
			p.Instance = h.name(incarnation)
			p.Host = live.Host
			p.Code = codePrimaryUnconfirmed
			p.Message = p.Instance + " is running as primary, but its leadership is not confirmed"
			p.Hint = fmt.Sprintf("it is confirmed automatically once its standbys respond, "+
				"unless it has seen changes that the restored state lacks; "+
				"in that case run pgctl failover %s --to %s", h.Cluster.Name, p.Instance)
			p.Command = h.failoverCommand(p.Instance, false)
		}
	}

	if p.Level == api.LevelDown {
		p.Hint = fmt.Sprintf("compare the WAL positions in pgctl show %s, then run pgctl failover %[1]s --to %s",
			h.Cluster.Name, h.mostAdvanced())
		if h.knowsAllPositions() {
			p.Command = h.failoverCommand(h.mostAdvanced(), false)
		}
	}
	h.Add(p)
}

// knowsAllPositions reports whether every instance answers with the end of its WAL.
func (h *Check) knowsAllPositions() bool {
	return !slices.ContainsFunc(h.Instances, func(i *model.Instance) bool {
		return h.Unreachable(i.Incarnation) || h.live[i.Incarnation].LSN == 0
	})
}

func (h *Check) checkStandby(i *model.Instance) {
	if h.NoHeartbeats {
		return
	}

	p := api.Problem{
		Level:      api.LevelDegraded,
		Instance:   i.Name,
		Host:       i.Host,
		WaitingFor: []api.InstanceRef{{Instance: i.Name, Host: i.Host}},
	}

	live, reported := h.live[i.Incarnation]
	text, failed := h.failure(i)
	switch {
	case live.Missing != nil && !i.Reinit:
		h.explainMissingCommits(&p, i)
	case h.isFull(i):
		h.explainFullStandby(&p, i)
	case failed:
		p.Code = codeStandbyFailed
		p.Message = i.Name + " is unavailable"
		p.Reason = text
		p.Hint = "see pgctl events " + h.Cluster.Name
		if h.Unreachable(i.Incarnation) {
			p.Code = codeStandbyUnreachable
			p.Hint = "start host " + i.Host + " or its pgctl daemon"
			p.SilentHost = reported
			p.Reason = strings.TrimSuffix(p.Reason+"; "+h.Outlook[i.Name], "; ")
		}
	case live.Access.Unanswered && live.State != api.StateCreating: // one that is starting answers with an error
		p.Code = codeStandbyFailed
		p.Message = i.Name + " is not responding"
		p.Reason = "new connections get no answer"
		p.Hint = "look for stopped or hung processes of PostgreSQL on host " + i.Host
	case live.State == api.StateCreating || live.State == api.StateStarting:
		p.Code = codeStandbyStarting
		p.Message = i.Name + " is not ready yet"
		p.Reason = live.Activity
		if live.LastError != "" {
			p.Reason = strings.TrimPrefix(p.Reason+"; the last attempt failed: "+live.LastError, "; ")
		}
	case live.Epoch > h.Leadership.Epoch: // it takes part in a switchover or election that this view does not have yet
		return
	case h.Leadership.Phase == model.Steady && !live.Streaming && !h.Unreachable(h.Leadership.Primary):
		p.Code = codeStandbyNotStreaming
		p.Message = i.Name + " is not streaming from the primary"
		p.Reason = cmp.Or(live.UpstreamError, live.Activity)
	default:
		return
	}

	h.explainFullTablespace(&p, i)
	h.Add(p)
}

// checkReplay reports a standby whose readers see stale data.
func (h *Check) checkReplay(i *model.Instance) {
	live := h.live[i.Incarnation]
	if !live.Lagging || (!live.Streaming && !live.ReplayPaused) || h.Unreachable(i.Incarnation) {
		return
	}

	p := api.Problem{
		Code:     codeStandbyLagging,
		Level:    api.LevelDegraded,
		Instance: i.Name,
		Host:     i.Host,
		Concern:  api.ConcernOther,
		Message:  i.Name + " is lagging",
		Reason:   live.Activity + ", so it is not among the replica endpoints",
		Hint:     "look for a long query on it that conflicts with recovery, or for a slow disk on host " + i.Host,
	}
	if live.ReplayPaused {
		p.Code = codeStandbyReplayPaused
		p.Message = "WAL replay is paused on " + i.Name
		p.Reason = "it is not among the replica endpoints"
		p.Hint = "run SELECT pg_wal_replay_resume() on " + i.Name
		p.NeedsOperator = true
	}
	if live.LagBytes != nil && *live.LagBytes > 0 {
		p.Reason += "; " + model.FormatBytes(*live.LagBytes) + " are not replayed"
	}
	h.Add(p)
}

// failure returns the reason why i is not working, if one is known.
func (h *Check) failure(i *model.Instance) (string, bool) {
	live, ok := h.live[i.Incarnation]
	switch {
	case h.NoHeartbeats:
		return "", false
	case !ok:
		return "no status received yet from host " + i.Host, true
	case h.Unreachable(i.Incarnation):
		return fmt.Sprintf("host %s has sent no heartbeat for %s", i.Host,
			(time.Duration(live.AgeMs) * time.Millisecond).Truncate(time.Second)), true
	case live.Problem != "":
		return live.Problem, true
	case live.State == api.StateFailed || live.State == api.StateStopped:
		return cmp.Or(live.LastError, live.Activity, "PostgreSQL state: "+string(live.State)), true
	}
	return "", false
}

// Unreachable reports whether the incarnation's heartbeat is missing or overdue. It is false if the daemon
// has no heartbeat data at all.
func (h *Check) Unreachable(incarnation model.Incarnation) bool {
	live, ok := h.live[incarnation]
	return !h.NoHeartbeats && (!ok || time.Duration(live.AgeMs)*time.Millisecond > api.HeartbeatTimeout)
}

// available returns the incarnations other than except that are reachable and have usable data.
func (h *Check) available(except model.Incarnation) []model.Incarnation {
	var out []model.Incarnation
	for _, i := range h.Instances {
		state := h.live[i.Incarnation].State
		hasData := state != api.StateCreating && state != api.StateFailed
		if i.Incarnation != except && !h.Unreachable(i.Incarnation) && hasData {
			out = append(out, i.Incarnation)
		}
	}
	return out
}

// streaming returns the reachable standbys of rule that are streaming WAL.
func (h *Check) streaming(rule model.SyncRule) []model.Incarnation {
	return slices.DeleteFunc(slices.Clone(rule.Standbys), func(incarnation model.Incarnation) bool {
		return h.Unreachable(incarnation) || !h.live[incarnation].Streaming
	})
}

// electionBlocker returns why the reachable incarnations cannot elect a primary and which instances are
// needed, or "" if they can. See ha.HasQuorum.
func (h *Check) electionBlocker(reachable []model.Incarnation) (string, []api.InstanceRef) {
	rule := ha.ElectionRule(h.Leadership)
	registered := func(id model.Incarnation) bool { return h.live[id].FailsafePrimary == rule.Primary }
	promises := ha.IncarnationSet{}
	for _, incarnation := range reachable {
		promises[incarnation] = true
	}
	if ha.HasQuorum(rule, promises) || (h.Leadership.Mode == model.Lease && slices.ContainsFunc(reachable, registered)) {
		return "", nil
	}

	primary := "the last primary"
	if name := h.name(rule.Primary); name != "" {
		primary = name
	}
	if h.Leadership.Mode == model.Lease {
		return primary + " may still accept writes: its failsafe check includes no reachable standby",
			h.refs(rule.Primary)
	}
	if rule.Acks == 0 {
		return "only " + primary + " has every acknowledged commit", h.refs(rule.Primary)
	}

	absent := without(rule.Standbys, reachable)
	need := len(absent) + len(rule.Lost) - rule.Acks + 1
	if need > len(absent) {
		return "too many instances that may hold acknowledged commits are lost; only " + primary + " has them all",
			h.refs(rule.Primary)
	}
	return fmt.Sprintf("acknowledged commits may be on unreachable instances: the election needs %s, or %d more of %s",
		primary, need, h.names(absent)), append(h.refs(rule.Primary), h.refs(absent...)...)
}

// adviseFailover completes p with the instances that can resolve a failure of the primary, and a hint.
func (h *Check) adviseFailover(p *api.Problem, primary *model.Instance) {
	p.WaitingFor = h.refs(primary.Incarnation)
	switch reason, needed := h.electionBlocker(h.available(primary.Incarnation)); {
	case reason != "":
		p.WaitingFor = append(p.WaitingFor, without(needed, p.WaitingFor)...)
		p.Hint = "no standby can be promoted: " + reason + "; " + h.recoveryHint(needed)
		p.RisksData = true
	case h.Leadership.Paused:
		p.Hint = "automatic failover is paused: pgctl failover " + h.Cluster.Name + " --to " + h.mostAdvanced()
	default:
		p.WaitingFor = h.refsExcept("")
		p.Hint = "wait for automatic failover"
	}
}

// recoveryHint suggests starting the hosts of refs, or else accepting data loss.
func (h *Check) recoveryHint(refs []api.InstanceRef) string {
	var hosts []string
	for _, p := range refs {
		if !slices.Contains(hosts, p.Host) {
			hosts = append(hosts, p.Host)
		}
	}

	text := "start " + strings.Join(hosts, " or ")
	if len(hosts) == 0 {
		text = "the required instances no longer exist"
	}
	wayBack := h.wayBack(hosts)
	if len(h.Instances) == 1 && h.Cluster.HasBackups() {
		return fmt.Sprintf("%s; if it is permanently lost: pgctl restore %s --to-time TIME --old-primary-is-dead%s",
			text, h.Cluster.Name, wayBack)
	}
	return fmt.Sprintf("%s; if they are permanently lost: pgctl failover %s --to %s --allow-data-loss%s",
		text, h.Cluster.Name, h.mostAdvanced(), wayBack)
}

// wayBack offers the data that the last restore or its undoing has set aside, unless its primary is on a lost host too.
func (h *Check) wayBack(lost []string) string {
	c := h.Cluster
	if len(c.Status.Replaced) == 0 {
		return ""
	}

	g := c.Status.Replaced[len(c.Status.Replaced)-1]
	primary := g.Leadership.PrimaryAmong(g.Instances)
	isUsable := primary.Host != "" && c.VersionOf(g) == c.Spec.Version && !c.WasDiscarded(primary.Incarnation)
	if !isUsable || slices.Contains(lost, primary.Host) {
		return ""
	}
	return fmt.Sprintf("; to return to the data that was serving on %s until %s, without any later commit: "+
		"pgctl restore %s --revert --again --old-primary-is-dead", primary.Host, g.Until.Format(time.RFC3339), c.Name)
}

// mostAdvanced returns the name of the available instance with the highest WAL position, or the placeholder
// "INSTANCE".
func (h *Check) mostAdvanced() string {
	name := "INSTANCE"
	best := model.Position{}
	for _, incarnation := range h.available("") {
		live := h.live[incarnation]
		if at := (model.Position{Timeline: live.Timeline, LSN: live.LSN}); at.Compare(best) > 0 {
			name = live.Instance
			best = at
		}
	}
	return name
}

// Instance returns the instance that has an incarnation, or false if there is none.
func (h *Check) Instance(incarnation model.Incarnation) (*model.Instance, bool) {
	for _, i := range h.Instances {
		if i.Incarnation == incarnation && incarnation != "" {
			return i, true
		}
	}
	return nil, false
}

// name returns the name of the instance with the incarnation, or "".
func (h *Check) name(incarnation model.Incarnation) string {
	if i, ok := h.Instance(incarnation); ok {
		return i.Name
	}
	return ""
}

func (h *Check) refs(incarnations ...model.Incarnation) []api.InstanceRef {
	var out []api.InstanceRef
	for _, incarnation := range incarnations {
		if i, ok := h.Instance(incarnation); ok {
			out = append(out, api.InstanceRef{Instance: i.Name, Host: i.Host})
		}
	}
	return out
}

// refsExcept returns all instances that should be running, except the given ones.
func (h *Check) refsExcept(incarnation model.Incarnation, more ...model.Incarnation) []api.InstanceRef {
	return h.refs(without(h.desiredRunning(), append(more, incarnation))...)
}

// without returns the elements of list that are not in exclude.
func without[T comparable](list, exclude []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return slices.Contains(exclude, v) })
}
