package node

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node/ha"
)

// assign returns the next change to the cluster's instance assignments, or nil if there is none.
func (c *controller) assign(
	ctx context.Context, state State, cluster model.Cluster, instances []model.Instance, l model.Leadership,
	hasLeadership bool,
) proposal {
	if put := c.desiredStateUpdates(cluster, instances); len(put) > 0 {
		return func(ctx context.Context) error {
			return c.node.Proposer.SetInstances(ctx, cluster.Name, put, nil, nil)
		}
	}
	if cluster.Deleted != nil {
		return c.assignDeleted(state, cluster, instances, l)
	}
	if cluster.Spec.Instances == 0 || cluster.IsHalted() {
		return nil
	}

	settled, leaving := assignmentStatus(state, cluster, instances, hasLeadership)
	if settled {
		delete(c.vacating, cluster.Name)
		return nil
	}
	if removed := c.removable(l, leaving); len(removed) > 0 {
		return c.unassign(cluster.Name, removed)
	}

	electing := hasLeadership && !l.Phase.Stable()
	if electing && !c.promotionNeedsNewStandby(l, instances) {
		return nil // finish the election first
	}
	if removed := c.stranded(instances); !hasLeadership && len(removed) > 0 {
		return c.unassign(cluster.Name, removed)
	}

	plan := c.place(ctx, state, cluster, instances, l, electing)
	switch {
	case len(plan.Add) > 0 && !c.targetsSilentHost(plan):
		return c.addInstances(cluster, plan, hasLeadership)
	case len(plan.Add) > 0 || electing:
		return nil
	}

	plan.Remove = c.dispensable(instances, plan.Remove)
	plan.Evict = c.dispensable(instances, plan.Evict)

	switch primary := l.PrimaryAmong(instances); {
	case len(plan.Remove) > 0 && hasLeadership && !c.primaryHealthy(l, instances):
		return nil
	case len(plan.Remove) > 0:
		return c.markForRemoval(cluster.Name, instances, plan.Remove)
	case (len(plan.Evict) > 0 || plan.Switchover) &&
		!replacementsReady(state, cluster, instances, l, c.node.Observer.Reports()):
		return nil
	case len(plan.Evict) > 0:
		c.warnOrphanedTags(cluster, instances, plan.Evict)
		return c.markForRemoval(cluster.Name, instances, plan.Evict)
	case plan.Switchover && primary.Damaged() && l.Phase == model.Steady && !l.Paused:
		return nil // its repair switches over, once the successor has passed a scrub
	case plan.Switchover && len(leaving) == 0 && c.waitsForWindow(state, &cluster):
		return nil // a primary that was elected while it was being removed does not wait
	case plan.Switchover:
		c.vacatePrimary(ctx, state, &cluster, l, instances)
		return nil // no standby has taken over yet; keep managing the cluster as usual
	case !hasLeadership && len(instances) > 0:
		return c.bootstrap(cluster, instances)
	}
	return nil
}

// place returns the next change that the spec calls for, and reports it if instances have no host.
func (c *controller) place(
	ctx context.Context, state State, cluster model.Cluster, instances []model.Instance, l model.Leadership,
	electing bool,
) placement.Plan {
	request := placementRequest(state, cluster, instances)
	request.Primary = primaryName(l, instances)
	request.Hosts = c.candidates(state, cluster.Name)
	request.Intended = c.intendedHosts(state, request.Hosts, instances)

	plan, err := placement.Place(request)
	if err != nil && len(plan.Add) == 0 {
		c.reportUnplaced(ctx, &cluster, err.Error())
	}

	if electing && !state.AllSupport(model.HeirLevel) { // a promotion does not wait for the upgrade of pgctl
		for n := range plan.Add {
			plan.Add[n].Inherits = ""
		}
	}
	return plan
}

// assignDeleted returns the next change to a deleted cluster, or nil if there is none.
func (c *controller) assignDeleted(
	state State, cluster model.Cluster, instances []model.Instance, l model.Leadership,
) proposal {
	if !state.Stands(cluster.PurgeRequest()) {
		return nil // a lost change may have undeleted it
	}
	return c.expire(cluster, c.awaitsWAL(&cluster, &l, instances))
}

