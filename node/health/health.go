// Package health judges clusters by their stored state and their heartbeats. It does no I/O.
//
// It has the rules about availability, redundancy and the spec. Features add theirs as [Rules].
package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
)

// View is the input of [Status].
type View struct {
	Features []Rules

	Cluster      *model.Cluster
	Leadership   *model.Leadership // nil until the first primary has been chosen
	Instances    []*model.Instance
	Live         []api.LiveStatus
	Drained      []string // names of drained hosts
	Bugs         []string // the model.BugWarnings for the hosts of Instances
	Unplaced     string   // why further instances fit on no host, if known
	NoHeartbeats bool     // the daemon has no heartbeat data; only the replicated state is checked

	Waiting string // the ha.Decision.Waiting of the failover controller, if that runs in this daemon
	Partial string // see api.ClusterStatus

	// Disks has what the hosts of Instances have last reported, by host. It includes the names of other teams.
	Disks map[string][]model.DiskUsage

	// SilentMajority names the Raft servers without heartbeats, if the others are no majority.
	SilentMajority []string

	// Outlook tells, by instance name, what will become of an instance whose host is lost.
	Outlook map[string]string
	// DiskFaults has the stalled and failed disks, by host.
	DiskFaults map[string]model.DiskFaults
	// Hosts has those of Instances, by name. Their Idle and RaftSilence are not set.
	Hosts map[string]Host

	// Duplicated has those hosts of Instances that two machines report as.
	Duplicated []model.Host

	// Followed is the current series of the cluster that spec.standby.cluster names, if that is in the same team.
	Followed *model.Series
	// Base is the cluster to whose online upgrade this one belongs, if it is a follower.
	Base *model.Cluster

	// Settings looks up those of the installation. Without it, the status has no NextRuns.
	Settings func(key string) string

	Operations  []model.Operation // that are active
	Maintenance model.Maintenance
	Now         time.Time // compared with the maintenance windows
}

// Status returns the health of a cluster, with its problems and suggested fixes. It is a pure function of v.
func Status(v View) api.ClusterStatus {
	h := &Check{View: v, catalog: CoreProblems(), live: map[model.Incarnation]api.LiveStatus{}}
	for _, l := range v.Live {
		h.live[l.Incarnation] = l
	}

	status := api.ClusterStatus{Name: v.Cluster.Name, NoHeartbeats: v.NoHeartbeats, Partial: v.Partial}
	if l := v.Leadership; l != nil {
		status.Epoch = l.Epoch
		status.Phase = l.Phase
		status.Primary = h.name(l.Primary)
	}

	status.Maintenance = h.plannedWork()
	status.Operations = v.Operations

	switch {
	case v.Cluster.Deleted != nil:
		left := model.FormatDuration(v.Cluster.Deleted.Keep - v.Cluster.Deleted.Kept.Truncate(time.Hour))
		status.Health = api.LevelStopped
		status.Deleted = true
		status.Summary = "deleted; the data is kept for " + left + " more; pgctl cluster undelete " + v.Cluster.Name +
			" restores it"
		h.checkStopped()
		h.runStage(StageStopped)
	case v.Cluster.Spec.Instances == 0:
		status.Health = api.LevelStopped
		status.Summary = "stopped: numberOfInstances is 0; the data is kept"
		h.checkStopped()
		h.runStage(StageStopped)
	default:
		h.checkAll()
		status.Health = api.LevelHealthy
		status.Summary = h.healthySummary()
	}
	h.runStage(StageAlways)

	h.rank()
	if status.Health != api.LevelStopped {
		status.Activity = h.takeActivity()
		h.checkEvidence()
	}

	status.Collations = h.describeCollations()
	h.conclude(&status)

	status.Notes = h.divergenceNotes()
	for _, rules := range v.Features {
		if rules.Describe != nil {
			rules.Describe(h, &status)
		}
	}
	status.Notes = slices.Concat(status.Notes, h.collationNotes(), h.Bugs)
	return status
}

