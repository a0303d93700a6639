package preflight

import (
	"cmp"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/discovery/patroni"
	"github.com/pgctl/pgctl/node/features/adoption/outcome"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/hba"
)

// Changes compares how the members look from outside with how they will as instances of planned. planned must have its
// FormerOwner, and the installation's defaults. The result is sorted by subject, and members with the same difference
// share an item. It fails if planned has an invalid parameter.
func (r *Result) Changes(planned *model.Cluster) (all []api.AdoptionChange, err error) {
	var predicted []outcome.Appearance
	for n, m := range r.examined {
		p := prediction{member: m, planned: planned, becomes: planned.Status.FormerOwner.Members[n]}
		p.hasLogicalSlots = len(r.examined[0].Server.LogicalSlots) > 0
		after, err := p.appearance()
		if err != nil {
			return nil, err
		}
		predicted = append(predicted, after)

		differences := outcome.Compare(m.Appearance, after)
		for _, d := range slices.Concat(differences, p.logins(), p.places(), p.services(), r.edits) {
			all = addChange(all, m.host.Name, d)
		}
	}
	all = append(all, r.darkChecks(predicted)...)

	slices.SortStableFunc(all, func(a, b api.AdoptionChange) int { return strings.Compare(a.Subject, b.Subject) })
	return all, nil
}

// darkChecks returns the health checks behind which a load balancer will have no server.
func (r *Result) darkChecks(predicted []outcome.Appearance) (all []api.AdoptionChange) {
	for _, path := range outcome.HealthChecks {
		passes := func(a outcome.Appearance) bool { return a.Traits[outcome.HealthCheck(path)] == outcome.Passes }
		var everyHost, passing []string
		for _, m := range r.examined {
			everyHost = append(everyHost, m.host.Name)
			if passes(m.Appearance) {
				passing = append(passing, m.host.Name)
			}
		}

		if len(passing) > 0 && !slices.ContainsFunc(predicted, passes) {
			all = append(all, api.AdoptionChange{
				Subject: "servers that pass /" + path, Before: outcome.List(passing), After: "none", Hosts: everyHost,
			})
		}
	}
	return all
}

func addChange(all []api.AdoptionChange, host string, d outcome.Difference) []api.AdoptionChange {
	if d.Before == d.After {
		return all
	}

	at := slices.IndexFunc(all, func(other api.AdoptionChange) bool {
		return other.Subject == d.Subject && other.Before == d.Before && other.After == d.After
	})
	if at < 0 {
		return append(all, api.AdoptionChange{Subject: d.Subject, Before: d.Before, After: d.After, Hosts: []string{host}})
	}
	all[at].Hosts = append(all[at].Hosts, host)
	return all
}

// A prediction tells what becomes of one member. The adoption fails if it finds a difference that this has missed.
type prediction struct {
	*member
	planned *model.Cluster
	becomes model.Member

	hasLogicalSlots bool // on the primary
}

// appearance returns the settings, and those traits that may differ.
func (p prediction) appearance() (outcome.Appearance, error) {
	settings, err := predictSettings(p.planned, p.member, p.becomes.Instance, p.hasLogicalSlots)
	if err != nil {
		return outcome.Appearance{}, err
	}
	after := outcome.Appearance{Settings: settings, Defaults: p.Appearance.Defaults, Traits: map[string]string{}}

	p.predictNetwork(after.Traits)
	after.Traits[outcome.SocketAccess] = predictSocketAccess(&after)
	after.Traits[outcome.Extensions] = p.predictExtensions(&after)
	after.Traits[outcome.Slots] = p.predictSlots()
	for role, flags := range p.planned.Spec.Roles() {
		after.Traits[outcome.Role(role)] = predictAttributes(flags)
	}
	if tls := p.planned.Spec.HostTLS; tls.Cert == "" {
		after.Traits[outcome.Certificate] = "(issued by pgctl)"
	} else if !p.Server.isOn("ssl") || tls.Cert != foreign.Resolve(p.Directory.Path, p.Server.Current["ssl_cert_file"]) {
		after.Traits[outcome.Certificate] = "(that in " + tls.Cert + ")"
	}
	return after, nil
}

