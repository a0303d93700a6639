package plain

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/hba"
)

// Keys of Request.Files.
const (
	confFile  = "pgdata/postgresql.conf"
	hbaFile   = "pgdata/pg_hba.conf"
	identFile = "pgdata/pg_ident.conf"
)

const header = "# This server has left pgctl. The file is yours to edit.\n"

// agentSettings serve pgctl's agent, or reflect a passing state. They return to the manifest's value or the default.
var agentSettings = []string{
	"allow_alter_system", "archive_command", "archive_mode", "autovacuum_naptime", "restart_after_crash",
	"restore_command", "wal_init_zero", "wal_recycle", "wal_retrieve_retry_interval",
}

// settings holds the lines of a postgresql.conf by name.
type settings map[string]string

func (s settings) set(name, value string) { s[name] = config.Line(name, value) }

func (s settings) isOn(name string) bool { return s[name] == config.Line(name, "on") }

func (s settings) String() string { return header + strings.Join(slices.Sorted(maps.Values(s)), "") }

// deriveFiles returns the server's configuration, given that of the open instance.
func (r Request) deriveFiles(rendered config.Files, spec *model.ClusterSpec) (map[string]string, error) {
	s := settings{}
	for line := range strings.Lines(strings.ReplaceAll(rendered.Conf, r.Dir.From, r.Dir.To)) {
		if name, _, ok := strings.Cut(line, " = "); ok {
			s[name] = line
		}
	}

	const readOnly = "default_transaction_read_only"
	switch {
	case !rendered.Intact() || !s.isOn(config.OpenSetting):
		return nil, model.Errorf(model.CodeConflict, "%s is closed to clients or being reconfigured", r.Instance).
			WithHint("try again when the cluster is healthy")
	case s.isOn(readOnly) && config.Value(spec.Parameters, readOnly) == "":
		return nil, model.Errorf(model.CodeRefused, "%s refuses writes, and would do so for good", r.Instance).
			WithHint("pgctl status shows why")
	}

	r.adjust(s, spec)
	return map[string]string{
		confFile:  s.String(),
		hbaFile:   deriveHBA(rendered.HBA, spec),
		identFile: header + withoutHeader(rendered.Ident) + r.ownMapping(),
	}, nil
}

// ownMapping returns the line of pg_ident.conf that lets Start log in as the server's user.
func (r Request) ownMapping() string {
	if r.User == "" {
		return ""
	}
	return config.AgentMapping(r.User, config.AgentRole)
}

func (r Request) adjust(s settings, spec *model.ClusterSpec) {
	maps.DeleteFunc(s, func(name, _ string) bool { return strings.HasPrefix(name, "pgctl.") })
	for _, name := range agentSettings {
		delete(s, name)
		if value := config.Value(spec.Parameters, name); value != "" {
			s.set(name, value)
		}
	}

	s.set("unix_socket_directories", strings.Join(r.SocketDirs, ","))
	s.set("primary_conninfo", r.conninfo())
	s.set("primary_slot_name", r.Role.Slot)
	s.set("synchronous_standby_names", r.Role.SyncNames)
	if r.Version.Major >= config.FailoverSlotsMajor {
		s.set("synchronized_standby_slots", r.Role.SyncSlots)
	}

	if tls := spec.HostTLS; spec.HasHostCertificates() && r.canUse(tls) {
		s.set("ssl_cert_file", tls.Cert)
		s.set("ssl_key_file", tls.Key)
		if tls.CA != "" {
			s.set("ssl_ca_file", tls.CA)
			s.set("ssl_crl_file", tls.CRL)
		}
	}
	if spec.ArchiveCommand != "" {
		s.set("archive_mode", "on")
		s.set("archive_command", spec.ArchiveCommand)
	}
	if s.isOn("logging_collector") { // the daemon has rotated the files so far
		s.set("log_filename", "postgresql-%a.log")
		s.set("log_rotation_age", "1d")
		s.set("log_truncate_on_rotation", "on")
	}
}

// conninfo verifies no certificate, whose expiry would stop the replication and with it all commits.
func (r Request) conninfo() string {
	if !r.Role.isStandby() {
		return ""
	}
	upstream := config.Upstream{
		Host:     r.Role.Upstream,
		Port:     r.Port,
		Name:     r.Instance,
		Passfile: filepath.Join(r.Dir.To, "passfile"),
	}.WithAnyCertificate()
	upstream.CA = "/nonexistent" // libpq would verify by ~/.postgresql/root.crt, if that exists
	return config.Conninfo(upstream)
}

// deriveHBA rejects the logins with a token, which must not fall through to a later line.
func deriveHBA(rendered string, spec *model.ClusterSpec) string {
	text := header
	if len(spec.SocketDirs) == 0 { // the socket is a new one, so this changes nobody's login
		text += "local all " + config.DefaultSuperuser + " peer\n"
	}

	lines := strings.Split(withoutHeader(rendered), "\n")
	for n, line := range lines {
		rule, _ := hba.Parse(line) // only a rule for LDAP fails, since it refers to a file
		if service, _ := rule.Option("pamservice"); service == config.PAMService {
			rule.Method = "reject"
			rule.Options = nil
			lines[n] = rule.String()
		}
	}
	return text + strings.Join(lines, "\n")
}

func withoutHeader(rendered string) string {
	_, rest, _ := strings.Cut(rendered, "\n")
	return rest
}