// unassign removes the named instances from the store.
func (c *controller) unassign(cluster string, removed []string) proposal {
	return func(ctx context.Context) error { return c.node.Proposer.SetInstances(ctx, cluster, nil, removed, nil) }
}

// dispensable returns the names up to the first instance that may have the last intact data.
func (c *controller) dispensable(instances []model.Instance, names []string) []string {
	instances = slices.Clone(instances)
	for n, name := range names {
		i := &instances[slices.IndexFunc(instances, func(i model.Instance) bool { return i.Name == name })]
		if i.HoldReason(instances) != "" && !c.hasNoData(i) {
			return names[:n]
		}
		i.Desired = model.DesiredRemoved
	}
	return names
}

// hasNoData reports whether an instance is known not to have completed its first copy.
func (c *controller) hasNoData(i *model.Instance) bool {
	report, age := c.node.Observer.report(i.Host, i.Name, c.electedAt)
	empty := report.SystemID == "" && (report.State == ha.Absent || report.State == ha.Initializing)
	return report.Incarnation == i.Incarnation && age <= ha.ContactTimeout && empty
}

// shortage is why a revision of a cluster cannot be placed completely.
type shortage struct {
	revision uint64
	reason   string
}

// reportUnplaced records each shortage once, although placement is retried in every round. The cluster's status shows
// the latest such event since its revision.
func (c *controller) reportUnplaced(ctx context.Context, cluster *model.Cluster, reason string) {
	s := shortage{cluster.Revision, reason}
	key := "unplaced " + cluster.Name // a failover must not wait for the event
	if c.unplaced[cluster.Name] == s || !c.isFree(key) {
		return
	}

	c.unplaced[cluster.Name] = s
	e := model.Event{
		Severity: model.SeverityWarning, Cluster: cluster.Name, Kind: model.EventInstanceUnplaced, Message: reason,
	}
	c.propose(ctx, key, func(context.Context) error {
		c.node.RecordEvent(e)
		return nil
	})
}

// chooseSuccessor returns the instance that was added to replace the primary on request, or "" for the best standby.
// The latter also if the replacement has inherited tags that forbid its promotion, and if HasListedSuccessor.
func chooseSuccessor(
	state State, cluster *model.Cluster, l model.Leadership, instances []model.Instance,
) model.Incarnation {
	at := slices.IndexFunc(instances, func(i model.Instance) bool { return i.Incarnation == l.Primary })
	if at < 0 || HasListedSuccessor(state, cluster, instances[at].Name, instances[at].MoveTo) {
		return ""
	}

	for _, i := range instances {
		if i.Host == instances[at].MoveTo && i.Desired != model.DesiredRemoved && !isMoving(state, i) &&
			cluster.Spec.Tags[i.Name].Promotable() {
			return i.Incarnation
		}
	}
	return ""
}

// HasListedSuccessor reports whether a primary that moves to a host should hand over to one of its standbys instead of
// its replacement, because applications have a list of hosts that lacks the new one.
func HasListedSuccessor(state State, cluster *model.Cluster, primary, to string) bool {
	if names.HasStableAddress(cluster, state.SettingValue) {
		return false
	}
	return slices.ContainsFunc(slices.Collect(state.Instances(cluster.Name)), func(i model.Instance) bool {
		stays := i.Desired != model.DesiredRemoved && !isMoving(state, i)
		return i.Name != primary && i.Host != to && stays && !i.Damaged() && cluster.Spec.Tags[i.Name].Promotable()
	})
}

// warnOrphanedTags records a warning for each evicted instance that has tags but no heir, as when the tags were
// declared after its replacement was placed.
func (c *controller) warnOrphanedTags(cluster model.Cluster, instances []model.Instance, evicted []string) {
	for _, name := range evicted {
		origin := cluster.Spec.TagsOrigin(name)
		isHeir := func(i model.Instance) bool { return i.Name != name && cluster.Spec.TagsOrigin(i.Name) == origin }
		if origin != "" && !slices.ContainsFunc(instances, isHeir) {
			c.node.RecordEvent(model.Event{
				Severity: model.SeverityWarning,
				Cluster:  cluster.Name,
				Instance: name,
				Kind:     model.EventInstanceUntagged,
				Message: name + " is being removed from its host; its settings in spec.pgctl.instances " +
					"do not apply to the replacement instance unless you add them under the new name",
			})
		}
	}
}

