package model

import (
	"fmt"
	"slices"
	"strings"
)

// A Member is one server of a cluster outside pgctl.
type Member struct {
	Name       string `json:"name,omitempty"` // in Patroni; empty for a plain server
	Host       string `json:"host"`
	DataDir    string `json:"dataDir,omitempty"`
	WALDir     string `json:"walDir,omitempty"`     // where pg_wal leads, if that is a link
	ConfigFile string `json:"configFile,omitempty"` // postgresql.conf, which may be outside DataDir
	// Unit is the systemd unit that runs Patroni. For a plain server it is that of PostgreSQL, if there is one.
	Unit string `json:"unit,omitempty"`
	// OtherUnits must not run either while pgctl has the cluster, such as vip-manager.
	OtherUnits []string `json:"otherUnits,omitempty"`
	// VirtualIPs are the addresses that its vip-managers give to the primary.
	VirtualIPs []string `json:"virtualIPs,omitempty"`

	Instance    string      `json:"instance,omitempty"` // that it becomes, or was
	Incarnation Incarnation `json:"incarnation,omitempty"`
	Checkpoint  LSN         `json:"checkpoint,omitempty"` // the latest in pg_control, once an adoption has stopped it
}

// Slot returns the name of the replication slot that Patroni keeps for m, or "" for a plain server. The rule is that of
// slot_name_from_member_name in Patroni 4.1.5.
func (m Member) Slot() string {
	var name strings.Builder
	for _, r := range strings.ToLower(m.Name) {
		switch {
		case strings.ContainsRune("-._", r):
			name.WriteByte('_')
		case 'a' <= r && r <= 'z', '0' <= r && r <= '9':
			name.WriteRune(r)
		default:
			fmt.Fprintf(&name, "u%04d", r)
		}
	}
	return fmt.Sprintf("%.63s", name.String())
}

// A FormerOwner is what ran a cluster before pgctl adopted it.
type FormerOwner struct {
	Scope    string   `json:"scope,omitempty"` // Patroni's name of the cluster; empty for a plain server
	SystemID string   `json:"systemID"`
	Timeline Timeline `json:"timeline"`
	Members  []Member `json:"members"` // the primary first
	// Announced has the subjects of the differences that the plan of the adoption has named.
	Announced []string `json:"announced,omitempty"`
}

// MemberOn returns the member that is on a host.
func MemberOn(members []Member, host string) (Member, bool) {
	if at := slices.IndexFunc(members, func(m Member) bool { return m.Host == host }); at >= 0 {
		return members[at], true
	}
	return Member{}, false
}

// AdoptionEpoch is the first epoch of an adopted cluster, whatever its timeline.
const AdoptionEpoch Epoch = 1

// AdoptedLeadership returns the first leadership of an adopted cluster. Its rule has only standbys that hold the
// primary's shutdown checkpoint, and so every commit. It is not Serving, so the primary stays closed.
func (c *Cluster) AdoptedLeadership() Leadership {
	owner := c.Status.FormerOwner
	primary := owner.Members[0]
	rule := SyncRule{Primary: primary.Incarnation, Version: 1}
	for _, m := range owner.Members[1:] {
		if m.Checkpoint == primary.Checkpoint && c.Spec.Acks() > 0 && !c.Spec.Tags[m.Instance].AsyncOnly() {
			rule.Standbys = append(rule.Standbys, m.Incarnation)
		}
	}
	slices.Sort(rule.Standbys)
	rule.Acks = min(c.Spec.Acks(), len(rule.Standbys))

	return Leadership{
		Cluster:     c.Name,
		Mode:        c.Spec.Durability.Mode,
		Epoch:       AdoptionEpoch,
		SteadyEpoch: AdoptionEpoch,
		Phase:       Steady,
		Primary:     primary.Incarnation,
		Rule:        rule,
		SystemID:    owner.SystemID,
		History: []TimelineRecord{{
			Timeline: owner.Timeline,
			Epoch:    AdoptionEpoch,
			Primary:  primary.Incarnation,
			State:    TimelineSteady,
			Reason:   "cluster adopted",
		}},
	}
}