// conclude lists the problems in status, and derives its health from the worst.
func (h *Check) conclude(status *api.ClusterStatus) {
	if len(h.Problems) > 0 && h.Problems[0].Level != api.LevelWarning {
		status.Health = h.Problems[0].Level
		status.Summary = h.Problems[0].Message
		status.Waiting = h.Waiting
	} else if len(status.Activity) > 0 {
		status.Summary = "planned work: " + status.Activity[0].Message
	}

	for n := range status.Activity {
		status.Activity[n].Severity = model.SeverityInfo
	}
	status.Problems = []api.Problem{}
	for _, p := range h.Problems {
		p.Severity = severityOf(&p, status.Health == api.LevelCreating)
		if p.RisksData && h.Partial != "" {
			p.Hint = "start what is down, and ask a daemon that reaches the Raft leader; it may know better"
			p.Command = ""
			p.RisksData = false
		}
		status.Problems = append(status.Problems, p)
	}
	h.excuseReboot(status.Problems)
	h.excuseMove(status.Problems)
}

func (h *Check) divergenceNotes() (notes []string) {
	for _, i := range h.Instances {
		if d := h.live[i.Incarnation].DivergedWAL; d != nil {
			notes = append(notes, fmt.Sprintf("%s had WAL that the primary lacks: %s on %s; "+
				"to delete it, see pgctl cluster leftover list %s", i.Name, d, i.Host, h.Cluster.Name))
		}
	}
	return notes
}

// checkAll checks availability first, then redundancy and conformance to the spec.
func (h *Check) checkAll() {
	l := h.Leadership
	h.runStage(StageReplacement)
	if h.skipRest {
		return
	}
	if len(h.Instances) == 0 {
		h.Add(api.Problem{
			Code:    codeClusterUnplaced,
			Level:   h.notWritable(h.Unplaced != ""),
			Message: "no instance has been placed on a host yet",
			Reason:  h.Unplaced,
			Hint:    h.placementHint(),
		})
		return
	}
	if l == nil {
		h.Add(api.Problem{
			Code:    codeClusterCreating,
			Level:   h.notWritable(false),
			Message: "the cluster is being created",
			Reason:  "no instance has been chosen to run initdb yet",
		})
		return
	}

	h.runStage(StageStorage)
	h.checkRollback()
	h.runStage(StageCopies)

	switch l.Phase {
	case model.Bootstrapping:
		h.checkBootstrapping()
	case model.Steady:
		h.checkSteady()
	case model.Recruiting:
		h.checkRecruiting()
	case model.Promoting:
		h.checkPromoting()
	case model.Following:
		h.checkFollowing()
	default:
		h.checkUnknown()
	}

	for _, i := range h.Instances {
		if i.Incarnation != l.Primary && i.Desired == model.DesiredRunning && l.Phase != model.Following {
			h.Concerning(api.ConcernRedundancy, func() { h.checkStandby(i) })
		}
		h.checkPort(i)
		h.checkLink(i)
		h.checkPartition(i)
		h.checkReadiness(i)
		h.checkReplay(i)
		h.checkCollations(i)
	}
	h.checkDisks()
	h.checkDuplicates()
	h.runStage(StageInstances)

	if running := len(h.desiredRunning()); running < h.Cluster.Spec.Instances {
		h.Add(api.Problem{
			Code:    codeInstancesUnplaced,
			Level:   api.LevelDegraded,
			Message: fmt.Sprintf("%d of %d instances are placed", running, h.Cluster.Spec.Instances),
			Reason:  h.Unplaced,
			Hint:    h.placementHint(),
			Concern: api.ConcernRedundancy,
		})
	}
	h.checkSpec()
	h.checkRefusal()
	h.checkConnectionQueue()
	h.checkQuorum()
	if l.Paused {
		h.Add(api.Problem{
			Code:    codeFailoverPaused,
			Level:   api.LevelDegraded,
			Message: "automatic failover is paused",
			Concern: api.ConcernOther,
			Reason:  "paused by an operator; a failed primary is not replaced until pgctl cluster resume " + h.Cluster.Name,
		})
	}
}

func (h *Check) placementHint() string {
	if h.Unplaced == "" {
		return "wait, or check pgctl events " + h.Cluster.Name + " for why hosts were rejected"
	}
	return "add a host or change the manifest; pgctl host list shows what is left"
}

// desiredRunning returns the incarnations of the instances that should be running.
func (h *Check) desiredRunning() (all []model.Incarnation) {
	for _, i := range h.Instances {
		if i.Desired == model.DesiredRunning {
			all = append(all, i.Incarnation)
		}
	}
	return all
}

