package raftstore

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// StartRelease begins to hand a cluster to Patroni or systemd. It fails with model.CodeConflict if the cluster or its
// primary has changed, or if another operation excludes it. An adoption begins with a [PutCluster] instead.
type StartRelease struct {
	Cluster string         `json:"cluster"`
	Expect  uint64         `json:"expect"` // revision
	Epoch   model.Epoch    `json:"epoch"`
	Scope   string         `json:"scope,omitempty"`
	Members []model.Member `json:"members"`
}

func (c StartRelease) check() error {
	if len(c.Members) == 0 {
		return model.Invalid("members", "must not be empty")
	}
	return checkName("cluster", c.Cluster, maxClusterName)
}

func (c StartRelease) apply(t *tx) error {
	old, err := findClusterAt(t, c.Cluster, &c.Expect)
	if err != nil {
		return err
	}

	next := *old
	next.Status.OwnerChange = &model.OwnerChange{Kind: model.OpRelease, Scope: c.Scope, Members: c.Members, Epoch: c.Epoch}
	if old.Status.OwnerChange != nil || !t.hasMembers(&next) {
		return model.Errorf(model.CodeConflict, "cluster %s was modified concurrently", c.Cluster)
	}
	return t.startOwnerChange(&next, model.StepCheck)
}

// startAdoption begins the adoption of a cluster that has just been stored.
func (t *tx) startAdoption(c *model.Cluster) error {
	owner := c.Status.FormerOwner
	if len(owner.Members) == 0 || len(owner.Members) != c.Spec.Instances {
		return model.Invalid("spec.numberOfInstances", "must be %d, the number of members", len(owner.Members))
	}
	for other := range rows[model.Cluster](t.txn, clustersTable, "id_prefix", "") {
		if other.Name != c.Name && sharesMember(other.Status.OwnerChange, owner.Members) {
			return other.CheckNoOwnerChange()
		}
	}

	c.Status.OwnerChange = &model.OwnerChange{Kind: model.OpAdopt, Scope: owner.Scope, Members: owner.Members}
	return t.startOwnerChange(c, model.StepPrepare)
}

// sharesMember reports whether a change of owner, which may be nil, is at work on one of the members' directories.
func sharesMember(change *model.OwnerChange, members []model.Member) bool {
	return len(change.Pending()) > 0 && slices.ContainsFunc(members, func(m model.Member) bool {
		other, _ := model.MemberOn(change.Members, m.Host)
		return other.DataDir == m.DataDir
	})
}

func (t *tx) startOwnerChange(c *model.Cluster, first model.OwnerChangeStep) error {
	if err := t.startOperation(model.Operation{Cluster: c.Name, Kind: c.Status.OwnerChange.Kind}); err != nil {
		return err
	}
	t.enterStep(c, first)
	return nil
}

// ReportOwnerChange reports on the current step of an adoption or release, and begins the next once all hosts are done.
// It fails with model.CodeConflict if the step has ended.
type ReportOwnerChange struct {
	Cluster string `json:"cluster"`
	Began   uint64 `json:"began"` // see model.OwnerChange
	// Host has completed the step, unless Error is set. Without a host, the Raft leader speaks for all pending ones.
	Host string `json:"host,omitempty"`
	// Error gives a reversible change of owner up. Otherwise it is shown while the step is retried.
	Error string `json:"error,omitempty"`

	Checkpoint model.LSN `json:"checkpoint,omitempty"` // of the member that the host has stopped
	HasPrimary bool      `json:"hasPrimary,omitempty"` // its member is no standby
}

func (c ReportOwnerChange) check() error { return checkName("cluster", c.Cluster, maxClusterName) }

func (c ReportOwnerChange) allowedFor(_ *State, host string) bool { return c.Host == host }

