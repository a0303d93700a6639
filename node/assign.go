package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/placement"
)

// assign says what to change about which host carries which instance of a cluster; nil for nothing.
func (c *controller) assign(
	state State, cluster model.Cluster, instances []model.Instance, l model.Leadership, hasLeadership bool,
) func(context.Context) error {
	if put := c.desiredStateUpdates(cluster, instances); len(put) > 0 {
		return func(ctx context.Context) error {
			return c.node.Proposer.SetInstances(ctx, cluster.Name, put, nil, nil)
		}
	}
	if cluster.Deleted != nil {
		return c.expire(cluster)
	}
	if cluster.Spec.Instances == 0 {
		return nil
	}
	settled, leaving := assignmentStatus(state, cluster, instances, hasLeadership)
	if settled {
		return nil
	}
	if removed := c.removable(l, leaving); len(removed) > 0 {
		return func(ctx context.Context) error {
			return c.node.Proposer.SetInstances(ctx, cluster.Name, nil, removed, nil)
		}
	}
	if hasLeadership && l.Phase != model.Steady {
		return nil // one thing at a time
	}
	if removed := c.stranded(instances); !hasLeadership && len(removed) > 0 {
		return func(ctx context.Context) error {
			return c.node.Proposer.SetInstances(ctx, cluster.Name, nil, removed, nil)
		}
	}
	plan, placeErr := placement.Place(placement.Request{
		Cluster: cluster, Instances: instances, Primary: primaryName(l, instances), Hosts: c.candidates(state),
	})
	if message := fmt.Sprint(placeErr); placeErr != nil && len(plan.Add) == 0 && c.unplaced[cluster.Name] != message { // they are placed as soon as that is over
		c.unplaced[cluster.Name] = message
		return func(context.Context) error {
			c.node.Note(model.Event{Severity: model.SeverityWarning, Cluster: cluster.Name, Kind: "instance.unplaced", Message: message})
			return nil
		}
	}
	switch {
	case len(plan.Add) > 0 && c.targetsSilentHost(plan):
		return nil
	case len(plan.Add) > 0:
		return c.addInstances(cluster, plan, hasLeadership)
	case len(plan.Remove) > 0 && hasLeadership && !c.primaryHealthy(l, instances):
		return nil
	case len(plan.Remove) > 0:
		return c.markForRemoval(cluster.Name, instances, plan.Remove)
	case (len(plan.Evict) > 0 || plan.Switchover) && !replacementsReady(state, cluster, instances, l, c.node.Observer.Reports()):
		return nil
	case len(plan.Evict) > 0:
		c.warnOrphanedTags(cluster, plan.Evict)
		return c.markForRemoval(cluster.Name, instances, plan.Evict)
	case plan.Switchover && c.node.Clock()-c.switchoverAt[cluster.Name] >= switchoverRetryInterval:
		c.switchoverAt[cluster.Name] = c.node.Clock()
		c.requestSwitchover(cluster.Name, "it is to go: it hands over")
		return nil
	case plan.Switchover:
		return nil // nobody could take over; meanwhile it is looked after as ever
	case !hasLeadership && len(instances) > 0:
		return c.bootstrap(cluster, instances)
	}
	return nil
}

// warnOrphanedTags says that instances go of which the manifest says something: whoever is there in their place has another name.
func (c *controller) warnOrphanedTags(cluster model.Cluster, leave []string) {
	for _, name := range leave {
		if _, tagged := cluster.Spec.Tags[name]; tagged {
			c.node.Note(model.Event{
				Severity: model.SeverityWarning, Cluster: cluster.Name, Instance: name, Kind: "instance.untagged",
				Message: name + " leaves its host; what spec.pgctl.instances says of it does not hold for the one in its place: declare it for that one",
			})
		}
	}
}

// switchoverRetryInterval is how often a leader that is to go is asked to hand over.
const switchoverRetryInterval = 10 * time.Second

