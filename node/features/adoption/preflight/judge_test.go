package preflight

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/adoption/outcome"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/source"
)

func healthyMember(n int, role string) *member {
	name := fmt.Sprint("db-", n)
	m := &member{host: model.Host{
		Name: name, Address: fmt.Sprint("10.0.0.", n), Subnets: []string{"10.0.0.0/24"},
		Postgres: []model.PostgresVersion{{Major: 15}},
	}}
	m.Unit = unit{Name: "patroni.service", KillMode: "process"}
	m.Directory = directory{
		Path: "/srv/main", Major: 15, Running: true, Pools: []string{""},
		ConfigFile: "/etc/postgresql/15/main/postgresql.conf",
	}
	m.Patroni = &patroniFacts{
		Scope: "15-main", Name: name, API: foreign.API{Listen: "0.0.0.0:8008"}, Status: foreign.Status{State: "running"},
		Cluster: clusterDocument{Members: []listedMember{{Name: name, Role: role}}}, Config: dynamicConfig{SyncMode: "true"},
	}
	m.Server = server{
		Description: source.Description{
			Version: 150010, SegmentBytes: 64 << 20, InRecovery: role != "leader",
			Settings: map[string]string{"work_mem": "8MB", "primary_conninfo": "password=sesame"},
		},
		SystemID: "7", Timeline: 3, Addresses: []string{m.host.Address, "127.0.0.1"}, HBA: []string{"local all all peer"},
		PublicSocket: true,
		Current: map[string]string{
			"port": "5432", "unix_socket_directories": "/var/run/postgresql/", "archive_mode": "on",
			"archive_command": "push %p", "data_checksums": "on", "fsync": "on", "full_page_writes": "on",
			"ssl": "on", "ssl_cert_file": "/etc/a.crt", "ssl_key_file": "/etc/a.key",
			"max_wal_senders": "10", "max_replication_slots": "10", "max_slot_wal_keep_size": "-1",
		},
	}
	m.Appearance = outcome.Appearance{
		Settings: m.Server.Settings,
		Defaults: map[string]string{"log_lock_waits": "off", "restart_after_crash": "on", "max_connections": "100"},
		Traits: map[string]string{
			outcome.APIListeners: m.host.Address, outcome.Listeners: m.host.Address + ",127.0.0.1",
			outcome.Certificate: "SHA-256 01", outcome.Extensions: "plpgsql", outcome.SocketAccess: outcome.EveryUser,
		},
	}
	return m
}

// A change spoils the primary or the standby of a healthy cluster.
type change func(p, s *member)

func judgeAfter(c change, manifest string) Result {
	p := healthyMember(2, "leader")
	s := healthyMember(1, "sync_standby")
	p.Server.Senders = []sender{{Name: "db-1", Sync: true}}
	p.Server.Slots = []slot{{Name: "db_1"}}
	c(p, s)

	request := api.AdoptionRequest{Name: "shop", Patroni: "http://db-1:8008", Manifest: manifest}
	j := judgement{request: request, members: []*member{s, p}}
	return j.result()
}

func unchanged(_, _ *member) {}

func archiveWith(command string) change {
	return func(p, s *member) {
		p.Server.Current["archive_command"] = command
		s.Server.Current["archive_command"] = command
	}
}

func mentions(lines []string, text string) bool {
	return strings.Contains(strings.Join(lines, "\n"), text)
}

// expect checks that each change, unlike the healthy cluster, puts its key into a list of the plan.
func expect(t *testing.T, list func(api.AdoptionPlan) []string, cases map[string]change) {
	t.Helper()
	for want, c := range cases {
		plan := judgeAfter(c, "").Plan
		if !mentions(list(plan), want) || mentions(list(judgeAfter(unchanged, "").Plan), want) {
			t.Errorf("want %q after the change only, got %q", want, list(plan))
		}
		if strings.Contains(fmt.Sprint(plan), "sesame") {
			t.Errorf("%s: the plan has a secret: %v", want, plan)
		}
	}
}

const ldapRule = `host all all all ldap ldapserver=a ldapbasedn="dc=a,dc=b" ldapbinddn="cn=pg"`