// An OwnerChange is a change of a cluster's owner in progress: an adoption or a release. The members' hosts carry out
// one step at a time. The cluster is pgctl's exactly while it has instances, so one commit changes the owner.
type OwnerChange struct {
	Kind    OperationKind   `json:"kind"`
	Step    OwnerChangeStep `json:"step"`
	Began   uint64          `json:"began"`           // store index at which Step began
	Done    []string        `json:"done,omitempty"`  // hosts that have completed Step
	Gone    []string        `json:"gone,omitempty"`  // hosts that an admin has removed, for which no step waits
	Scope   string          `json:"scope,omitempty"` // as in FormerOwner; empty if the other side is plain PostgreSQL
	Members []Member        `json:"members"`         // the primary first
	Epoch   Epoch           `json:"epoch,omitempty"` // in which a release began

	// Failure is why an adoption is being reverted.
	Failure string `json:"failure,omitempty"`
	// Withdrawn is true if it has failed in StepStart. It is then reverted by the steps of a release.
	Withdrawn bool `json:"withdrawn,omitempty"`
	// PrimaryFound is true once the primary of a failed adoption is known to be stopped or within Patroni's reach.
	PrimaryFound bool `json:"primaryFound,omitempty"`

	// Obstacle is why Step is being retried.
	Obstacle string `json:"obstacle,omitempty"`
	// FailedChecks is what is wrong with the outcome.
	FailedChecks []string `json:"failedChecks,omitempty"`
}

// OwnerChangeStep is a step of an adoption or release.
type OwnerChangeStep string

// The steps of an adoption, that which reverts it, and those of a release. The last two kinds go on with StepResume.
const (
	StepPrepare      OwnerChangeStep = "prepare"
	StepPause        OwnerChangeStep = "pause"
	StepDisable      OwnerChangeStep = "disable"
	StepStopPrimary  OwnerChangeStep = "stop-primary"
	StepStopStandbys OwnerChangeStep = "stop-standbys"
	StepStart        OwnerChangeStep = "start"  // the first in which the cluster is pgctl's
	StepVerify       OwnerChangeStep = "verify" // the first in which its primary may open
	StepCompare      OwnerChangeStep = "compare"

	StepRevert OwnerChangeStep = "revert"

	StepCheck         OwnerChangeStep = "check"
	StepShutDown      OwnerChangeStep = "shut-down" // the last in which the cluster is pgctl's
	StepMoveOut       OwnerChangeStep = "move-out"
	StepStartPrimary  OwnerChangeStep = "start-primary"
	StepStartStandbys OwnerChangeStep = "start-standbys"
	StepResume        OwnerChangeStep = "resume"
	StepConfirm       OwnerChangeStep = "confirm"

	// StepUnknown follows a restore of the store, which cannot know what the hosts have done since its snapshot.
	StepUnknown OwnerChangeStep = "unknown"
)

var ownerChangeSteps = map[OwnerChangeStep]struct {
	next              OwnerChangeStep
	primary, standbys bool // whose hosts act; if none, the Raft leader ends the step
	text              string
}{
	StepPrepare:      {StepPause, true, true, "saving the configuration and creating pgctl's role"},
	StepPause:        {StepDisable, true, true, "waiting until no member would fail over"},
	StepDisable:      {StepStopPrimary, true, true, "keeping the units from starting, and checkpointing"},
	StepStopPrimary:  {StepStopStandbys, true, true, "shutting the primary down"},
	StepStopStandbys: {StepStart, false, true, "shutting the standbys down once they have all WAL"},
	StepStart:        {StepVerify, true, true, "renaming the data directories, and starting the servers closed"},
	StepVerify:       {StepCompare, false, false, "waiting until the cluster is healthy"},
	StepCompare:      {"", true, true, "trying a commit and the archive, and comparing with before"},

	StepRevert: {StepResume, true, true, "starting the former units again"},

	StepCheck:         {StepShutDown, true, true, "checking the hosts"},
	StepShutDown:      {StepMoveOut, true, true, "stopping the instances"},
	StepMoveOut:       {StepStartPrimary, true, true, "renaming the data directories"},
	StepStartPrimary:  {StepStartStandbys, true, false, "starting the primary"},
	StepStartStandbys: {StepResume, false, true, "starting the standbys"},
	StepResume:        {StepConfirm, true, true, "leaving the cluster to its owner"},
	StepConfirm:       {"", true, true, "trying a commit and the archive"},

	StepUnknown: {"", false, false, "the store was restored meanwhile"},
}