// retentionCommitInterval is how much of a retention a new Raft leader may have to count again.
const retentionCommitInterval = time.Hour

// expire removes a deleted cluster for good when its data was kept for as long as was asked for. That is counted, since a
// wall clock that is wrong would remove everything at once.
func (c *controller) expire(cluster model.Cluster) func(context.Context) error {
	seen, now := c.retention[cluster.Name], c.node.Clock()
	if seen.revision != cluster.Revision {
		seen = retentionTimer{revision: cluster.Revision, start: now}
		c.retention[cluster.Name] = seen
	}
	switch kept := now - seen.start; {
	case cluster.Deleted.Kept+kept >= cluster.Deleted.Keep:
		delete(c.retention, cluster.Name)
		return func(ctx context.Context) error { return c.node.Proposer.Purge(ctx, cluster.Name) }
	case kept-seen.proposed >= retentionCommitInterval:
		seen.proposed = kept // once, also when it is refused: not all hosts may know it yet
		c.retention[cluster.Name] = seen
		return func(ctx context.Context) error {
			return c.node.Proposer.NoteKept(ctx, cluster.Name, cluster.Revision, kept)
		}
	}
	return nil
}

// assignmentStatus says whether a cluster has the instances that it asks for and no others, where they may be, and which of
// them are leaving.
func assignmentStatus(state State, cluster model.Cluster, instances []model.Instance, hasLeadership bool) (settled bool, leaving []model.Instance) {
	drained := false
	for _, i := range instances {
		drained = drained || onDrainedHost(state, i)
		if i.Desired == model.DesiredRemoved {
			leaving = append(leaving, i)
		}
	}
	return hasLeadership && len(leaving) == 0 && len(instances) == cluster.Spec.Instances && !drained, leaving
}

func onDrainedHost(state State, i model.Instance) bool {
	host, known := state.Host(i.Host)
	return known && host.Drained
}

func (c *controller) primaryHealthy(l model.Leadership, instances []model.Instance) bool {
	return slices.ContainsFunc(instances, func(i model.Instance) bool {
		return i.Incarnation == l.Primary && isHealthyPrimary(c.node.Observer.report(i.Host, i.Name, c.electedAt))
	})
}

