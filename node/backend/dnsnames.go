package backend

import (
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/raftstore"
)

// checkDNSNames returns an error if a cluster would take a DNS name of another, of any team.
func checkDNSNames(state *raftstore.State, wanted *model.Cluster) error {
	scheme := names.FromSettings(state.SettingValue)
	if current, ok := state.Cluster(wanted.Name); ok && scheme.For(&current) == scheme.For(wanted) {
		return nil // without copying all clusters, which a git source would do once per manifest
	}
	return scheme.CheckCluster(wanted, slices.Collect(state.Clusters()))
}

// checkNameSetting returns an error if a change to a setting would give two clusters the same DNS name.
func checkNameSetting(state *raftstore.State, key, value string) error {
	if !names.IsSetting(key) {
		return nil
	}
	return names.FromSettings(func(k string) string {
		if k == key {
			return value
		}
		return state.SettingValue(k)
	}).Check(slices.Collect(state.Clusters()))
}
