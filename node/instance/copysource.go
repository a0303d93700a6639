package instance

import (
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
	primaryIsNear := isNear(v.Leadership.PrimaryAmong(v.Members).Host)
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
		case !primaryIsNear:
			address = hosts[m.Host].Address
		}
	}
	return address
}

// copySource returns the address from which to copy. After a failure with a standby, that is the primary's.
func (s *bootstrapSteps) copySource(task *node.Task) (address string, isStandby bool) {
	if !s.standbyFailed && s.liveStatus != nil {
		address = standbyToCopy(&task.View, task.Cluster.Spec.Tags, task.Hosts, s.liveStatus(s.self.Cluster))
	}
	if address == "" {
		return task.View.Source.StreamAddress(), false
	}
	return address, true
}