// replacementsReady says whether those that stay have taken over from those on drained hosts: commits wait for them, or they stream
// where commits wait for nobody, or not for them.
func replacementsReady(state State, cluster model.Cluster, instances []model.Instance, l model.Leadership, reports map[string]Heard) bool {
	center := "" // of the leader
	for _, i := range instances {
		if i.Incarnation == l.Primary {
			center = dataCenterOf(state, i.Host)
		}
	}
	for _, i := range instances {
		if i.Desired == model.DesiredRemoved || onDrainedHost(state, i) || i.Incarnation == l.Primary || l.Rule.HasStandby(i.Incarnation) {
			continue
		}
		heard := reports[i.Name]
		streaming := heard.Age <= ha.Fresh && heard.Report.Incarnation == i.Incarnation && heard.Report.Upstream != ""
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

// desiredStateUpdates are the instances whose wanted state has to follow the declaration.
func (c *controller) desiredStateUpdates(cluster model.Cluster, instances []model.Instance) (put []model.Instance) {
	want := model.DesiredRunning
	if cluster.Deleted != nil || cluster.Spec.Instances == 0 {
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

// removable are leaving instances that no rule names any more and whose server is down, or whose host
// has been silent for so long that nobody waits for it. What is left there is kept aside.
func (c *controller) removable(l model.Leadership, leaving []model.Instance) (removed []string) {
	for _, i := range leaving {
		inRule := i.Incarnation == l.Primary || i.Incarnation == l.Rule.Primary || ha.Joint(ha.Binding(&l), l.EffectiveRule()).HasStandby(i.Incarnation)
		report, age := c.node.Observer.report(i.Host, i.Name, c.electedAt) // a host that was never heard is silent since this observer began
		stopped := report.Incarnation == i.Incarnation && age <= ha.Fresh && (report.State == ha.Down || report.State == ha.Absent)
		if !inRule && (stopped || age > ha.DetectMost) {
			removed = append(removed, i.Name)
		}
	}
	return removed
}

// stranded are instances of a new cluster whose hosts were lost before there was any data: others can have them.
func (c *controller) stranded(instances []model.Instance) (removed []string) {
	ages := c.node.Observer.Hosts()
	for _, i := range instances { // nobody says anything about them yet
		age, heard := ages[i.Host]
		if !heard {
			_, age = c.node.Observer.report(i.Host, i.Name, c.electedAt)
		}
		if age > ha.DetectMost {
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

// targetsSilentHost says whether a host that is to get an instance is silent just now. Within DetectMost it is heard again, or
// another one is chosen: a worse place would be one for good.
func (c *controller) targetsSilentHost(plan placement.Plan) bool {
	ages := c.node.Observer.Hosts()
	return slices.ContainsFunc(plan.Add, func(a placement.Assignment) bool { return ages[a.Host] > ha.DetectLeast })
}

// candidates are the hosts as placement sees them.
func (c *controller) candidates(state State) []placement.Host {
	ages, loads := c.node.Observer.Hosts(), hostLoads(state)
	var hosts []placement.Host
	for h := range state.Hosts() {
		age, heard := ages[h.Name]
		hosts = append(hosts, placement.Host{Host: h, Alive: heard && age <= ha.DetectMost, Instances: loads[h.Name]})
	}
	return hosts
}

func (c *controller) addInstances(cluster model.Cluster, plan placement.Plan, hasLeadership bool) func(context.Context) error {
	if !hasLeadership && c.node.Clock() < c.node.settleUntil() {
		return nil // the hosts of a young group are still being heard for the first time
	}
	return func(ctx context.Context) error {
		var put []model.Instance
		var events []model.Event
		for _, a := range plan.Add {
			i := model.Instance{
				Name: fmt.Sprintf("%s-%d", cluster.Name, a.Ordinal), Cluster: cluster.Name, Ordinal: a.Ordinal, Host: a.Host,
				Incarnation: c.node.NewIncarnation(), Desired: model.DesiredRunning,
			}
			put = append(put, i)
			events = append(events, model.Event{
				Severity: model.SeverityInfo, Cluster: cluster.Name, Instance: i.Name, Host: i.Host, Kind: "instance.placed",
				Message: i.Name + " is placed on " + i.Host,
			})
		}
		return c.node.Proposer.SetInstances(ctx, cluster.Name, put, nil, events)
	}
}

// markForRemoval marks instances for removal; the rule lets go of them first.
func (c *controller) markForRemoval(cluster string, instances []model.Instance, remove []string) func(context.Context) error {
	return func(ctx context.Context) error {
		var put []model.Instance
		for _, i := range instances {
			if slices.Contains(remove, i.Name) {
				i.Desired = model.DesiredRemoved
				put = append(put, i)
			}
		}
		return c.node.Proposer.SetInstances(ctx, cluster, put, nil, nil)
	}
}

// bootstrap creates the leadership of a new cluster: its first instance on a host in contact makes the
// first data directory.
func (c *controller) bootstrap(cluster model.Cluster, instances []model.Instance) func(context.Context) error {
	ages := c.node.Observer.Hosts()
	for _, i := range instances {
		if age, heard := ages[i.Host]; heard && age <= ha.Fresh {
			next := ha.Found(cluster.Name, cluster.Spec.Durability.Mode, i.Incarnation)
			return func(ctx context.Context) error {
				return c.node.Proposer.SetLeadership(ctx, model.Leadership{Cluster: cluster.Name}, next, []model.Event{{
					Severity: model.SeverityInfo, Cluster: cluster.Name, Instance: i.Name, Host: i.Host, Epoch: 1, Kind: "cluster.founded",
					Message: i.Name + " makes the first data directory",
				}})
			}
		}
	}
	return nil
}
