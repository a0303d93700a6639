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

func (StartRelease) minLevel() int { return levelSchemas }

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
	next.Status.Transfer = &model.Transfer{Kind: model.OpRelease, Scope: c.Scope, Members: c.Members, Epoch: c.Epoch}
	if old.Status.Transfer != nil || !t.hasMembers(&next) {
		return model.Errorf(model.CodeConflict, "cluster %s was modified concurrently", c.Cluster)
	}
	return t.startTransfer(&next, model.StepCheck)
}

// startAdoption begins the adoption of a cluster that has just been stored.
func (t *tx) startAdoption(c *model.Cluster) error {
	owner := c.Status.FormerOwner
	if len(owner.Members) == 0 || len(owner.Members) != c.Spec.Instances {
		return model.Invalid("spec.numberOfInstances", "must be %d, the number of members", len(owner.Members))
	}
	for other := range rows[model.Cluster](t.txn, clustersTable, "id_prefix", "") {
		if other.Name != c.Name && sharesMember(other.Status.Transfer, owner.Members) {
			return other.CheckNoTransfer()
		}
	}

	c.Status.Transfer = &model.Transfer{Kind: model.OpAdopt, Scope: owner.Scope, Members: owner.Members}
	return t.startTransfer(c, model.StepPrepare)
}

// sharesMember reports whether a transfer, which may be nil, is at work on one of the members' directories.
func sharesMember(transfer *model.Transfer, members []model.Member) bool {
	return len(transfer.Pending()) > 0 && slices.ContainsFunc(members, func(m model.Member) bool {
		other, _ := model.MemberOn(transfer.Members, m.Host)
		return other.DataDir == m.DataDir
	})
}

func (t *tx) startTransfer(c *model.Cluster, first model.TransferStep) error {
	if err := t.startOperation(model.Operation{Cluster: c.Name, Kind: c.Status.Transfer.Kind}); err != nil {
		return err
	}
	t.enterStep(c, first)
	return nil
}

// ReportTransfer reports on the current step of an adoption or release, and begins the next once all hosts are done.
// It fails with model.CodeConflict if the step has ended.
type ReportTransfer struct {
	Cluster string `json:"cluster"`
	Began   uint64 `json:"began"` // see model.Transfer
	// Host has completed the step, unless Error is set. Without a host, the Raft leader speaks for all pending ones.
	Host string `json:"host,omitempty"`
	// Error gives a reversible transfer up. Otherwise it is shown while the step is retried.
	Error string `json:"error,omitempty"`

	Checkpoint model.LSN `json:"checkpoint,omitempty"` // of the member that the host has stopped
	HasPrimary bool      `json:"hasPrimary,omitempty"` // its member is no standby
}

func (ReportTransfer) minLevel() int { return levelSchemas }

func (c ReportTransfer) check() error { return checkName("cluster", c.Cluster, maxClusterName) }

func (c ReportTransfer) allowedFor(_ *State, host string) bool { return c.Host == host }

func (c ReportTransfer) apply(t *tx) error {
	old, err := findCluster(t, c.Cluster)
	if err != nil {
		return err
	}
	current := old.Status.Transfer
	if current == nil || current.Began != c.Began || c.Host != "" && !slices.Contains(current.Pending(), c.Host) {
		return model.Errorf(model.CodeConflict, "cluster %s is past that step", c.Cluster)
	}

	next := new(*old)
	transfer := new(*current)
	next.Status.Transfer = transfer
	switch {
	case c.Host == "" && transfer.MaySkip():
		if transfer.In(model.StepVerify) {
			transfer.Failure = c.Error
		}
		t.completeStep(next)
	case c.Error != "" && transfer.Reversible():
		t.giveUpTransfer(next, fmt.Sprintf("step %s failed: %.800s", transfer.Step, c.Error))
	case c.Error != "":
		t.updateTransferOperation(next, func(op model.Operation) model.Operation {
			return op.Await(model.WaitCluster, "is retrying step %s: %s", transfer.Step, c.Error)
		})
	case c.Host != "":
		c.record(transfer)
		t.continueStep(next)
	}
	return nil
}

func (c ReportTransfer) record(transfer *model.Transfer) {
	transfer.Done = append(slices.Clone(transfer.Done), c.Host)
	transfer.PrimaryFound = transfer.PrimaryFound || c.HasPrimary

	transfer.Members = slices.Clone(transfer.Members)
	for n, m := range transfer.Members {
		if m.Host == c.Host && c.Checkpoint != 0 {
			transfer.Members[n].Checkpoint = c.Checkpoint
		}
	}
}

// The following functions store c, which like its Transfer must be a copy.