func (p prediction) predictNetwork(traits map[string]string) {
	spec := &p.planned.Spec
	if addresses := outcome.List(spec.ListensOn(p.host.Address)); addresses != outcome.List(p.Server.Addresses) {
		traits[outcome.Listeners] = addresses
	}
	for _, address := range p.becomes.VirtualIPs {
		if !slices.Contains(spec.VirtualIPs[model.ServicePrimary], address) {
			traits[outcome.VirtualIP(address)] = outcome.Absent
		}
	}

	traits[outcome.APIListeners] = apiSockets(spec, p.host.Address)
	leadership := p.planned.AdoptedLeadership()
	for _, path := range outcome.HealthChecks {
		passes := patroni.PassesWhenHealthy(p.planned, &leadership, p.becomes.Instance, p.becomes.Incarnation, path)
		traits[outcome.HealthCheck(path)] = outcome.Answer(passes)
	}
}

// apiSockets returns outcome.APIListeners. One socket serves both families.
func apiSockets(spec *model.ClusterSpec, hostAddress string) string {
	addresses := strings.Join(spec.PatroniListensOn(hostAddress), ",")
	return outcome.List(outcome.SplitList(strings.NewReplacer("*", "::", "localhost", "127.0.0.1").Replace(addresses)))
}

// predictSocketAccess relies on pgctl's own directory being public.
func predictSocketAccess(after *outcome.Appearance) string {
	text, _ := after.Setting("unix_socket_permissions")
	if mode, err := strconv.ParseUint(text, 0, 32); err == nil && fs.FileMode(mode)&outcome.OthersMayWrite == 0 {
		return outcome.SomeUsers
	}
	return outcome.EveryUser
}

// predictExtensions adds those with which pgctl shows statements and logs.
func (p prediction) predictExtensions(after *outcome.Appearance) string {
	extensions := outcome.SplitList(p.Appearance.Traits[outcome.Extensions])
	libraries := after.Settings["shared_preload_libraries"]
	if libraries == chosenByPgctl || strings.Contains(libraries, "pg_stat_statements") {
		extensions = append(extensions, "pg_stat_statements")
	}
	if strings.Contains(after.Settings["log_destination"], "csvlog") {
		extensions = append(extensions, "file_fdw")
	}
	return outcome.List(extensions)
}

// predictAttributes returns those of a declared role, which loses all that its flags omit.
func predictAttributes(flags []string) string {
	var attributes []string
	canLogIn := true
	for _, flag := range flags {
		switch flag := strings.ToUpper(flag); {
		case flag == "NOLOGIN":
			canLogIn = false
		case flag == "NOINHERIT", flag != "INHERIT" && !strings.HasPrefix(flag, "NO"):
			attributes = append(attributes, flag)
		}
	}

	if canLogIn {
		attributes = append(attributes, "LOGIN")
	}
	return outcome.List(attributes)
}

func (p prediction) predictSlots() string {
	slots := outcome.SplitList(p.Appearance.Traits[outcome.Slots])
	return outcome.List(slices.AppendSeq(slots, maps.Keys(p.planned.Spec.Slots)))
}

// logins shows only the lines that differ, since the files can be long.
func (p prediction) logins() []outcome.Difference {
	spec := &p.planned.Spec
	rules := withoutOptions(spec.HBA)
	if len(rules) == 0 {
		rules = []string{"(pgctl's default rules)"}
	}

	all := []outcome.Difference{
		compareLines(outcome.HBA, withoutOptions(slices.DeleteFunc(slices.Clone(p.Server.HBA), isOwnRule)), rules),
		compareLines(outcome.Ident, slices.DeleteFunc(slices.Clone(p.Server.Ident), isOwnMapping), spec.Ident),
	}
	for _, role := range spec.RolesWithPasswords() {
		if _, exists := p.Appearance.Traits[outcome.Role(role)]; exists {
			all = append(all, outcome.NewPassword(role))
		}
	}

	if p.Server.isOn("ssl") && p.Server.Current["ssl_ca_file"] == "" {
		all = append(all, outcome.Difference{
			Subject: "CAs of client certificates", Before: "none", After: cmp.Or(spec.HostTLS.CA, "(pgctl's)"),
		})
	}
	ownRoles := outcome.List([]string{config.AgentRole, config.RescueRole, config.ReplicationRole})
	return append(all, outcome.Difference{Subject: "roles that only pgctl can log in as", After: ownRoles})
}