func TestRefusals(t *testing.T) {
	expect(t, func(p api.AdoptionPlan) []string { return p.Refusals }, map[string]change{
		"is down":           func(_, s *member) { s.facts = facts{Patroni: s.Patroni} },
		"behind":            func(p, _ *member) { p.Server.Senders[0].ReplayLag = 1 << 30 },
		"not streaming":     func(p, _ *member) { p.Server.Senders = nil },
		"slot db_3":         func(p, _ *member) { p.Server.Slots[0].Name = "db_3" },
		"system identifier": func(_, s *member) { s.Server.SystemID = "8" },
		"timeline 2":        func(_, s *member) { s.Server.Timeline = 2 },
		"second primary":    func(_, s *member) { s.Server.InRecovery = false },
		"Patroni's leader":  func(p, _ *member) { p.Server.InRecovery = true },
		"data_checksums":    func(_, s *member) { s.Server.Current["data_checksums"] = "off" },
		"pending restart":   func(_, s *member) { s.Patroni.Status.PendingRestart = true },
		"scheduled":         func(p, _ *member) { p.Patroni.Cluster.Switchover = &struct{}{} },
		"already paused":    func(_, s *member) { s.Patroni.Status.Paused = true },
		"Citus":             func(p, _ *member) { p.Patroni.Citus = true },
		"standby cluster":   func(p, _ *member) { p.Patroni.Cluster.Members[0].Role = "standby_leader" },
		"uses $BUCKET": func(p, s *member) {
			archiveWith("push %p ${BUCKET}")(p, s)
			p.Environment = []string{"BUCKET"}
		},
		"PostgreSQL 14":    func(p, _ *member) { p.Directory.Major = 14 },
		"no installation":  func(_, s *member) { s.host.Postgres = nil },
		"watchdog":         func(p, _ *member) { p.Patroni.StuckWatchdog = true },
		"cannot be paused": func(p, _ *member) { p.Patroni.CtlError = "not found" },
		"KillMode=mixed":   func(_, s *member) { s.Unit.KillMode = "mixed" },
		"systemd service":  func(_, s *member) { s.Unit = unit{} },
		"mount point":      func(_, s *member) { s.Directory.Mounts = []string{"/srv/main"} },
		"survive a rename": func(_, s *member) { s.Directory.FrailLinks = []string{"/srv/main/pg_wal"} },
		"no storage pool":  func(_, s *member) { s.host.EnforcingPools = []string{model.DefaultPool} },
		"belongs to pgctl": func(p, _ *member) { p.Directory.OfPgctl = true },
		"port 8008":        func(_, s *member) { s.taken = map[int]string{8008: "other"} },
		"differ in port":   func(_, s *member) { s.Server.Current["port"] = "5433" },
		"several members":  func(p, s *member) { s.host = p.host },
		"witness":          func(_, s *member) { s.host.Witness = true },
		"role pgctl":       func(p, _ *member) { p.Server.HasRole = true },
		"ssl_key_file is":  func(p, _ *member) { p.Server.Current["ssl_key_file"] = "server.key" },
		"into a script":    func(p, _ *member) { p.Server.Current["archive_command"] = "SECRET_KEY=sesame push %p" },
		"app.jwt_secret":   func(p, _ *member) { p.Server.Settings["app.jwt_secret"] = "sesame" },
		"RADIUS":           func(p, _ *member) { p.Server.HBA = []string{"host all all all radius radiussecrets=sesame"} },
		"cannot use /home": func(_, s *member) { s.Barred = []string{"/home/postgres"} },
		"home directory":   func(_, s *member) { s.Server.Tablespaces = []string{"/home/postgres/fast"} },
		"use $PGDATA":      func(p, s *member) { archiveWith("cp /srv/main/%p /wal")(p, s) },
		"make it absolute": func(p, s *member) {
			archiveWith("cp %p ../wal")(p, s)
			s.Directory.Path = "/data/main"
		},
		"also listen on 10.0.0.1": func(p, s *member) {
			p.Server.HBA = []string{"host all all 0.0.0.0/0 trust"}
			s.Server.Addresses = []string{"127.0.0.1"}
		},
		"several LDAP": func(p, _ *member) {
			p.Server.HBA = []string{ldapRule + ",ldapbindpasswd=sesame", ldapRule + ` "ldapbindpasswd=open sesame"`}
		},
	})
}