func (t *tx) enterStep(c *model.Cluster, step model.TransferStep) {
	transfer := c.Status.Transfer
	transfer.Step = step
	transfer.Began = t.index
	transfer.Done = nil
	t.updateTransferOperation(c, func(op model.Operation) model.Operation { return op.Run("%s", step.Describe()) })
	t.continueStep(c)
}

func (t *tx) continueStep(c *model.Cluster) {
	if transfer := c.Status.Transfer; len(transfer.Pending()) > 0 || transfer.In(model.StepStart, model.StepVerify) {
		t.putCluster(c)
		return
	}
	t.completeStep(c)
}

func (t *tx) completeStep(c *model.Cluster) {
	transfer := c.Status.Transfer
	if transfer.In(model.StepCheck, model.StepShutDown) && !t.hasMembers(c) {
		t.giveUpTransfer(c, "the primary or an instance has changed meanwhile")
		return
	}

	switch transfer.Step {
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
		t.forgetTransferred(c)
		return
	}
	t.enterStep(c, transfer.Step.Next())
}

// hasMembers reports whether the primary and the instances are those with which the release of c was planned.
func (t *tx) hasMembers(c *model.Cluster) bool {
	transfer := c.Status.Transfer
	g := t.generationOf(c)
	for _, i := range g.Instances {
		if m, _ := model.MemberOn(transfer.Members, i.Host); m.Incarnation != i.Incarnation {
			return false
		}
	}

	l := g.Leadership
	return len(g.Instances) == len(transfer.Members) && l.Phase == model.Steady && l.Epoch == transfer.Epoch &&
		l.Primary == transfer.Members[0].Incarnation
}

// takeOver makes the stopped members instances. To the failover protocol, that is a stopped cluster which starts again.
func (t *tx) takeOver(c *model.Cluster) {
	owner := *c.Status.FormerOwner
	owner.Members = c.Status.Transfer.Members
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
	t.updateTransferOperation(c, func(op model.Operation) model.Operation {
		if problem := c.Status.Transfer.Failure; problem != "" {
			return op.Fail(model.Errorf(model.CodeUnavailable, "pgctl runs %s now, but %s", c.Name, problem).
				WithHint("see pgctl status %s; pgctl release %[1]s gives it back", c.Name))
		}
		return op.Succeed("pgctl runs the cluster, and it is healthy")
	})
	c.Status.Transfer = nil
	t.putCluster(c)
}

func (t *tx) giveUpTransfer(c *model.Cluster, reason string) {
	if c.Status.Transfer.Kind == model.OpAdopt {
		c.Status.Transfer.Failure = reason
		t.enterStep(c, model.StepRevert)
		return
	}

	t.updateTransferOperation(c, func(op model.Operation) model.Operation {
		return op.Fail(model.Errorf(model.CodeRefused, "%s", reason).
			WithHint("pgctl still runs %s; remove the cause and repeat the command", c.Name))
	})
	c.Status.Transfer = nil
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

// forgetTransferred removes a cluster that has no instances, because it belongs to another owner.
func (t *tx) forgetTransferred(c *model.Cluster) {
	transfer := c.Status.Transfer
	owner := "is plain PostgreSQL"
	if transfer.Scope != "" {
		owner = "is run by Patroni"
	}

	t.updateTransferOperation(c, func(op model.Operation) model.Operation {
		if transfer.Kind == model.OpAdopt {
			return op.Fail(model.Errorf(model.CodeRefused, "%s", transfer.Failure).
				WithHint("the cluster %s, as before; remove the cause and repeat the command", owner))
		}
		return op.Succeed("the cluster %s, and needs nothing of pgctl", owner)
	})
	t.dropCluster(find[model.Cluster](t, clustersTable, c.Name))
}

// updateTransferOperation changes the operation of the transfer, unless that was canceled.
func (t *tx) updateTransferOperation(c *model.Cluster, change func(model.Operation) model.Operation) {
	if op := lastOperation(t.txn, c.Name, c.Status.Transfer.Kind); op.Active() {
		t.updateOperation(op, change(op))
	}
}

// withdrawTransfer gives up a transfer whose operation has just been canceled.
func (t *tx) withdrawTransfer(old *model.Cluster) error {
	if !old.Status.Transfer.Reversible() {
		return model.Errorf(model.CodeRefused, "the owner of %s is settled already", old.Name).
			WithHint("let it finish; pgctl adopt and pgctl release undo each other")
	}

	next := new(*old)
	next.Status.Transfer = new(*old.Status.Transfer)
	t.giveUpTransfer(next, "it was canceled")
	return nil
}
