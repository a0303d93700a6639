// Package names derives the DNS names of clusters from the installation's settings. The settings and their
// placeholders are those of Zalando's Postgres Operator. All names are in lower case and have no trailing dot.
package names

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
)

// Keys of the settings. Except for SettingUpdates their values are JSON strings, and "" selects the default.
const (
	SettingZone          = "db_hosted_zone"
	SettingPrimaryFormat = "master_dns_name_format"
	SettingReplicaFormat = "replica_dns_name_format"
	SettingOldFormat     = "dns_name_format" // used if SettingPrimaryFormat is not set
	SettingUpdates       = "dns.updates"     // an object whose "address" is the server that receives updates
)

const (
	defaultZone   = "db.internal"
	defaultFormat = "{cluster}.{team}.{hostedzone}"
	zoneSuffix    = ".{hostedzone}"
	servicePrefix = "_postgresql._tcp."
	maxName       = 253 // RFC 1035, without the trailing dot
)

var (
	hostName = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$`)
	toLabel  = strings.NewReplacer("_", "-", ".", "-")
)

// valid reports whether name is a host name that leaves room for the prefix of its SRV record.
func valid(name string) bool {
	return len(servicePrefix)+len(name) <= maxName && hostName.MatchString(name)
}

// Scheme is the way in which an installation names its clusters.
type Scheme struct {
	Zone          string
	PrimaryFormat string
	ReplicaFormat string
	// Configured is true if a zone or an update server is set, so that applications can be expected to resolve the
	// names.
	Configured bool
}

// FromSettings returns the scheme for an installation's settings. value returns the JSON of a setting, or "".
func FromSettings(value func(key string) string) Scheme {
	get := func(key string) string {
		if raw := value(key); raw != "" && CheckSetting(key, raw) == nil {
			text, _ := decode(raw)
			return text
		}
		return ""
	}

	var updates struct{ Address string }
	if raw := value(SettingUpdates); raw != "" {
		_ = json.Unmarshal([]byte(raw), &updates) // an invalid value disables updates
	}

	zone := get(SettingZone)
	primary := cmp.Or(get(SettingPrimaryFormat), get(SettingOldFormat), defaultFormat)
	return Scheme{
		Zone:          cmp.Or(zone, defaultZone),
		PrimaryFormat: primary,
		ReplicaFormat: cmp.Or(get(SettingReplicaFormat), withSuffix(primary, "-repl")),
		Configured:    zone != "" || updates.Address != "",
	}
}

func withSuffix(format, suffix string) string {
	return strings.Replace(format, "{cluster}", "{cluster}"+suffix, 1)
}

func decode(value string) (text string, err error) {
	err = json.Unmarshal([]byte(value), &text)
	return strings.ToLower(strings.TrimSuffix(text, ".")), err
}

// IsSetting reports whether key is the zone or one of the name formats.
func IsSetting(key string) bool {
	return key == SettingZone || key == SettingPrimaryFormat || key == SettingReplicaFormat || key == SettingOldFormat
}

// CheckSetting validates the JSON value of a setting for which [IsSetting] is true. Errors have model.CodeInvalid.
func CheckSetting(key, value string) error {
	text, err := decode(value)
	switch {
	case err != nil:
		return model.Invalid(key, "%.40s is not a string", value)
	case text == "":
		return nil
	case key == SettingZone && !valid(text):
		return model.Invalid(key, "%.80q is not a domain name", text).WithHint("for example db.example.org")
	case key == SettingZone:
		return nil
	case !strings.Contains(text, "{cluster}") || !strings.HasSuffix(text, zoneSuffix):
		return model.Invalid(key, "%.80q must contain {cluster} and end with %s", text, zoneSuffix).
			WithHint("for example %s; set the domain in %s", defaultFormat, SettingZone)
	case Scheme{Zone: "zone"}.expand(text, &model.Cluster{Name: "name"}) == "":
		return model.Invalid(key, "%.80q does not yield a host name", text).
			WithHint("use letters, digits, dashes, dots, {cluster}, {team}, {namespace} and {hostedzone}")
	}
	return nil
}

// Names are the DNS names of a cluster. A name is empty if it would be too long, or if another cluster has it.
type Names struct {
	Primary       string
	Replica       string
	Pooler        string
	ReplicaPooler string
}

// All returns the names that are not empty.
func (n Names) All() []string {
	all := []string{n.Primary, n.Replica, n.Pooler, n.ReplicaPooler}
	return slices.DeleteFunc(all, func(name string) bool { return name == "" })
}

// Instance returns the name of one of the cluster's instances, or "" if there is none. It is a subdomain of the
// primary's name, so it cannot collide with a cluster that is called like the instance.
func (n Names) Instance(instance string) string {
	if name := instance + "." + n.Primary; valid(name) {
		return name
	}
	return ""
}

// Service returns the name of the SRV records (RFC 2782) for a host name.
func Service(name string) string { return servicePrefix + name }

// For returns the names of c, regardless of other clusters. A missing team or namespace counts as "default".
func (s Scheme) For(c *model.Cluster) Names {
	if model.IsFollower(c.Name) {
		return Names{}
	}
	return Names{
		Primary:       s.expand(s.PrimaryFormat, c),
		Replica:       s.expand(s.ReplicaFormat, c),
		Pooler:        s.expand(withSuffix(s.PrimaryFormat, "-pooler"), c),
		ReplicaPooler: s.expand(withSuffix(s.PrimaryFormat, "-pooler-repl"), c),
	}
}

func (s Scheme) expand(format string, c *model.Cluster) string {
	label := func(text string) string { return toLabel.Replace(strings.ToLower(cmp.Or(text, "default"))) }
	name := strings.ReplaceAll(format, "{cluster}", c.Name)
	name = strings.ReplaceAll(name, "{team}", label(c.Team))
	name = strings.ReplaceAll(name, "{namespace}", label(c.Namespace))
	name = strings.ReplaceAll(name, "{hostedzone}", s.Zone)
	if !valid(name) {
		return ""
	}
	return name
}

// Conflict is a name that Cluster does not get because Owner has it.
type Conflict struct{ Name, Cluster, Owner string }

// Assign returns the names of all clusters, by cluster. The API refuses changes that cause a conflict, but two
// concurrent ones can pass. The older cluster then keeps the name.
func (s Scheme) Assign(clusters []model.Cluster) (map[string]Names, []Conflict) {
	clusters = slices.Clone(clusters)
	slices.SortFunc(clusters, func(a, b model.Cluster) int {
		return cmp.Or(a.Status.Created.Compare(b.Status.Created), strings.Compare(a.Name, b.Name))
	})

	assigned := make(map[string]Names, len(clusters))
	owners := map[string]string{}
	var conflicts []Conflict
	for i := range clusters {
		c := &clusters[i]
		n := s.For(c)
		for _, name := range []*string{&n.Primary, &n.Replica, &n.Pooler, &n.ReplicaPooler} {
			if owner, taken := owners[*name]; taken {
				conflicts = append(conflicts, Conflict{Name: *name, Cluster: c.Name, Owner: owner})
				*name = ""
			} else if *name != "" {
				owners[*name] = c.Name
			}
		}
		assigned[c.Name] = n
	}
	return assigned, conflicts
}

// Check fails if the scheme gives one name two meanings: with model.CodeInvalid if it does so for any single cluster,
// and with model.CodeConflict if for two of the given ones.
func (s Scheme) Check(clusters []model.Cluster) error {
	if _, conflicts := s.Assign([]model.Cluster{{Name: "example", Team: "team"}}); len(conflicts) > 0 {
		return model.Errorf(model.CodeInvalid, "the replica name must differ from a cluster's other DNS names")
	}
	if _, conflicts := s.Assign(clusters); len(conflicts) > 0 {
		c := conflicts[0]
		return model.Errorf(model.CodeConflict, "clusters %s and %s would both have the DNS name %s",
			c.Owner, c.Cluster, c.Name)
	}
	return nil
}

// CheckCluster returns a model.CodeConflict error if creating or changing wanted would claim a name of another cluster.
// existing includes deleted clusters, which keep their names until they are purged.
func (s Scheme) CheckCluster(wanted *model.Cluster, existing []model.Cluster) error {
	n := s.For(wanted)
	unchanged := func(c model.Cluster) bool { return c.Name == wanted.Name && s.For(&c) == n }
	if slices.ContainsFunc(existing, unchanged) {
		return nil
	}

	claimed := n.All()
	for i := range existing {
		other := &existing[i]
		for _, name := range s.For(other).All() {
			if other.Name != wanted.Name && slices.Contains(claimed, name) {
				return model.Errorf(model.CodeConflict, "the DNS name %s belongs to cluster %s", name, other.Name).
					At("metadata.name").WithHint("choose another name, or change the setting %s", SettingPrimaryFormat)
			}
		}
	}
	return nil
}

// HasStableAddress reports whether connection strings name the primary of c by a virtual IP or a DNS name, and not by a
// list of hosts. value looks up a setting.
func HasStableAddress(c *model.Cluster, value func(key string) string) bool {
	_, hasVirtualIP := c.Spec.VirtualIPs[model.ServicePrimary]
	return hasVirtualIP || FromSettings(value).Configured
}

// MayBeUnlisted reports whether applications may not find i as the primary of c, because their lists of hosts are older
// than i. value looks up a setting.
func MayBeUnlisted(c *model.Cluster, i *model.Instance, l *model.Leadership, value func(key string) string) bool {
	return i.IsNewcomer(l) && !HasStableAddress(c, value)
}
