package backend

import (
	"slices"

	"github.com/pgctl/pgctl/node/discovery/names"
	"github.com/pgctl/pgctl/node/discovery/patroni"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/raftstore"
)

// checkDNSNames returns an error if a cluster would take a DNS name of another, of any team.
func checkDNSNames(state *raftstore.State, wanted *model.Cluster) error {
	return names.FromSettings(state.SettingValue).CheckCluster(wanted, slices.Collect(state.Clusters()))
}

// checkDiscoverySetting validates a change to the settings of DNS and of the Patroni API. It accepts other keys. The
// store cannot do this itself: servers of different versions must agree on which commands they refuse.
func checkDiscoverySetting(state *raftstore.State, key, value string) error {
	switch {
	case key == patroni.SettingPortOffset:
		return patroni.CheckPortOffset(value)
	case key == names.SettingUpdates:
		return model.Invalid(key, "this setting cannot be changed directly").
			WithHint("use pgctl dns enable-updates or pgctl dns disable-updates")
	case !names.IsSetting(key):
		return nil
	}
	if err := names.CheckSetting(key, value); err != nil {
		return err
	}
	return names.FromSettings(func(k string) string {
		if k == key {
			return value
		}
		return state.SettingValue(k)
	}).Check(slices.Collect(state.Clusters()))
}
