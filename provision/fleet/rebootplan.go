package fleet

import (
	"context"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
)

// RebootPlan describes what Reboot will do.
type RebootPlan struct {
	Hosts     []string            `json:"hosts"`     // in reboot order, without duplicates
	Primaries map[string][]string `json:"primaries"` // by host, the clusters that switch over before it reboots

	// Stops has, by host, the clusters that accept no writes while it is down, or have to fail over.
	Stops map[string][]RebootStop `json:"stops,omitempty"`
	// Unlogged has, by cluster, the tables that the switchovers empty.
	Unlogged map[string]model.UnloggedTables `json:"unlogged,omitempty"`
}

// RebootStop is a cluster that no switchover can keep running through a reboot.
type RebootStop struct {
	Cluster string `json:"cluster"`
	Reason  string `json:"reason"`
}

// check refuses a plan that stops a cluster, unless force is set.
func (p RebootPlan) check(force bool) error {
	var clusters []string
	for _, host := range p.Hosts {
		for _, s := range p.Stops[host] {
			clusters = append(clusters, s.Cluster+" while "+host+" is down")
		}
	}
	if force || len(clusters) == 0 {
		return nil
	}
	return model.Errorf(model.CodeRefused, "no writes would be accepted by %s", strings.Join(clusters, ", ")).
		WithHint("--force accepts that; see pgctl whatif")
}

// planReboot asks what the loss of each host would do, and whether its primaries could be switched over. It fails if a
// reboot would cost the Raft quorum.
func (f *fleet) planReboot(ctx context.Context, hosts []string) (RebootPlan, error) {
	plan := RebootPlan{
		Hosts: hosts, Primaries: map[string][]string{}, Stops: map[string][]RebootStop{},
		Unlogged: map[string]model.UnloggedTables{},
	}
	settings, err := f.api.Settings(ctx)
	if err != nil {
		return plan, err
	}

	for _, host := range hosts {
		loss, err := f.lossOf(ctx, host)
		if err != nil {
			return plan, err
		}

		for _, c := range loss.Clusters {
			reason := c.Reason
			if c.LosesPrimary {
				reason, err = f.planSwitchover(ctx, &plan, host, c, settings)
			}
			if err != nil {
				return plan, err
			}
			if reason != "" {
				plan.Stops[host] = append(plan.Stops[host], RebootStop{Cluster: c.Name, Reason: reason})
			}
		}
	}
	return plan, nil
}

// planSwitchover adds the switchover of a cluster to plan, if it is possible. It returns why the cluster would stop all
// the same, or "".
func (f *fleet) planSwitchover(
	ctx context.Context, plan *RebootPlan, host string, c api.ClusterLoss, settings api.Settings,
) (string, error) {
	detail, err := f.api.Cluster(ctx, c.Name, client.ReadOptions{})
	if err != nil {
		return "", err
	}
	if len(detail.Instances) == 1 {
		return "it has one instance", nil
	}

	out, err := f.api.Switchover(client.DryRun(ctx), c.Name, beforeReboot)
	if code := model.CodeOf(err); code == model.CodeRefused || code == model.CodeConflict {
		return "it cannot be switched over: " + model.Message(err), nil
	} else if err != nil {
		return "", err
	}

	plan.Primaries[host] = append(plan.Primaries[host], c.Name)
	if out.Unlogged.AtRisk() {
		plan.Unlogged[c.Name] = out.Unlogged
	}
	needsStandby := detail.Cluster.Spec.Durability.Strict || detail.Cluster.Spec.HasFloor()
	if needsStandby && c.Reason != "" { // the next primary waits for the host
		return c.Reason, nil
	}
	return unlistedSuccessor(&detail, out.Successor, settings), nil
}

// unlistedSuccessor returns why applications may not find the primary of a cluster after a switchover to the named
// instance, or "".
func unlistedSuccessor(c *api.ClusterDetail, successor string, settings api.Settings) string {
	isUnlisted := func(i api.InstanceDetail) bool {
		return i.Name == successor && names.MayBeUnlisted(&c.Cluster, &i.Instance, c.Leadership, settings.Value)
	}
	if c.Leadership == nil || !slices.ContainsFunc(c.Instances, isUnlisted) {
		return ""
	}
	return successor + " would take over, which was added later, so applications with an older list of hosts lose " +
		"the primary for good; give them a new string from pgctl dsn " + c.Cluster.Name + ", and switch over once"
}