func (c ReportOwnerChange) apply(t *tx) error {
	old, err := findCluster(t, c.Cluster)
	if err != nil {
		return err
	}
	current := old.Status.OwnerChange
	if current == nil || current.Began != c.Began || (c.Host != "" && !slices.Contains(current.Pending(), c.Host)) {
		return model.Errorf(model.CodeConflict, "cluster %s is past that step", c.Cluster)
	}

	next := new(*old)
	change := new(*current)
	next.Status.OwnerChange = change
	switch {
	case c.Host == "" && change.MaySkip():
		if change.In(model.StepVerify) {
			change.Failure = c.Error
		}
		t.completeStep(next)
	case c.Error != "" && change.Reversible():
		t.giveUpOwnerChange(next, fmt.Sprintf("step %s failed: %.800s", change.Step, c.Error))
	case c.Error != "":
		t.updateOwnerOperation(next, func(op model.Operation) model.Operation {
			return op.Await(model.WaitCluster, "is retrying step %s: %s", change.Step, c.Error)
		})
	case c.Host != "":
		c.record(change)
		t.continueStep(next)
	}
	return nil
}

func (c ReportOwnerChange) record(change *model.OwnerChange) {
	change.Done = append(slices.Clone(change.Done), c.Host)
	change.PrimaryFound = change.PrimaryFound || c.HasPrimary

	change.Members = slices.Clone(change.Members)
	for n, m := range change.Members {
		if m.Host == c.Host && c.Checkpoint != 0 {
			change.Members[n].Checkpoint = c.Checkpoint
		}
	}
}

// The following functions store c, which like its OwnerChange must be a copy.

func (t *tx) enterStep(c *model.Cluster, step model.OwnerChangeStep) {
	change := c.Status.OwnerChange
	change.Step = step
	change.Began = t.index
	change.Done = nil
	t.updateOwnerOperation(c, func(op model.Operation) model.Operation { return op.Run("%s", step.Describe()) })
	t.continueStep(c)
}

func (t *tx) continueStep(c *model.Cluster) {
	if change := c.Status.OwnerChange; len(change.Pending()) > 0 || change.In(model.StepStart, model.StepVerify) {
		t.putCluster(c)
		return
	}
	t.completeStep(c)
}

func (t *tx) completeStep(c *model.Cluster) {
	change := c.Status.OwnerChange
	if change.In(model.StepCheck, model.StepShutDown) && !t.hasMembers(c) {
		t.giveUpOwnerChange(c, "the primary or an instance has changed meanwhile")
		return
	}

	switch change.Step {
	case model.StepStopStandbys:
		t.takeOver(c)
	case model.StepStart:
		t.enableFailover(c.Name)
	case model.StepVerify:
		t.finishAdoption(c)
		return
	case model.StepShutDown:
		t.letGo(c)
	case model.StepResume:
		t.forgetDisowned(c)
		return
	}
	t.enterStep(c, change.Step.Next())
}

// hasMembers reports whether the primary and the instances are those with which the release of c was planned.
func (t *tx) hasMembers(c *model.Cluster) bool {
	change := c.Status.OwnerChange
	g := t.generationOf(c)
	for _, i := range g.Instances {
		if m, _ := model.MemberOn(change.Members, i.Host); m.Incarnation != i.Incarnation {
			return false
		}
	}

	l := g.Leadership
	return len(g.Instances) == len(change.Members) && l.Phase == model.Steady && l.Epoch == change.Epoch &&
		l.Primary == change.Members[0].Incarnation
}

// takeOver makes the stopped members instances. To the failover protocol, that is a stopped cluster which starts again.
func (t *tx) takeOver(c *model.Cluster) {
	owner := *c.Status.FormerOwner
	owner.Members = c.Status.OwnerChange.Members
	c.Status.FormerOwner = &owner
	c.Status.Reserved = nil
	c.Status.Data.Adoption = string(owner.Members[0].Incarnation)

	incoming := model.Generation{Leadership: c.AdoptedLeadership()}
	incoming.Leadership.History[0].At = t.at
	for n, m := range owner.Members {
		incoming.Instances = append(incoming.Instances, model.Instance{
			Name:        m.Instance,
			Cluster:     c.Name,
			Ordinal:     n,
			Host:        m.Host,
			Incarnation: m.Incarnation,
			Desired:     model.DesiredRunning,
		})
	}
	t.swapGeneration(model.Generation{}, incoming)
	t.resumeSeries(c, owner.SystemID)
}

