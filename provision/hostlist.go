package provision

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/system/volume"
)

// HostList is the inventory that `pgctl up` reads; see examples/hosts.yaml.
type HostList struct {
	Installation string      `json:"installation"` // local name of the installation
	SSH          Route       `json:"ssh,omitempty"`
	DNS          DNS         `json:"dns,omitzero"`
	Postgres     Postgres    `json:"postgresql,omitzero"`
	Hosts        []HostEntry `json:"hosts"`

	ExtensionPackages []string `json:"extensionPackages,omitempty"` // for all hosts

	Production
}

// Postgres selects the PostgreSQL packages of all hosts. Both fields are optional.
type Postgres struct {
	Versions   []int  `json:"versions,omitempty"`   // major versions; by default the distribution's own
	Repository string `json:"repository,omitempty"` // PGDG, or empty for the repositories that a host has
}

// PGDG names the package repository of the PostgreSQL project, https://apt.postgresql.org.
const PGDG = "pgdg"

func (p Postgres) check() error {
	for n, major := range p.Versions {
		if major < config.OldestMajor || major > 99 {
			return model.Invalid(fmt.Sprintf("postgresql.versions[%d]", n), "PostgreSQL %d is not supported", major).
				WithHint("use a major version from %d on", config.OldestMajor)
		}
	}
	switch {
	case p.Repository != "" && p.Repository != PGDG:
		return model.Invalid("postgresql.repository", "unknown repository %.80q", p.Repository).
			WithHint("use %s, or leave it out for the repositories that the hosts have", PGDG)
	case p.Repository == PGDG && len(p.Versions) == 0: // its default moves every year, so later hosts would differ
		return model.Invalid("postgresql.versions", "is required with repository %s", PGDG)
	}
	return nil
}

// DNS configures the DNS server of all daemons. Both fields are optional.
type DNS struct {
	Zone string `json:"zone,omitempty"` // stored in the setting db_hosted_zone
	Port int    `json:"port,omitempty"`
}

func (d DNS) check() error {
	if d.Port < 0 || d.Port > 65535 {
		return model.Invalid("dns.port", "invalid port %d", d.Port)
	}
	if names.CheckSetting(names.SettingZone, strconv.Quote(d.Zone)) != nil {
		return model.Invalid("dns.zone", "%q is not a domain name", d.Zone)
	}
	return nil
}

// HostEntry describes one host in a HostList.
type HostEntry struct {
	Name       string                 `json:"name"`
	Address    string                 `json:"address"` // IP address for applications and other hosts
	DataCenter string                 `json:"dataCenter,omitempty"`
	Labels     map[string]string      `json:"labels,omitempty"`
	Server     string                 `json:"server,omitempty"`  // whether it may be a Raft server: auto, always or never
	Witness    bool                   `json:"witness,omitempty"` // it is a Raft server, and gets no PostgreSQL
	SSH        Route                  `json:"ssh,omitempty"`
	DataDir    string                 `json:"dataDir,omitempty"`    // defaults to /var/lib/pgctl
	Pools      map[string]volume.Pool `json:"pools,omitempty"`      // storage pools by name
	KeepKernel bool                   `json:"keepKernel,omitempty"` // do not install sysctl settings

	ExtensionPackages []string `json:"extensionPackages,omitempty"` // in addition to those of the list
}

// Traits returns what the entry approves for its host.
func (h *HostEntry) Traits() model.HostTraits {
	policy := voters.PolicyOf(h.Server, h.Witness)
	return model.HostTraits{DataCenter: h.DataCenter, Labels: h.Labels, MayServe: string(policy), Witness: h.Witness}
}