func TestWarnings(t *testing.T) {
	expect(t, func(p api.AdoptionPlan) []string { return p.Warnings }, map[string]change{
		"lease mode":                      func(p, _ *member) { p.Patroni.Config.SyncMode = "" },
		"stops pgbouncer.service on db-1": func(_, s *member) { s.Dependents = []string{"pgbouncer.service"} },
		"is not adopted":                  func(_, s *member) { s.Server.Senders = []sender{{Name: "reports"}} },
	})
}

func TestRisks(t *testing.T) {
	expect(t, func(p api.AdoptionPlan) []string { return p.Risks }, map[string]change{
		"failover can lose": func(p, _ *member) { p.Patroni.Config.SyncMode = "false" },
		"no standby is":     func(p, _ *member) { p.Server.Senders[0].Sync = false },
		"commit is local":   func(p, _ *member) { p.Server.Settings["synchronous_commit"] = "local" },
		"no data checksums": func(p, _ *member) { p.Server.Current["data_checksums"] = "off" },
		"is failing":        func(p, _ *member) { p.Server.ArchiveFails = true },
		"not archived":      func(p, _ *member) { p.Server.Current["archive_command"] = "/bin/true" },
		"inactive slot":     func(p, _ *member) { p.Server.Slots[0].Retained = 5 << 30 },
	})
}

const exampleDocuments = `{
	"Config": {"synchronous_mode": "quorum", "synchronous_mode_strict": true, "slots": {"wal": null, "db_1": {}}},
	"Cluster": {"members": [{"name": "db-2", "role": "leader", "tags": {"failover_priority": 3, "clonefrom": true}}]}}`

func TestDerivedCluster(t *testing.T) {
	got := judgeAfter(func(p, s *member) {
		if err := json.Unmarshal([]byte(exampleDocuments), p.Patroni); err != nil {
			t.Fatal(err)
		}
		p.Server.Slots = append(p.Server.Slots, slot{Name: "wal"})
		p.Server.HBA = []string{ldapRule + ` ldapbindpasswd="a ""#,b"`, "host all all all pam"}
		p.Server.Ident = []string{"ops root postgres"}
		p.Server.Addresses = []string{"0.0.0.0"}
		s.Server.Addresses = []string{"0.0.0.0"}
		p.Companions = []companion{{Program: "vip-manager", Unit: "vip.service", VirtualIP: "10.0.0.9"}}
		s.Server.Current["recovery_min_apply_delay"] = "60000"
		s.Directory.Pools = []string{"ssd"}
		s.host.Pools = []string{"ssd"}
	}, "")

	want := model.ClusterSpec{
		Version: 15, Instances: 2, Pool: "ssd", Port: 5432, PatroniPort: 8008, ArchiveCommand: "push %p",
		ListenAddresses: []string{"0.0.0.0"}, SocketDirs: []string{"/var/run/postgresql"},
		Parameters: map[string]string{
			"work_mem": "8MB", "max_wal_senders": "10", "max_replication_slots": "10", "max_slot_wal_keep_size": "-1",
			"log_lock_waits": "off",
		},
		InitDB:           map[string]string{"wal-segsize": "64"},
		HBA:              []string{ldapRule, "host all all all pam pamservice=postgresql"},
		Ident:            []string{"ops root postgres"},
		PatroniAddresses: []string{model.HostAddress},
		RunAsPostgres:    true,

		LDAPSecret: "shop-ldap-bind",
		HostTLS:    model.HostTLS{Cert: "/etc/a.crt", Key: "/etc/a.key"},
		Durability: model.Durability{Mode: model.Quorum, SyncNodes: 1, Strict: true},
		Slots:      map[string]model.Slot{"wal": {}},
		Tags:       map[string]model.Tags{"shop-0": {Priority: 2, CloneFrom: true}, "shop-1": {Delay: time.Minute}},
		VirtualIPs: map[model.Service][]string{model.ServicePrimary: {"10.0.0.9"}},
	}
	if !reflect.DeepEqual(got.Cluster.Spec, want) || got.Plan.Refusals != nil {
		t.Errorf("got  %+v\nwant %+v\nrefusals: %q", got.Cluster.Spec, want, got.Plan.Refusals)
	}
	if password := string(got.Secrets["shop-ldap-bind"]["password"]); password != `a "#,b` {
		t.Errorf("bind password = %q", password)
	}
	if units := fmt.Sprint(got.Plan.Owner.Members[0].OtherUnits); units != "[postgresql@15-main.service vip.service]" {
		t.Errorf("other units of the primary = %s", units)
	}
}