// retentionCommitInterval is how often elapsed retention time is committed. A change of Raft leader extends
// the retention by at most this much.
const retentionCommitInterval = time.Hour

// expire purges a deleted cluster once its retention period has elapsed. The period is accumulated from the
// monotonic clock, because a wrong wall clock would purge all deleted clusters at once.
func (c *controller) expire(cluster model.Cluster, awaitsWAL bool) proposal {
	timer := c.retention[cluster.Name]
	now := c.node.Clock()
	if timer.revision != cluster.Revision {
		timer = retentionTimer{revision: cluster.Revision, start: now}
		c.retention[cluster.Name] = timer
	}

	switch kept := now - timer.start; {
	case cluster.Deleted.Kept+kept >= cluster.Deleted.Keep && !awaitsWAL:
		delete(c.retention, cluster.Name)
		return func(ctx context.Context) error { return c.node.Proposer.Purge(ctx, cluster.Name, cluster.Revision) }
	case kept-timer.proposed >= retentionCommitInterval:
		timer.proposed = kept // do not retry early: the command is rejected while some hosts do not support it
		c.retention[cluster.Name] = timer
		return func(ctx context.Context) error {
			return c.node.Proposer.RecordRetention(ctx, cluster.Name, cluster.Revision, kept)
		}
	}
	return nil
}

// awaitsWAL reports whether a purge would destroy WAL that has yet to be archived. If the user has agreed to give that
// up, it waits only for hosts that are alive and making progress.
func (c *controller) awaitsWAL(cluster *model.Cluster, l *model.Leadership, instances []model.Instance) bool {
	primary := l.PrimaryAmong(instances)
	if !cluster.Deleted.DiscardWAL {
		return cluster.LacksLastWAL(l, primary) || len(cluster.Status.Data.Unarchived) > 0
	}
	return (cluster.ArchivesLastWAL(l, primary) && !c.node.Observer.Host(primary.Host).Lost()) ||
		slices.ContainsFunc(cluster.Status.Data.Unarchived, func(w model.UnarchivedWAL) bool {
			return w.Error == "" && !c.node.Observer.Host(w.Host).Lost()
		})
}

// assignmentStatus reports whether the cluster has exactly the requested number of instances, none of them
// moving. It also returns the instances marked for removal.
func assignmentStatus(
	state State, cluster model.Cluster, instances []model.Instance, hasLeadership bool,
) (settled bool, leaving []model.Instance) {
	moving := false
	for _, i := range instances {
		moving = moving || isMoving(state, i)
		if i.Desired == model.DesiredRemoved {
			leaving = append(leaving, i)
		}
	}
	return hasLeadership && len(leaving) == 0 && len(instances) == cluster.Spec.Instances && !moving, leaving
}

// isMoving reports whether i is to be replaced by an instance on another host.
func isMoving(state State, i model.Instance) bool {
	host, known := state.Host(i.Host)
	return i.MoveTo != "" || (known && host.Drained)
}

func (c *controller) primaryHealthy(l model.Leadership, instances []model.Instance) bool {
	return slices.ContainsFunc(instances, func(i model.Instance) bool {
		report, age := c.node.Observer.report(i.Host, i.Name, c.electedAt)
		report.Primary = report.Primary || l.Phase == model.Following // the standby leader has all data too
		return i.Incarnation == l.Primary && isHealthyPrimary(report, age)
	})
}