func (h *Check) checkBootstrapping() {
	p := api.Problem{
		Code:       codeClusterCreating,
		Message:    "the cluster is being created",
		WaitingFor: h.refs(h.Leadership.Primary),
	}
	if h.Cluster.Status.Data.Origin != nil {
		p.Message = "the cluster is being restored"
	}

	if i, ok := h.Instance(h.Leadership.Primary); ok {
		p.Instance = i.Name
		p.Host = i.Host
		p.Reason = "the first instance is not ready"
		if live := h.live[i.Incarnation]; live.Activity != "" {
			p.Reason = live.Activity
		}
		if text, failed := h.failure(i); failed {
			p.Reason = text
			p.Hint = "check host " + i.Host + "; another host is chosen if it stays down"
		}
		if live := h.live[i.Incarnation]; live.LastError != "" && !h.Unreachable(i.Incarnation) {
			p.Reason = live.LastError
			p.Hint = "correct the manifest, or fix the cause on host " + i.Host
		}
	}

	p.Level = h.notWritable(p.Hint != "")
	h.Add(p)
}

// notWritable returns the level of a cluster that is being set up. One whose data is being replaced has had clients, so
// it is down.
func (h *Check) notWritable(failed bool) api.Level {
	c := h.Cluster
	restoresItself := c.Status.Data.Origin != nil && c.Status.Data.Origin.Clone.Cluster == c.Name
	if failed || len(c.Status.Replaced) > 0 || c.Status.Upgrade != nil || restoresItself {
		return api.LevelDown
	}
	return api.LevelCreating
}

func (h *Check) checkSteady() {
	l := h.Leadership
	primary, ok := h.Instance(l.Primary)
	if !ok {
		h.Add(api.Problem{
			Code:    codePrimaryUnassigned,
			Level:   api.LevelDown,
			Message: "the primary has no instance",
			Reason:  "incarnation " + string(l.Primary) + " is not assigned to a host",
			Hint:    "pgctl failover " + h.Cluster.Name + " --to INSTANCE",
		})
		return
	}

	if !h.NoHeartbeats {
		h.checkAccess(primary)
		h.checkPrimary(primary)
		h.runStage(StagePrimary)
		h.Concerning(api.ConcernOther, func() { h.checkVacuum(primary) })
		h.runStage(StageConsumers)
	}
	h.Concerning(api.ConcernRedundancy, func() { h.checkRedundancy(primary) })
}

// checkPrimary checks that a steady primary accepts connections and can commit.
func (h *Check) checkPrimary(primary *model.Instance) {
	live := h.live[primary.Incarnation]
	text, failed := h.failure(primary)
	p := api.Problem{
		Level:      api.LevelDown,
		Instance:   primary.Name,
		Host:       primary.Host,
		WaitingFor: h.refs(primary.Incarnation),
	}
	rule := h.Leadership.EffectiveRule()
	streaming := h.streaming(rule)
	onlyDaemonIsDown := failed && h.Unreachable(primary.Incarnation) && len(streaming) > 0 && len(streaming) >= rule.Acks

	switch {
	case onlyDaemonIsDown:
		h.explainUnattended(&p, primary, streaming)
	case h.isFull(primary):
		h.explainFullPrimary(&p, primary)
	case failed:
		p.Code = codePrimaryUnavailable
		p.Message = "primary " + primary.Name + " is unavailable"
		p.Reason = text
		h.adviseFailover(&p, primary)
	case !live.Open && !h.Leadership.Serving:
		h.explainFirstOpening(&p, primary)
	case live.State != api.StateRunning && primary.Restart != live.Restarted:
		p.Code = codePrimaryRestarting
		p.Message = "primary " + primary.Name + " is restarting"
	case !live.Open:
		h.explainClosedPrimary(&p, primary)
	case live.State != api.StateRunning || live.Access.Unanswered:
		h.explainUnresponsive(&p, primary)
	case rule.Acks > len(streaming) || live.CommitWaitMs >= model.BlockedAfter.Milliseconds():
		h.explainBlockedCommits(&p, primary, streaming)
	case live.GuardError != "":
		p.Level = api.LevelDegraded
		p.Code = codePrimaryUnguarded
		p.Message = "no guard is watching primary " + primary.Name
		p.Reason = live.GuardError + "; if the daemon hangs, PostgreSQL is not stopped when its lease expires"
		p.Hint = "restart pgctl-guard on host " + primary.Host
		p.Concern = api.ConcernOther
	default:
		return
	}

	h.Add(p)
}