// enableFailover also ends the wait of a new cluster for its standbys, since this one has clients.
func (t *tx) enableFailover(cluster string) {
	if old := find[model.Leadership](t, leadershipsTable, cluster); old != nil {
		next := *old
		next.Paused = false
		next.Serving = true
		next.Revision = t.index
		t.put(leadershipsTable, &next)
	}
}

func (t *tx) finishAdoption(c *model.Cluster) {
	t.updateOwnerOperation(c, func(op model.Operation) model.Operation {
		if problem := c.Status.OwnerChange.Failure; problem != "" {
			return op.Fail(model.Errorf(model.CodeUnavailable, "pgctl runs %s now, but %s", c.Name, problem).
				WithHint("see pgctl status %s; pgctl release %[1]s gives it back", c.Name))
		}
		return op.Succeed("pgctl runs the cluster, and it is healthy")
	})
	c.Status.OwnerChange = nil
	t.putCluster(c)
}

func (t *tx) giveUpOwnerChange(c *model.Cluster, reason string) {
	if c.Status.OwnerChange.Kind == model.OpAdopt {
		c.Status.OwnerChange.Failure = reason
		t.enterStep(c, model.StepRevert)
		return
	}

	t.updateOwnerOperation(c, func(op model.Operation) model.Operation {
		return op.Fail(model.Errorf(model.CodeRefused, "%s", reason).
			WithHint("pgctl still runs %s; remove the cause and repeat the command", c.Name))
	})
	c.Status.OwnerChange = nil
	t.putCluster(c)
}

// releasedIncarnation marks the tombstone that keeps the OS user of a released cluster from being given to another. It
// is no valid incarnation, so it permits the removal of no data.
const releasedIncarnation = "(released)"

// letGo removes the stopped instances, so that no agent starts, fences or rebuilds them again.
func (t *tx) letGo(c *model.Cluster) {
	t.touchCluster(c.Name)
	t.endSeries(c, model.EndedByRelease)
	c.Status.Data.Backups = nil
	t.swapGeneration(t.generationOf(c), model.Generation{})
	t.dropPrefix(rolloutsTable, c.Name+"\x00")

	if user := c.Status.OSUser; user != 0 {
		t.put(purgedTable, &Purged{Incarnation: releasedIncarnation, Cluster: user.Name(), At: t.at, OSUser: user})
	}
}

// forgetDisowned removes a cluster that has no instances, because it belongs to another owner.
func (t *tx) forgetDisowned(c *model.Cluster) {
	change := c.Status.OwnerChange
	owner := "is plain PostgreSQL"
	if change.Scope != "" {
		owner = "is run by Patroni"
	}

	t.updateOwnerOperation(c, func(op model.Operation) model.Operation {
		if change.Kind == model.OpAdopt {
			return op.Fail(model.Errorf(model.CodeRefused, "%s", change.Failure).
				WithHint("the cluster %s, as before; remove the cause and repeat the command", owner))
		}
		return op.Succeed("the cluster %s, and needs nothing of pgctl", owner)
	})
	t.dropCluster(find[model.Cluster](t, clustersTable, c.Name))
}

// updateOwnerOperation changes the operation of the change of owner, unless that was canceled.
func (t *tx) updateOwnerOperation(c *model.Cluster, change func(model.Operation) model.Operation) {
	if op := lastOperation(t.txn, c.Name, c.Status.OwnerChange.Kind); op.Active() {
		t.updateOperation(op, change(op))
	}
}

// withdrawOwnerChange gives up a change of owner whose operation has just been canceled.
func (t *tx) withdrawOwnerChange(old *model.Cluster) error {
	if !old.Status.OwnerChange.Reversible() {
		return model.Errorf(model.CodeRefused, "the owner of %s is settled already", old.Name).
			WithHint("let it finish; pgctl adopt and pgctl release undo each other")
	}

	next := new(*old)
	next.Status.OwnerChange = new(*old.Status.OwnerChange)
	t.giveUpOwnerChange(next, "it was canceled")
	return nil
}