// replacementsReady reports whether the moving instances can be removed. Every remaining standby
// must be in the sync rule or, if it is meant to be asynchronous, be streaming. If all moving instances are lost, their
// removal costs nothing, and only their replacements count: another standby may be lost too and waiting for its turn.
func replacementsReady(
	state State, cluster model.Cluster, instances []model.Instance, l model.Leadership, reports map[string]InstanceReport,
) bool {
	center := "" // the primary's
	allLost := true
	targets := map[string]bool{}
	for _, i := range instances {
		if i.Incarnation == l.Primary {
			center = dataCenterOf(state, i.Host)
		}
		if isMoving(state, i) {
			allLost = allLost && i.Lost
			targets[i.MoveTo] = true
		}
	}

	for _, i := range instances {
		if i.Desired == model.DesiredRemoved || isMoving(state, i) || i.Incarnation == l.Primary ||
			l.Rule.HasStandby(i.Incarnation) || (allLost && len(targets) > 0 && !targets[i.Host]) {
			continue
		}

		heard := reports[i.Name]
		streaming := heard.Age <= ha.ContactTimeout && heard.Report.Incarnation == i.Incarnation &&
			(heard.Report.Upstream != "" || (cluster.Spec.Standby.Cluster != "" && heard.Report.State == ha.Running))
		shouldBeSync := l.Rule.Acks > 0 && !cluster.Spec.Tags[i.Name].AsyncOnly() &&
			!(cluster.Spec.Durability.AcrossDataCenters && dataCenterOf(state, i.Host) == center)
		if !streaming || shouldBeSync {
			return false
		}
	}
	return l.NextRule == nil
}

func dataCenterOf(state State, host string) string {
	h, _ := state.Host(host)
	return h.DataCenter
}

// desiredStateUpdates returns updated copies of the instances that must start or stop to match the spec.
func (c *controller) desiredStateUpdates(cluster model.Cluster, instances []model.Instance) (put []model.Instance) {
	want := model.DesiredRunning
	if cluster.Deleted != nil || cluster.Spec.Instances == 0 || cluster.IsHalted() {
		want = model.DesiredStopped
	}

	for _, i := range instances {
		if i.Desired != want && i.Desired != model.DesiredRemoved {
			i.Desired = want
			put = append(put, i)
		}
	}
	return put
}

// removable returns the leaving instances that no sync rule names and that are stopped, on a lost host, or have
// not reported for ha.HangTimeout. Their hosts set the data directories aside.
func (c *controller) removable(l model.Leadership, leaving []model.Instance) (removed []string) {
	for _, i := range leaving {
		inRule := inAnyRule(l, i.Incarnation)
		report, age := c.node.Observer.report(i.Host, i.Name, c.electedAt)
		stopped := report.Incarnation == i.Incarnation && age <= ha.ContactTimeout &&
			(report.State == ha.Down || report.State == ha.Absent)
		if !inRule && (stopped || age > ha.HangTimeout || c.node.Observer.Host(i.Host).Lost()) {
			removed = append(removed, i.Name)
		}
	}
	return removed
}

// stranded returns the instances of a new cluster whose hosts failed before bootstrap. They hold no data and
// can be placed elsewhere.
func (c *controller) stranded(instances []model.Instance) (removed []string) {
	for _, i := range instances { // agents do not report before bootstrap, so use the host's heartbeat
		if c.node.Observer.Host(i.Host).Lost() {
			removed = append(removed, i.Name)
		}
	}
	return removed
}

func primaryName(l model.Leadership, instances []model.Instance) string {
	for _, i := range instances {
		if i.Incarnation == l.Primary && l.Primary != "" {
			return i.Name
		}
	}
	return ""
}

// targetsSilentHost reports whether the plan uses a host whose heartbeats are overdue. Placement is
// permanent, so it is worth waiting until that host recovers or counts as dead.
func (c *controller) targetsSilentHost(plan placement.Plan) bool {
	return slices.ContainsFunc(plan.Add, func(a placement.Assignment) bool {
		return !c.node.Observer.Host(a.Host).Responsive()
	})
}