// explainUnattended completes p for a primary whose daemon is unreachable, although enough standbys stream from it.
func (h *Check) explainUnattended(p *api.Problem, primary *model.Instance, streaming []model.Incarnation) {
	text, _ := h.failure(primary)
	switch {
	case h.allProbedInVain(streaming): // their connections outlast a frozen sender
		p.Code = codePrimaryUnresponsive
		p.Message = "primary " + primary.Name + " is not responding"
		p.Reason = text + ", and PostgreSQL does not answer its standbys"
		p.Hint = "look for stopped or hung processes on host " + primary.Host
	case h.live[primary.Incarnation].DiskLevel == disk.Full:
		h.explainUnattendedRefusal(p, primary)
	default:
		p.Level = api.LevelDegraded
		p.Code = codePrimaryDaemonUnreachable
		p.Message = "the primary's daemon is unreachable, but PostgreSQL is still running"
		p.Reason = text
		p.Hint = "start pgctl on host " + primary.Host
	}
}

func (h *Check) allProbedInVain(standbys []model.Incarnation) bool {
	return !slices.ContainsFunc(standbys, func(i model.Incarnation) bool { return !h.live[i].ProbeUnanswered })
}

// explainUnresponsive completes p for an open primary that fails to answer the agent.
func (h *Check) explainUnresponsive(p *api.Problem, primary *model.Instance) {
	live := h.live[primary.Incarnation]
	p.Code = codePrimaryUnresponsive
	p.Message = "primary " + primary.Name + " is not responding"
	if !live.Access.Unanswered { // it may merely be busy
		p.Level = api.LevelDegraded
		p.Reason = live.Activity
		return
	}

	p.Reason = "new connections get no answer"
	p.Hint = "look for stopped or hung processes of PostgreSQL on host " + primary.Host
}

// explainFirstOpening completes p for a primary that has never accepted connections.
func (h *Check) explainFirstOpening(p *api.Problem, primary *model.Instance) {
	hasFailed := func(i *model.Instance) bool {
		live, reported := h.live[i.Incarnation]
		return reported && (h.Unreachable(i.Incarnation) || live.LastError != "" || live.Problem != "")
	}
	p.Code = codeClusterOpening
	p.Level = h.notWritable(h.Unplaced != "" || slices.ContainsFunc(h.Instances, hasFailed))
	p.WaitingFor = h.refsExcept(primary.Incarnation)

	if h.Cluster.Spec.Instances == 1 {
		p.Message = "the new cluster is about to accept connections"
		return
	}
	p.Message = "the new cluster is waiting for its standbys"
	p.Reason = "connections are allowed once " + standbysCaughtUp(h.Cluster.Spec.Acks())
}

// explainClosedPrimary completes p for a running primary that admits no clients, in a cluster that has served.
func (h *Check) explainClosedPrimary(p *api.Problem, primary *model.Instance) {
	rule := h.Leadership.EffectiveRule()
	p.Code = codePrimaryClosed
	p.Message = "primary " + primary.Name + " is not accepting connections"

	failure := h.live[primary.Incarnation].Activity
	if failure != "" && len(h.streaming(rule)) >= rule.Acks {
		p.Reason = failure
		return
	}

	p.Reason = "connections are allowed once the standbys in the sync rule confirm that they follow it"
	p.WaitingFor = h.refs(rule.Standbys...)
	h.explainMissingStandby(p, primary)
}

// explainBlockedCommits completes p for a primary with fewer streaming standbys than its sync rule needs.
func (h *Check) explainBlockedCommits(p *api.Problem, primary *model.Instance, streaming []model.Incarnation) {
	rule := h.Leadership.EffectiveRule()
	p.Code = codeCommitsBlocked
	p.Message = "commits are blocked"
	p.Reason = fmt.Sprintf("%s must acknowledge, and %d of %s are streaming",
		countStandbys(rule.Acks), len(streaming), h.names(rule.Standbys))
	p.WaitingFor = h.refs(without(rule.Standbys, streaming)...)
	p.Hint = "failed standbys leave the sync rule within seconds"

	switch {
	case len(streaming) >= rule.Acks:
		waited := time.Duration(h.live[primary.Incarnation].CommitWaitMs) * time.Millisecond
		p.Reason = fmt.Sprintf("a commit has waited %s for an acknowledgement", waited.Truncate(time.Second))
		p.WaitingFor = h.refs(rule.Standbys...)
		h.explainMissingStandby(p, primary)
		p.Hint = "check the disks and the network of the standbys; " + p.Hint
	case len(streaming) == 0 && len(rule.Standbys) > 0 && h.allWork(rule.Standbys):
		p.Reason += ", although they are running"
		h.explainMissingStandby(p, primary)
		p.WaitingFor = h.refs(primary.Incarnation)
		p.Hint = "check host " + primary.Host + " and its network; a failed primary is replaced within seconds; " +
			"otherwise " + p.Hint
	default:
		h.explainMissingStandby(p, primary)
	}
}

