package preflight

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func FuzzLDAPPassword(f *testing.F) {
	f.Add(`a "b",#c`)
	f.Fuzz(func(t *testing.T, password string) {
		password = string([]rune(password))
		var j judgement
		rule := j.deriveRule(ldapRule + ` ldapbindpasswd="` + strings.ReplaceAll(password, `"`, `""`) + `"`)
		if got := string(j.Secrets[j.Cluster.Spec.LDAPSecret]["password"]); rule != ldapRule || got != password {
			t.Errorf("got rule %q and password %q", rule, got)
		}
	})
}

func TestVirtualIPOf(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "vip.yml"), "ip: 10.0.0.9\ndcs-type: patroni\ndcs-endpoints: [http://127.0.0.1:8009]")
	p := &foreign.Patroni{Scope: "shop", API: foreign.API{Listen: ":8009"}}
	for args, want := range map[string]string{
		"--config=vip.yml":                         "10.0.0.9",
		"--config=vip.yml --trigger-key /replica":  "",
		"-ip 10.0.0.8 -key=/service/shop/leader":   "10.0.0.8",
		"-ip 10.0.0.8 -key=/service/myshop/leader": "",
	} {
		manager := foreign.Process{Dir: dir, Args: strings.Fields(args)}
		if got := virtualIPOf(manager, p); got != want {
			t.Errorf("%s: got %q, want %q", args, got, want)
		}
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func postgres(t *testing.T) foreign.User { return foreign.User{Credential: pgtest.Credential(t)} }

// checkDirectory examines and judges a directory on the host of s.
func checkDirectory(t *testing.T, s *pgtest.Server, dir string) (facts, Result) {
	t.Helper()
	pools := map[string]string{"": "/proc/elsewhere", "here": s.Dir}
	f, err := examine(t.Context(), jobRequest{Target: target{DataDir: dir}, User: postgres(t), Pools: pools})
	if err != nil {
		t.Fatal(err)
	}

	host := model.Host{Name: "db1", Pools: []string{"here"}, Postgres: []model.PostgresVersion{s.Version}}
	j := judgement{request: api.AdoptionRequest{Name: "shop"}, members: []*member{{facts: f, host: host}}}
	return f, j.result()
}

func TestPlainServer(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		settings := []string{"max_connections=33", "archive_mode=on", "archive_command=false %p"}
		s := pgtest.Start(t, pgtest.Options{Version: version, TCP: true, Settings: settings})
		standby := s.StartStandby()
		s.SQL("alter system set work_mem = '7MB'")
		s.SQL("select pg_reload_conf(), pg_create_physical_replication_slot('tool', true), pg_switch_wal()")
		eventually.True(t, "the standby streams and the archive has failed", func() bool {
			return s.SQL("select failed_count > 0 from pg_stat_archiver, pg_stat_replication where state = 'streaming'") == "t"
		})

		_, got := checkDirectory(t, s, s.Data)
		spec := got.Cluster.Spec
		for name, holds := range map[string]bool{
			"no refusals": got.Plan.Refusals == nil,
			"endpoints":   spec.Port == s.Port && mentions(spec.SocketDirs, s.Dir) && mentions(spec.ListenAddresses, "127."),
			"parameters":  spec.Parameters["work_mem"] == "7MB" && spec.Parameters["max_connections"] == "33",
			"data":        spec.Pool == "here" && spec.InitDB["wal-segsize"] == "1" && got.Plan.Owner.Timeline == 1,
			"pg_hba":      slices.Contains(spec.HBA, "local replication all trust"),
			"archive":     spec.ArchiveCommand == "false %p" && mentions(got.Plan.Risks, "archive is failing"),
			"defaults":    spec.Parameters["temp_file_limit"] == "-1" && spec.Parameters["log_line_prefix"] == "%m [%p] ",
			"changes":     strings.Contains(changesOf(t, got), "superuser_reserved_connections: 3 -> 5"),
			"consumers":   mentions(got.Plan.Warnings, "is not adopted") && mentions(got.Plan.Warnings, "slot tool"),
		} {
			if !holds {
				t.Errorf("%s: unexpected plan: %+v", name, got.Plan)
			}
		}

		if _, got := checkDirectory(t, s, standby.Data); !mentions(got.Plan.Refusals, "is a standby") {
			t.Errorf("refusals of a standby = %q", got.Plan.Refusals)
		}
		s.SQL("alter system set shared_buffers = '77MB'")
		if _, got := checkDirectory(t, s, s.Data); !mentions(got.Plan.Refusals, "restart") {
			t.Errorf("refusals with a pending restart = %q", got.Plan.Refusals)
		}
	}
}

func TestSearchConfigurationOfAnotherDatabase(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		s := pgtest.Start(t, pgtest.Options{Version: version, TCP: true})
		s.SQL("create database chat")
		s.SQL("create schema chat; create text search configuration chat.words (copy = english)", "--dbname=chat")
		write(t, filepath.Join(s.Data, "postgresql.auto.conf"), "default_text_search_config = 'chat.words'\n")
		s.SQL("select pg_reload_conf()")

		_, got := checkDirectory(t, s, s.Data)
		if got.Plan.Refusals != nil || got.Cluster.Spec.Parameters["default_text_search_config"] != "chat.words" {
			t.Errorf("unexpected plan: %+v", got.Plan)
		}
	}
}

func TestRecoverBackupWithoutConfiguration(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{Settings: []string{"max_connections=123"}})
	s.SQL("create database shop")
	dir := filepath.Join(s.Dir, "restored")
	s.Run("pg_basebackup", "-D", dir, "--checkpoint=fast", "--no-sync")
	s.Stop()
	if err := os.Remove(filepath.Join(dir, "postgresql.conf")); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dir, "recovery.signal"), "")
	write(t, filepath.Join(dir, "patroni.dynamic.json"), "{}")
	write(t, filepath.Join(dir, "postgresql.auto.conf"), "restore_command = 'false'\nrecovery_target = 'immediate'\n"+
		"archive_mode = on\narchive_command = 'push %p'\nfsync = off\nunix_socket_directories = '"+s.Dir+"'\n")

	f, got := checkDirectory(t, s, dir)
	if !got.NeedsRecovery {
		t.Fatalf("unexpected plan: %+v", got.Plan)
	}
	credential := pgtest.Credential(t)
	examiner := New(feature.Env{Postgres: feature.Postgres{
		Versions:   func() []model.PostgresVersion { return []model.PostgresVersion{s.Version} },
		Credential: func(model.OSUser) (*syscall.Credential, error) { return credential, nil },
	}})
	defer func() { _ = s.Command("pg_ctl", "stop", "-D", dir, "-m", "immediate").Run() }()
	for range 2 {
		if _, err := examiner.recoverHere(t.Context(), "", recoverRequest{Directory: f.Directory, Port: s.Port}); err != nil {
			t.Fatal(err)
		}
	}

	_, got = checkDirectory(t, s, dir)
	if spec := got.Cluster.Spec; got.NeedsRecovery || got.Plan.Refusals != nil || got.Plan.Owner.Timeline != 2 ||
		spec.ArchiveCommand != "" || spec.Parameters["max_connections"] != "123" {
		t.Errorf("unexpected plan after the recovery: %+v", got.Plan)
	}
	if s.SQL("select count(*) from pg_database where datname = 'shop'") != "1" {
		t.Error("the database is missing")
	}
}
