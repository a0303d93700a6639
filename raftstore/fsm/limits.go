package fsm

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

// TeamLimits returns the limits of a team. The clusters without a team have only the allow list of AnyTeam.
func (s *State) TeamLimits(team string) model.TeamLimits { return teamLimits(s.txn, team) }

// CheckLimits returns the error with which PutCluster would refuse next for exceeding its team's limits, once the
// clusters in earlier have been stored.
func (s *State) CheckLimits(next *model.Cluster, earlier ...model.Cluster) error {
	return checkLimits(s.txn, next, earlier...)
}

func teamLimits(txn *memdb.Txn, team string) model.TeamLimits {
	var all map[string]model.TeamLimits
	if s := get[Setting](txn, settingsTable, SettingTeamLimits); s != nil {
		_ = json.Unmarshal([]byte(s.Value), &all) // validated by the API
	}

	if own, ok := all[team]; ok {
		return own
	}
	if team == "" {
		return model.TeamLimits{AllowList: all[AnyTeam].AllowList}
	}
	return all[AnyTeam]
}

// CheckAllowed returns a CodeRefused error unless caller may have pgctl act on references for a team. An admin may name
// anything. Others are confined to the team's allow list, the pools, the team's own instances, what its clusters name
// already, and known.
func (s *State) CheckAllowed(
	caller model.Caller, team string, references []model.Reference, known ...model.Reference,
) error {
	if caller.IsAdmin() || len(references) == 0 {
		return nil
	}

	for c := range s.Clusters() {
		if c.Team == team {
			known = append(known, c.Spec.References()...)
		}
	}

	list := s.TeamLimits(team).AllowList
	pools := slices.Collect(s.VirtualIPPools())
	for _, r := range references {
		same := func(other model.Reference) bool { return other.Kind == r.Kind && other.Value == r.Value }
		pooled := r.Kind == model.AddressReference && model.InPool(pools, r.Value)
		if !pooled && !list.Includes(r) && !slices.ContainsFunc(known, same) && !s.isOwnServer(team, r) {
			return model.Errorf(model.CodeRefused, "%s is not on the allow list of %s", r.Value, model.Owner(team).Describe()).
				At(r.Field).WithHint("an admin can add it to %s of %q in the setting %s", r.Kind, cmp.Or(team, AnyTeam),
				SettingTeamLimits)
		}
	}
	return nil
}

// isOwnServer reports whether r is the address of an instance of a team, as in an import from another of its clusters.
func (s *State) isOwnServer(team string, r model.Reference) bool {
	for c := range s.Clusters() {
		if c.Team != team || c.Deleted != nil || r.Kind != model.ServerReference {
			continue
		}
		for i := range s.Instances(c.Name) {
			host, _ := s.Host(i.Host)
			if own := (model.Address{Host: host.Address, Port: c.Status.Port}); r.Value == own.String() {
				return true
			}
		}
	}
	return false
}

// EffectiveLimits is like TeamLimits, with the defaults of the counts. The clusters without a team have none.
func (s *State) EffectiveLimits(team string) model.TeamLimits {
	if team == "" {
		return s.TeamLimits(team)
	}

	addresses := 0
	for p := range s.VirtualIPPools() {
		addresses += p.Size()
	}
	first, last := portRange(s.txn)
	return s.TeamLimits(team).WithDefaults(last-first+1, addresses)
}

// TeamUsage returns what counts towards the limits, by team.
func (s *State) TeamUsage() map[string]model.Usage {
	add := usageCounter(s)
	all := map[string]model.Usage{}
	for c := range s.Clusters() {
		u := all[c.Team]
		add(&u, &c)
		all[c.Team] = u
	}
	return all
}

// usageCounter returns the function that adds a cluster to a usage.
func usageCounter(s *State) func(*model.Usage, *model.Cluster) {
	pools := slices.Collect(s.VirtualIPPools())
	return func(u *model.Usage, c *model.Cluster) {
		n := c.Spec.Instances
		if n == 0 { // a stopped cluster keeps its data
			n = count(s.txn, instancesTable, c.Name+"\x00")
		}
		u.Add(n, c, pools)
	}
}

// levelOfSetting returns the feature level of a setting. A server that ignored a quota would store a cluster that the
// others refuse.
func levelOfSetting(key, value string) int {
	if key != SettingTeamLimits {
		return 1
	}

	var all map[string]model.TeamLimits
	_ = json.Unmarshal([]byte(value), &all) // validated by the API
	for _, limits := range all {
		if limits.HasQuotas() || len(limits.Classes) > 0 {
			return 2
		}
	}
	return 1
}

func (c PutSetting) minLevel() int { return levelOfSetting(c.Key, c.Value) }

func (s Setting) minLevel() int { return levelOfSetting(s.Key, s.Value) }

func checkLimits(txn *memdb.Txn, next *model.Cluster, earlier ...model.Cluster) error {
	if next.Owner() == model.NoTeam {
		return nil
	}

	state := &State{txn: txn}
	limits := state.EffectiveLimits(next.Team)
	add := usageCounter(state)
	all := map[string]*model.Cluster{}
	for c := range rows[model.Cluster](txn, clustersTable, "id_prefix", "") {
		if c.Team == next.Team {
			all[c.Name] = c
		}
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
		add(&before, c)
		if c.Name != next.Name {
			add(&after, c)
		}
	}
	add(&after, next)

	if err := limits.Check(next, before, after); err != nil {
		return err
	}
	if state.AwaitsRecovery(next) {
		return nil // it may have been over a quota before
	}
	return limits.CheckQuotas(next, before, after)
}

// AwaitsRecovery reports whether c is a lost cluster for which pgctl system recover has reserved the name.
func (s *State) AwaitsRecovery(c *model.Cluster) bool {
	lost := get[model.Reservation](s.txn, reservationsTable, c.Name)
	return lost != nil && lost.Port != 0 && lost.IsFor(c)
}

// checkHostAllowed refuses to place an instance of c on a host that its team may not use.
func checkHostAllowed(t *tx, c *model.Cluster, host string) error {
	h := cmp.Or(find[model.Host](t, hostsTable, host), &model.Host{Name: host})
	if !teamLimits(t.txn, c.Team).Allows(h) {
		return model.Errorf(model.CodeRefused, "team %s may not use host %s", c.Team, host).At("host")
	}
	return nil
}