// allWork reports whether no failure of the incarnations is known.
func (h *Check) allWork(incarnations []model.Incarnation) bool {
	return !slices.ContainsFunc(h.Instances, func(i *model.Instance) bool {
		_, failed := h.failure(i)
		hangs := h.live[i.Incarnation].Access.Unanswered
		return (failed || hangs) && slices.Contains(incarnations, i.Incarnation)
	})
}

// checkVacuum reports a replication slot that holds back the xmin horizon.
func (h *Check) checkVacuum(primary *model.Instance) {
	slot := h.live[primary.Incarnation].VacuumBlocker
	if slot == "" {
		return
	}

	p := api.Problem{
		Code:     codeVacuumHeldBack,
		Level:    api.LevelDegraded,
		Instance: primary.Name,
		Host:     primary.Host,
		Message:  "VACUUM cannot remove dead rows",
		Reason:   "replication slot " + slot + " retains them for a lagging consumer",
		Hint:     "resume the consumer, or drop the slot",
	}
	for _, i := range h.Instances {
		if i.Incarnation.Slot() == slot {
			p.Reason = "they are kept for " + i.Name + ", which is down or has a long-running query"
			p.Hint = "start the standby, or cancel the query"
		}
	}
	h.Add(p)
}

// checkRedundancy compares the number of synchronous standbys with the spec.
func (h *Check) checkRedundancy(primary *model.Instance) {
	l := h.Leadership
	desired := h.Cluster.Spec.Acks()
	if h.Cluster.Spec.Durability.AcrossDataCenters {
		desired = max(l.Rule.Acks, min(desired, 1)) // the exact number depends on the primary's data center
	}
	if l.Mode != model.Quorum || l.Rule.Acks == desired || !l.Serving {
		return
	}

	p := api.Problem{
		Code:       codeSyncCountDiffers,
		Level:      api.LevelDegraded,
		Instance:   primary.Name,
		Host:       primary.Host,
		WaitingFor: h.refsExcept(primary.Incarnation, l.Rule.Standbys...),
		Message:    fmt.Sprintf("commits wait for %s instead of %d", countStandbys(l.Rule.Acks), desired),
		Reason:     "the other standbys are down, behind, or not ready yet",
	}
	switch {
	case l.Rule.Acks > desired:
		p.Reason = "the sync rule is changing one step at a time"
	case l.Rule.Acks == 0:
		p.Code = codeSyncStandbyMissing
		p.Message = "there is no synchronous standby"
		p.Reason = "only " + primary.Name + " is sure to have all commits; losing its disk loses data"
	}
	h.Add(p)
}

func (h *Check) healthySummary() string {
	if h.Leadership == nil {
		return ""
	}
	if h.Leadership.Phase == model.Following {
		return h.followingSummary()
	}

	rule := h.Leadership.EffectiveRule()
	text := h.name(h.Leadership.Primary) + " is primary"
	if h.Cluster.IsSubscriber() {
		text += ", but admits no clients until a cutover; standbys serve reads"
	}
	switch n := len(rule.Standbys); {
	case rule.Acks > 0:
		text += fmt.Sprintf("; commits wait for %d of %d standby%s", rule.Acks, n, plural(n))
	case h.Leadership.Mode == model.Lease && len(h.desiredRunning()) > 1:
		text += "; replication is asynchronous"
	}
	return text
}

func standbysCaughtUp(n int) string {
	if n == 1 {
		return "1 standby has caught up"
	}
	return fmt.Sprintf("%d standbys have caught up", n)
}

func countStandbys(n int) string { return fmt.Sprintf("%d standby%s", n, plural(n)) }

func plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}

// names returns the comma-separated instance names of incarnations.
func (h *Check) names(incarnations []model.Incarnation) string {
	var names []string
	for _, incarnation := range incarnations {
		if name := h.name(incarnation); name != "" {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}