// candidates returns all hosts with their liveness, load and room.
func (c *controller) candidates(state State, cluster string) []placement.Host {
	status := c.node.Observer.Hosts()
	loads := c.hostLoads(state)
	rooms := c.hostRooms(state)

	var hosts []placement.Host
	for h := range state.Hosts() {
		hosts = append(hosts, placement.Host{
			Host:      h,
			Alive:     status[h.Name].Alive(),
			Faults:    status[h.Name].DiskFaults,
			Instances: loads[h.Name],
			Primaries: c.primariesOn(state, h.Name, cluster),
			Room:      rooms[h.Name],
		})
	}
	return hosts
}

func (c *controller) addInstances(cluster model.Cluster, plan placement.Plan, hasLeadership bool) proposal {
	if !hasLeadership && c.node.Clock() < c.node.settleUntil() {
		return nil // the first heartbeats are still arriving
	}

	chosen := choice{added: plan.Add}
	if !hasLeadership && plan.Add[0].Ordinal == 0 {
		chosen.primary = plan.Add[0].Host
	}
	c.choices[cluster.Name] = chosen

	return func(ctx context.Context) error {
		var put []model.Instance
		var events []model.Event
		for _, a := range plan.Add {
			i := a.Instance(cluster.Name, c.node.NewIncarnation())
			put = append(put, i)
			events = append(events, model.Event{
				Severity: model.SeverityInfo,
				Cluster:  cluster.Name,
				Instance: i.Name,
				Host:     i.Host,
				Kind:     model.EventInstancePlaced,
				Message:  i.Name + " was placed on host " + i.Host,
			})
			if a.Overcommits {
				events = append(events, model.Event{
					Severity: model.SeverityWarning,
					Cluster:  cluster.Name,
					Instance: i.Name,
					Host:     i.Host,
					Kind:     model.EventHostOvercommitted,
					Message:  i.Host + " has no room for " + i.Name + ", but takes it to replace a lost instance",
				})
			}
		}

		return c.node.Proposer.SetInstances(ctx, cluster.Name, put, nil, events)
	}
}

// markForRemoval marks the named instances for removal. They are deleted after they have left the sync rule.
func (c *controller) markForRemoval(cluster string, instances []model.Instance, remove []string) proposal {
	return func(ctx context.Context) error {
		var put []model.Instance
		var events []model.Event
		for _, i := range instances {
			if slices.Contains(remove, i.Name) {
				i.Desired = model.DesiredRemoved
				put = append(put, i)
				events = append(events, model.Event{
					Severity: model.SeverityInfo,
					Cluster:  cluster,
					Instance: i.Name,
					Host:     i.Host,
					Kind:     model.EventInstanceRemoving,
					Message:  i.Name + " is being removed from host " + i.Host,
				})
			}
		}

		return c.node.Proposer.SetInstances(ctx, cluster, put, nil, events)
	}
}

// bootstrap creates the Leadership of a new cluster. The first instance on a reachable host runs initdb.
func (c *controller) bootstrap(cluster model.Cluster, instances []model.Instance) proposal {
	for _, i := range instances {
		if c.node.Observer.Host(i.Host).State == model.HostUp {
			next := ha.NewLeadership(cluster.Name, cluster.Spec.Durability.Mode, i.Incarnation)
			next.Epoch = cluster.FirstEpoch()
			if cluster.Spec.Standby.Enabled() && len(cluster.Status.Replaced) == 0 {
				next.Phase = model.Following
			}

			return func(ctx context.Context) error {
				return c.node.Proposer.SetLeadership(ctx, model.Leadership{Cluster: cluster.Name}, next, []model.Event{{
					Severity: model.SeverityInfo,
					Cluster:  cluster.Name,
					Instance: i.Name,
					Host:     i.Host,
					Epoch:    next.Epoch,
					Kind:     model.EventClusterBootstrap,
					Message:  i.Name + " was chosen to initialize the cluster",
				}})
			}
		}
	}
	return nil
}

// NewIncarnation returns a random ID for a new incarnation of a data directory.
func NewIncarnation() model.Incarnation {
	const alphabet = "abcdefghijklmnopqrstuvwxyz0123456789"
	id := make([]byte, 8)
	_, _ = rand.Read(id) // documented never to fail
	for i := range id {
		id[i] = alphabet[int(id[i])%len(alphabet)]
	}
	return model.Incarnation(id)
}