// Next returns the step after s, or "" after the last.
func (s OwnerChangeStep) Next() OwnerChangeStep { return ownerChangeSteps[s].next }

// Describe returns the name of the step and what it does.
func (s OwnerChangeStep) Describe() string { return string(s) + ": " + ownerChangeSteps[s].text }

// In reports whether o, which may be nil, is at one of the steps.
func (o *OwnerChange) In(steps ...OwnerChangeStep) bool {
	return o != nil && slices.Contains(steps, o.Step)
}

// Pending returns the hosts that have yet to complete the current step. o may be nil.
func (o *OwnerChange) Pending() (hosts []string) {
	if o == nil {
		return nil
	}

	step := ownerChangeSteps[o.Step]
	for n, m := range o.Members {
		acts := (n == 0 && step.primary) || (n > 0 && step.standbys)
		if acts && !slices.Contains(o.Done, m.Host) && !slices.Contains(o.Gone, m.Host) {
			hosts = append(hosts, m.Host)
		}
	}
	return hosts
}

// PrimaryIsGone reports whether the host of the primary has been removed.
func (o *OwnerChange) PrimaryIsGone() bool { return slices.Contains(o.Gone, o.Members[0].Host) }

// Reversible reports whether a failure leaves the cluster to the owner that it had. Later steps are retried instead,
// except those that are [OwnerChange.Checking].
func (o *OwnerChange) Reversible() bool {
	if o.In(StepShutDown) {
		return !o.Withdrawn
	}
	return o.In(StepPrepare, StepPause, StepDisable, StepStopPrimary, StepStopStandbys, StepStart, StepCheck)
}

// Checking reports whether the step only judges the outcome. A failure is then recorded, and changes nothing.
func (o *OwnerChange) Checking() bool { return o.In(StepVerify, StepCompare, StepConfirm) }

// MaySkip reports whether the step may end without the pending hosts. If they are needed, they catch up in StepResume.
//
// Patroni must not resume without its primary. A paused one that is cut off keeps taking writes.
func (o *OwnerChange) MaySkip() bool {
	if o.In(StepMoveOut, StepStartStandbys) {
		return !slices.Contains(o.Pending(), o.Members[0].Host)
	}
	return o.In(StepStart) || o.Checking() || (o.In(StepRevert) && o.PrimaryFound)
}

// Stops reports whether pgctl must neither run nor place instances of the cluster. o may be nil.
func (o *OwnerChange) Stops() bool {
	return o != nil && !o.In(StepStart, StepVerify, StepCompare, StepCheck)
}

// IsHalted reports whether a restore in place or a change of owner keeps the instances from running.
func (c *Cluster) IsHalted() bool { return c.Status.Restore.Stops() || c.Status.OwnerChange.Stops() }

// CheckNoOwnerChange returns a CodeConflict error while a change of owner excludes other changes.
func (c *Cluster) CheckNoOwnerChange() error {
	o := c.Status.OwnerChange
	if o == nil || o.In(StepVerify, StepCompare, StepUnknown) {
		return nil
	}
	return Errorf(CodeConflict, "cluster %s is changing its owner (%s)", c.Name, o.Step.Describe()).
		WithHint("see pgctl operation list %s", c.Name)
}

// admits reports whether an operation may begin during o. A deletion is the way out of a step that is stuck for good.
// The cluster has no instances then, so that removes no data.
func (o *OwnerChange) admits(kind OperationKind, others []Operation) bool {
	proceeds := slices.ContainsFunc(others, func(op Operation) bool {
		return op.Kind == o.Kind && op.Active() && op.Wait == nil
	})
	return kind == o.Kind || (kind == OpDelete && !o.Reversible() && !o.In(StepShutDown) && !proceeds)
}
