package instance

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
)

// maxSourceLag is how many bytes a standby may lag and still be copied. The primary must have the WAL that follows.
const maxSourceLag = 16 << 20

// standbyToCopy returns the address of a standby that can spare the primary a copy, or "". It prefers one in the own
// data center. Only a standby that the primary sees streaming counts: another may have been promoted by hand.
func standbyToCopy(
	v *ha.InstanceView, tags map[string]model.Tags, hosts map[string]model.Host, live []api.LiveStatus,
) (address string) {
	if v.Leadership.Phase != model.Steady || v.Source.Incarnation != v.Leadership.Primary || v.Source.Via != "" {
		return ""
	}

	isNear := func(host string) bool { return hosts[host].DataCenter == hosts[v.Self.Host].DataCenter }
	primary := v.Leadership.PrimaryAmong(v.Members)
	for _, m := range v.Members {
		current := slices.ContainsFunc(live, func(l api.LiveStatus) bool {
			l = l.Current()
			return l.Incarnation == m.Incarnation && l.Open && !l.Lagging && l.Timeline == v.Source.Timeline &&
				l.LagBytes != nil && *l.LagBytes < maxSourceLag
		})
		switch {
		case !current, m.Damaged(), m.Reinit, tags[m.Name].Delay > 0, !slices.Contains(v.Source.Streaming, m.Incarnation):
		case isNear(m.Host):
			return hosts[m.Host].Address
		case !isNear(primary.Host) || primary.Damaged():
			address = hosts[m.Host].Address
		}
	}
	return address
}

// sourceName identifies the source of a copy; see control.Instance.Copy.
func sourceName(address string, port int) string { return fmt.Sprint(address, " ", port) }

// sourceInUse returns the address of the source with a name if that is the primary or streams from it, or else "".
func sourceInUse(v *ha.InstanceView, hosts map[string]model.Host, name string) string {
	addresses := []string{v.Source.StreamAddress()}
	for _, m := range v.Members {
		if slices.Contains(v.Source.Streaming, m.Incarnation) {
			addresses = append(addresses, hosts[m.Host].Address)
		}
	}

	for _, address := range addresses {
		if sourceName(address, v.Source.Port) == name {
			return address
		}
	}
	return ""
}

// copySource returns the address from which to copy. A copy that the previous daemon has started goes on, even if
// another source is better by now. After a failure with a standby, the address is the primary's.
func (s *bootstrapSteps) copySource(task *node.Task) (address string, isStandby bool) {
	address = sourceInUse(&task.View, task.Hosts, s.pg.CopySource())
	if address == "" && !s.standbyFailed && s.liveStatus != nil {
		address = standbyToCopy(&task.View, task.Cluster.Spec.Tags, task.Hosts, s.liveStatus(s.self.Cluster))
	}
	primary := task.View.Source.StreamAddress()
	address = cmp.Or(address, primary)
	return address, address != primary
}

// damagedSource returns the instance at an address if it is damaged, and otherwise nil.
func damagedSource(task *node.Task, address string) *model.Instance {
	for _, m := range task.View.Members {
		if m.Damaged() && task.Hosts[m.Host].Address == address {
			return &m
		}
	}
	return nil
}
