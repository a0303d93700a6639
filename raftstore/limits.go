package raftstore

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/hashicorp/go-memdb"

	"github.com/pgctl/pgctl/model"
)

// SettingTeamLimits is a JSON object with the model.TeamLimits of each team. Those of AnyTeam apply to each team that
// has no entry.
const (
	SettingTeamLimits = "team_limits"
	AnyTeam           = "*"
)

// TeamLimits returns the limits of a team. Clusters without a team have none.
func (s *State) TeamLimits(team string) model.TeamLimits { return teamLimits(s.txn, team) }

// CheckLimits returns the error with which PutCluster would refuse next for exceeding its team's limits, once the
// clusters in earlier have been stored.
func (s *State) CheckLimits(next *model.Cluster, earlier ...model.Cluster) error {
	return checkLimits(s.txn, next, earlier...)
}

func teamLimits(txn *memdb.Txn, team string) model.TeamLimits {
	var all map[string]model.TeamLimits
	if s := get[Setting](txn, settingsTable, SettingTeamLimits); s != nil && team != "" {
		_ = json.Unmarshal([]byte(s.Value), &all) // validated by the API
	}
	if own, ok := all[team]; ok {
		return own
	}
	return all[AnyTeam]
}

func checkLimits(txn *memdb.Txn, next *model.Cluster, earlier ...model.Cluster) error {
	limits := teamLimits(txn, next.Team)
	if limits.Instances == nil && limits.Storage == "" {
		return nil
	}
	add := func(u *model.Usage, c *model.Cluster) {
		n := c.Spec.Instances
		if n == 0 { // a stopped cluster keeps its data
			n = count(txn, instancesTable, c.Name+"\x00")
		}
		u.Add(n, c)
	}
	all := map[string]*model.Cluster{}
	for c := range rows[model.Cluster](txn, clustersTable, "id_prefix", "") {
		all[c.Name] = c
	}
	for i := range earlier {
		all[earlier[i].Name] = &earlier[i]
	}
	var before, after model.Usage
	for _, name := range slices.Sorted(maps.Keys(all)) { // the rounding of the sum must be the same on all servers
		c := all[name]
		if c.Team != next.Team {
			continue
		}
		if add(&before, c); c.Name != next.Name {
			add(&after, c)
		}
	}
	add(&after, next)
	return limits.Check(next, before, after)
}

// checkHostAllowed refuses to place an instance of c on a host that its team may not use.
func checkHostAllowed(t *tx, c *model.Cluster, host string) error {
	h := cmp.Or(find[model.Host](t, hostsTable, host), &model.Host{Name: host})
	if !teamLimits(t.txn, c.Team).Allows(h) {
		return model.Errorf(model.CodeRefused, "team %s may not use host %s", c.Team, host).At("host")
	}
	return nil
}