// namePattern matches names that are valid as DNS labels and in file names.
var namePattern = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// ReadHostList parses and validates a YAML host list and fills in defaults, including each host's SSH route.
// Unknown fields are rejected. Errors have model.CodeInvalid and name the field.
func ReadHostList(text []byte) (*HostList, error) {
	var list HostList
	if err := yaml.UnmarshalStrict(text, &list); err != nil {
		problem := strings.TrimPrefix(err.Error(), "error unmarshaling JSON: while decoding JSON: ")
		return nil, model.Errorf(model.CodeInvalid, "%s", strings.TrimPrefix(problem, "json: "))
	}

	list.Installation = cmp.Or(list.Installation, "pgctl")
	if !namePattern.MatchString(list.Installation) {
		return nil, model.Invalid("installation", "invalid name %q: use 1 to 63 of a-z, 0-9 and -", list.Installation)
	}
	if len(list.Hosts) == 0 {
		return nil, model.Invalid("hosts", "at least one host is required")
	}
	if err := cmp.Or(list.DNS.check(), list.Postgres.check(), list.checkPackages(), list.check(list.Hosts)); err != nil {
		return nil, err
	}

	taken := map[string]bool{}
	addresses := map[netip.Addr]string{}
	for i := range list.Hosts {
		h := &list.Hosts[i]
		at := fmt.Sprintf("hosts[%d].", i)
		if !namePattern.MatchString(h.Name) {
			return nil, model.Invalid(at+"name", "invalid host name %q: use 1 to 63 of a-z, 0-9 and -", h.Name)
		}
		if taken[h.Name] {
			return nil, model.Invalid(at+"name", "duplicate host name %s", h.Name)
		}

		address, err := netip.ParseAddr(h.Address)
		if err != nil || address.IsUnspecified() || address.Zone() != "" {
			return nil, model.Invalid(at+"address", "invalid IP address %q for host %s", h.Address, h.Name).
				WithHint("use the IP address that applications and other hosts connect to; ssh.address may differ")
		}
		if other := addresses[address]; other != "" {
			return nil, model.Invalid(at+"address", "%s has the same address as %s", h.Name, other)
		}
		taken[h.Name] = true
		addresses[address] = h.Name

		if h.DataDir != "" && !isDirPath(h.DataDir) {
			return nil, model.Invalid(at+"dataDir", "%q is not an absolute directory path", h.DataDir)
		}
		for _, pool := range slices.Sorted(maps.Keys(h.Pools)) {
			if err := h.Pools[pool].Check(pool); err != nil {
				return nil, model.Invalid(at+"pools."+pool, "%w", err)
			}
		}

		if err := h.checkWitness(at); err != nil {
			return nil, err
		}

		h.DataCenter = cmp.Or(h.DataCenter, "default")
		h.SSH = h.SSH.Or(list.SSH).Or(Route{Address: h.Address})
		if h.SSH.Port < 0 || h.SSH.Port > 65535 {
			return nil, model.Invalid(at+"ssh.port", "invalid port %d", h.SSH.Port)
		}
	}
	return &list, nil
}

// checkWitness rejects what contradicts the role of a witness. at is the prefix of the entry's fields.
func (h *HostEntry) checkWitness(at string) error {
	switch {
	case h.Witness && voters.Policy(h.Server) == voters.Never:
		return model.Invalid(at+"server", "%s is a witness, which is always a server", h.Name)
	case h.Witness && len(h.Pools)+len(h.ExtensionPackages) > 0:
		return model.Invalid(at+"witness", "a witness runs no instances, so it can have no pools or extensionPackages")
	}
	return nil
}

// packagePattern matches the names of deb and rpm packages, but nothing that apt-get or dnf would take for an option, a
// file or, by a trailing hyphen, a removal.
var packagePattern = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9+._-]{0,126}[a-zA-Z0-9+]$`)

func (l *HostList) checkPackages() error {
	check := func(field string, names []string) error {
		for n, name := range names {
			if !packagePattern.MatchString(name) || strings.HasSuffix(name, ".rpm") || strings.HasSuffix(name, ".deb") {
				return model.Invalid(fmt.Sprintf("%s[%d]", field, n), "%.80q is not the name of a package", name).
					WithHint("use a name in the host's repositories, such as postgresql-15-cron")
			}
		}
		return nil
	}

	err := check("extensionPackages", l.ExtensionPackages)
	for i, h := range l.Hosts {
		err = cmp.Or(err, check(fmt.Sprintf("hosts[%d].extensionPackages", i), h.ExtensionPackages))
	}
	return err
}

func isDirPath(path string) bool {
	return filepath.IsAbs(path) && filepath.Clean(path) == path && path != "/"
}