// withoutOptions returns lines of pg_hba.conf up to their methods. The rest may hold secrets.
func withoutOptions(lines []string) (rules []string) {
	isOption := func(field hba.Field) bool { return strings.Contains(field.String(), "=") }
	for _, line := range lines {
		record, _ := hba.Split(line) // the host or the manifest has checked the quotes
		rules = append(rules, slices.DeleteFunc(record, isOption).String())
	}
	return rules
}

func compareLines(subject string, before, after []string) outcome.Difference {
	onlyIn := func(lines, other []string) string {
		isCommon := func(line string) bool { return slices.Contains(other, line) }
		return strings.Join(slices.DeleteFunc(slices.Clone(lines), isCommon), "; ")
	}

	d := outcome.Difference{Subject: subject, Before: onlyIn(before, after), After: onlyIn(after, before)}
	if d.Before == d.After && !slices.Equal(before, after) {
		d.After = "(the same lines in another order)"
	}
	return d
}

// places returns what scripts and backup tools may know by its path.
func (p prediction) places() []outcome.Difference {
	const inPool = "(in pgctl's storage pool)"
	d := &p.Directory
	data := outcome.Difference{Subject: "data directory", Before: d.Path, After: inPool}
	if link := instance.DataLink(p.DataDir, p.planned); link != "" {
		data.After = link
	}

	log := outcome.Difference{Subject: "server log", Before: "(standard error)", After: inPool}
	if collects, _ := p.Appearance.Setting("logging_collector"); config.IsOn(collects) {
		dir, _ := p.Appearance.Setting("log_directory")
		log.Before = foreign.Resolve(d.Path, dir)
	}

	wal := outcome.Difference{Subject: "WAL directory", Before: d.WAL, After: d.WAL}
	switch spec := &p.planned.Spec; {
	case spec.WALVolume.Pool != "":
		wal.After = "(in the pool " + spec.WALVolume.Pool + ")"
	case spec.WALDirectory != "":
		wal.After = "(below " + filepath.Join(spec.WALDirectory, "wal") + ")"
	case d.WAL != "":
		wal.After = "(the same until the instance is rebuilt, and then in the data directory)"
	}
	return []outcome.Difference{data, log, wal}
}

// services returns what else runs for the member, or knows it by its name.
func (p prediction) services() (all []outcome.Difference) {
	add := func(subject, before, after string) {
		all = append(all, outcome.Difference{Subject: subject, Before: before, After: after})
	}

	if command := p.planned.Spec.ArchiveCommand; p.Server.Current["archive_mode"] != "off" {
		add("archive_command", redact.Command(p.Server.Current["archive_command"]), redact.Command(command))
		if command != "" {
			add("further variables in the environment of the archive command", outcome.List(p.Environment), "")
		}
	}
	for _, c := range p.Companions {
		add("service "+c.Unit, "running", "stopped")
	}
	if p.Patroni == nil {
		return all
	}

	_, port := p.Patroni.API.Endpoint()
	add("port of the health checks", strconv.Itoa(port), strconv.Itoa(p.planned.Spec.PatroniPort))
	if p.Patroni.API.TLS {
		add("TLS of the health checks (HAProxy's check-ssl)", "on", "off")
	}
	if p.Patroni.hasCallbacks() {
		add("Patroni's callbacks, pre_promote and before_stop", "run", "(do not run; see webhooks and virtual IPs)")
	}
	add("members in patronictl list", "all", "none")
	add("name in pg_stat_replication", "(the member's)", "(pgctl.INSTANCE.INCARNATION@EPOCH)")
	add("slots of the standbys", "(the members' names)", "(pgctl_INCARNATION)")
	return all
}
