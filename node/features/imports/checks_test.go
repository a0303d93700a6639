package imports

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/source"
)

func goodDescription() source.Description {
	return source.Description{
		Version: 160004, Superuser: true, Bytes: 1 << 30, SegmentBytes: 16 << 20, FreeSlots: 9, FreeSenders: 9,
		Settings: map[string]string{},
		Databases: []source.Database{{
			Name: "shop", Encoding: "UTF8", Collate: "en_US.UTF-8", CType: "en_US.UTF-8", Extensions: []string{"plpgsql"},
			Collations: []source.Collation{{Provider: "c", Locale: "en_US.UTF-8", Version: "2.36"}},
		}},
	}
}

func TestChecks(t *testing.T) {
	for want, change := range map[string]func(*source.Description, *HostProbe){
		"":                            func(*source.Description, *HostProbe) {},
		"PostgreSQL 14":               func(s *source.Description, _ *HostProbe) { s.Version = 140010 },
		"not a superuser, which":      func(s *source.Description, _ *HostProbe) { s.Superuser = false },
		"has a role pgctl":            func(s *source.Description, _ *HostProbe) { s.HasRole = true },
		"max_wal_senders":             func(s *source.Description, _ *HostProbe) { s.FreeSenders = 1 },
		"full_page_writes":            func(s *source.Description, _ *HostProbe) { s.Settings["full_page_writes"] = "off" },
		"extension postgis":           func(s *source.Description, _ *HostProbe) { s.Databases[0].Extensions[0] = "postgis" },
		"locale de_DE.UTF-8":          func(s *source.Description, _ *HostProbe) { s.Databases[0].CType = "de_DE.UTF-8" },
		"--allow-collation-change":    func(_ *source.Description, p *HostProbe) { p.CLibrary = "2.17" },
		"free disk space":             func(_ *source.Description, p *HostProbe) { p.FreeBytes = 1 << 30 },
		"tablespace directory /ssd":   func(_ *source.Description, p *HostProbe) { p.MissingTablespaces = []string{"/ssd"} },
		"replication dba 10.0.0.1/32": func(_ *source.Description, p *HostProbe) { p.Failure = "no entry" },
	} {
		host := model.Host{Name: "db1", Address: "10.0.0.1", Locales: []string{"en_US.utf8"}}
		host.Postgres = []model.PostgresVersion{{Major: 16, Version: "16.4", Extensions: []string{"plpgsql"}}}
		s := goodDescription()
		probe := HostProbe{CLibrary: "2.36", FreeBytes: 1 << 40}
		change(&s, &probe)
		var f findings
		f.checkSource(&s)
		f.checkHost(&host, &probe, &s, "dba")
		if len(f.obstacles) != min(len(want), 1) || !strings.Contains(strings.Join(f.obstacles, ""), want) {
			t.Errorf("obstacles = %q, want one with %q", f.obstacles, want)
		}
	}
}

func TestDerivedManifest(t *testing.T) {
	s := goodDescription()
	s.Settings = map[string]string{
		"work_mem": "8MB", "max_wal_senders": "10", "data_directory": "/old", "primary_conninfo": "password=hunter2",
		"app.api_password": "hunter2",
	}
	all := []string{"all"}
	s.Rules = []source.Rule{
		{Type: "local", Databases: all, Users: all, Method: "trust"},
		{Type: "host", Databases: all, Users: all, Address: "all", Method: "ldap", HasOptions: true},
		{
			Type: "host", Databases: []string{"a b", "c"}, Users: []string{"+dev"},
			Address: "::1", Netmask: "ffff::", Method: "md5",
		},
	}
	var f findings
	request := api.ImportRequest{Name: "my-shop", Instances: 3, Standby: model.Standby{Hosts: "old"}}
	text, err := manifest.Encode(f.deriveCluster(&request, &s))
	if err != nil || strings.Contains(string(text)+strings.Join(f.warnings, ""), "hunter2") {
		t.Fatalf("%v\n%s\n%q", err, text, f.warnings)
	}
	parsed, err := manifest.Parse("import", text, manifest.Options{})
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	if spec := parsed[0].Cluster.Spec; !maps.Equal(spec.Parameters, map[string]string{"work_mem": "8MB"}) ||
		!slices.Equal(spec.HBA, []string{`host "a b",c +dev ::1 ffff:: md5`}) || spec.Standby.Slot != "pgctl_import_my_shop" {
		t.Errorf("unexpected manifest:\n%s", text)
	}
}
