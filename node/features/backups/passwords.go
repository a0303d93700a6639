package backups

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/raftstore"
)

// passwordSource returns the cluster of the same team that the new standby cluster c follows, or "".
func passwordSource(state *raftstore.State, c *model.Cluster) string {
	for source := range state.Clusters() {
		if source.Team != c.Team || source.Spec.Standby.Enabled() {
			continue
		}
		l, _ := state.Leadership(source.Name)
		from := c.Status.Data.Origin.Clone
		if from.Cluster == source.Name && from.UID == source.UID(l.SystemID) || streamsFrom(state, c.Spec.Standby, &source) {
			return source.Name
		}
	}
	return ""
}

// streamsFrom reports whether all addresses of s are those of source.
func streamsFrom(state *raftstore.State, s model.Standby, source *model.Cluster) bool {
	addresses, err := s.Addresses()
	if err != nil || slices.ContainsFunc(addresses, func(a model.Address) bool { return a.Port != source.Status.Port }) {
		return false
	}

	known := names.FromSettings(state.SettingValue).For(source).All()
	for _, ip := range source.Status.VirtualIPs {
		known = append(known, ip.Address)
	}
	for i := range state.Instances(source.Name) {
		host, _ := state.Host(i.Host)
		known = append(known, host.Name, host.Address)
	}
	return !slices.ContainsFunc(addresses, func(a model.Address) bool { return !slices.Contains(known, a.Host) })
}

// PasswordWarnings names the roles that get another password when a standby cluster is promoted, in the plans of its
// creation and its promotion. current is nil for a new cluster. It must follow Prepare.
func PasswordWarnings(state *raftstore.State, current, wanted *model.Cluster) []string {
	roles := wanted.Spec.RolesWithPasswords()
	switch {
	case current == nil && wanted.Spec.Standby.Enabled():
		shared := state.SharedPasswords(wanted)
		roles = slices.DeleteFunc(roles, func(role string) bool {
			_, provided := state.NamedSecret(wanted.Owner(), secrets.PasswordName(state.SettingValue, wanted, role))
			return !provided && slices.ContainsFunc(shared, func(s model.Secret) bool { return s.User == role })
		})
	case current != nil && current.Spec.Standby.Enabled() && !wanted.Spec.Standby.Enabled():
		roles = slices.DeleteFunc(roles, func(role string) bool { return state.HasSourcePassword(current, role) })
	default:
		return nil
	}

	if len(roles) == 0 {
		return nil
	}
	return []string{"at the promotion, these roles get the passwords in their secrets, which may differ from those " +
		"in the source: " + strings.Join(roles, ", ")}
}
