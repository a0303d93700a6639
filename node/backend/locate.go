package backend

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/node/server"
)

// locate adds to a plan where the cluster will be found: its DNS name and the hosts of its new instances.
func (m *manifests) locate(current, wanted *model.Cluster, plan *server.Plan) {
	stored := m.store.State()
	plan.DNSName = names.FromSettings(stored.SettingValue).For(wanted).Primary
	if current != nil && wanted.Spec.Instances <= current.Spec.Instances {
		return
	}
	plan.NewHosts = wanted.Reserved // see CheckLimits
	plan.Warnings = append(plan.Warnings, lowSpaceWarnings(stored, wanted)...)
}