func TestWALStaysOnItsDisk(t *testing.T) {
	for wal, want := range map[string]string{"/wal/15/main": "/wal/pgctl-wal", "/wal": ""} {
		got := judgeAfter(func(p, s *member) {
			for _, m := range []*member{p, s} {
				m.Directory.WAL = wal
				m.Directory.WALRoot = walRootFor(wal, "/wal")
			}
		}, "")
		if got.Cluster.Spec.WALDirectory != want || !strings.Contains(changesOf(t, got), "WAL directory: "+wal+" -> ") {
			t.Errorf("with %s, got %q and\n%s", wal, got.Cluster.Spec.WALDirectory, changesOf(t, got))
		}
	}
}

func TestRelativeArchiveStaysInItsPlace(t *testing.T) {
	got := judgeAfter(archiveWith(`mkdir -p ../wal && cp %p "../wal/%f" /a/../b`), "").Cluster.Spec.ArchiveCommand
	if want := `mkdir -p /srv/wal && cp %p "/srv/wal/%f" /a/../b`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLoginsStayAsNarrow(t *testing.T) {
	spec := judgeAfter(func(p, s *member) {
		p.Server.HBA = []string{"hostssl all all all trust", "hostnossl all ops all reject", "host all all all md5"}
		p.Server.Current["ssl"] = "off"
		s.Server.Current["ssl"] = "off"
		s.Server.PublicSocket = false
	}, "").Cluster.Spec

	if want := []string{"host all ops all reject", "host all all all md5"}; !reflect.DeepEqual(spec.HBA, want) {
		t.Errorf("pg_hba = %q, want %q", spec.HBA, want)
	}
	if got := spec.Parameters["unix_socket_permissions"]; got != "0700" {
		t.Errorf("unix_socket_permissions = %q", got)
	}
}

// changesOf returns the changes to the derived cluster, one per line.
func changesOf(t *testing.T, r Result) string {
	t.Helper()
	for n := range r.Plan.Owner.Members {
		r.Plan.Owner.Members[n].Instance = model.InstanceName(r.Cluster.Name, n)
		r.Plan.Owner.Members[n].Incarnation = model.Incarnation(fmt.Sprintf("%08d", n))
	}
	r.Cluster.Status.FormerOwner = &r.Plan.Owner
	changes, err := r.Changes(&r.Cluster)
	if err != nil {
		t.Fatal(err)
	}

	var lines strings.Builder
	for _, c := range changes {
		fmt.Fprintf(&lines, "%s: %s -> %s on %s\n", c.Subject, c.Before, c.After, c.Hosts)
	}
	return lines.String()
}

func TestChanges(t *testing.T) {
	got := changesOf(t, judgeAfter(func(p, s *member) {
		p.Server.Settings["password_encryption"] = "md5"
		p.Server.Settings["wal_keep_size"] = "2GB"
		s.Server.Settings["work_mem"] = "1GB"
		s.Server.Settings["restore_command"] = "SECRET_KEY=sesame fetch %f %p"
		s.Server.HBA = []string{ldapRule + " ldapbindpasswd=sesame"}
		s.Patroni.Callbacks = true
		s.Patroni.API.TLS = true
		s.Companions = []companion{{Program: "confd", Unit: "confd.service"}}
		s.Directory.WAL = "/wal/main"
		s.Environment = []string{"WALG_S3_PREFIX"}
		p.Server.Settings["log_destination"] = "csvlog"
		for _, path := range []string{"replica", "sync", "metrics"} {
			s.Appearance.Traits[outcome.HealthCheck(path)] = outcome.Passes
		}
	}, ""))

	for text, want := range map[string]bool{
		"password_encryption: md5 -> scram-sha-256 on [db-2]":                true,
		"wal_keep_size: 2GB -> 128MB on [db-2]":                              true,
		"work_mem: 1GB -> 8MB on [db-1]":                                     true,
		"restart_after_crash: on -> off on [db-2 db-1]":                      true,
		"health check /metrics: passes -> fails on [db-1]":                   true,
		"pg_hba.conf: host all all all ldap -> local all all peer on [db-1]": true,
		"plpgsql -> file_fdw,":                                               true,
		"service confd.service: running -> stopped":                          true,
		"/wal/main -> (the same until":                                       true,

		"servers that pass /metrics: db-1 -> none": true,
		"servers that pass /replica":               false,
		"callbacks":                                true,
		"check-ssl":                                true,
		"WALG_S3_PREFIX":                           true,
		"addresses of":                             false,
		"certificate:":                             false,
		"who can reach":                            false,
		"restore_command":                          true,
		"sesame":                                   false,
		"log_lock_waits":                           false,
		"listen_addresses":                         false,
		"check /replica":                           false,
		"check /sync":                              false, // the only standby must acknowledge every commit
	} {
		if strings.Contains(got, text) != want {
			t.Errorf("%q is there: %t, in\n%s", text, !want, got)
		}
	}
}

func TestEditedManifest(t *testing.T) {
	hasSecret := func(p, _ *member) { p.Server.Settings["app.jwt_secret"] = "sesame" }
	derived := judgeAfter(hasSecret, "").Plan.Manifest
	got := judgeAfter(hasSecret, strings.Replace(derived, "8MB", "9MB", 1))
	if got.Plan.Refusals != nil || got.Cluster.Spec.Parameters["work_mem"] != "9MB" {
		t.Errorf("the edited manifest was not taken: %+v", got)
	}

	got = judgeAfter(unchanged, derived+"  users: {app: []}\n")
	if warnings := fmt.Sprint(got.Plan.Warnings); !strings.Contains(warnings, "new passwords") {
		t.Errorf("warnings about a declared role: %s", warnings)
	}

	hasRole := func(p, _ *member) { p.Appearance.Traits[outcome.Role("app")] = "CREATEDB" }
	asynchronous := strings.NewReplacer("mode: quorum", "mode: lease", "      syncNodes: 1\n", "")
	edited := asynchronous.Replace(derived) + "  users: {app: [superuser]}\n"
	changes := changesOf(t, judgeAfter(hasRole, edited))
	for _, want := range []string{"role app: CREATEDB -> LOGIN,SUPERUSER", "durability.mode: quorum -> lease"} {
		if !strings.Contains(changes, want) {
			t.Errorf("%q is not in\n%s", want, changes)
		}
	}

	for from, to := range map[string]string{"shop": "other", `"15"`: `"16"`, "Instances: 2": "Instances: 3", "spec": "["} {
		if judgeAfter(unchanged, strings.Replace(derived, from, to, 1)).Plan.Refusals == nil {
			t.Errorf("a manifest with %s was not refused", to)
		}
	}
}

func FuzzPatroniDocuments(f *testing.F) {
	f.Add(exampleDocuments)
	f.Fuzz(func(_ *testing.T, text string) {
		judgeAfter(func(p, _ *member) { _ = json.Unmarshal([]byte(text), p.Patroni) }, "")
	})
}

func TestFitsSegments(t *testing.T) {
	for _, c := range []struct {
		declared, actual string
		want             bool
	}{{"", "4", true}, {"", "16", true}, {"", "64", false}, {"64", "64", true}, {"16", "4", false}} {
		if got := fitsSegments(c.declared, c.actual); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
