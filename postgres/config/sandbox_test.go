package config

import (
	"maps"
	"strings"
	"testing"
)

func TestSandboxSettings(t *testing.T) {
	type values = map[string]string
	declared := values{
		"Track_Commit_Timestamp": "on", "shared_preload_libraries": "pg_cron", "cron.database_name": "books",
		"max_replication_slots": "30", "max_prepared_transactions": "2000", "max_worker_processes": "20",
		"autovacuum": "on", "shared_buffers": "64GB", "archive_command": "push", "pgctl.open": "on",
	}
	for name, c := range map[string]struct {
		sandbox Sandbox
		want    values // "" for a setting that must be absent
	}{
		"recovery": {Sandbox{16, declared, map[string]int{"max_locks_per_transaction": 128}}, values{
			"track_commit_timestamp": "on", "shared_preload_libraries": "pg_cron", "cron.database_name": "books",
			"max_replication_slots": "1000", "max_prepared_transactions": "2000", "max_locks_per_transaction": "128",
			"max_worker_processes": "0", "max_logical_replication_workers": "0", "autovacuum": "off",
			"shared_buffers": "", "archive_command": "", "pgctl.open": "", "event_triggers": "",
			"max_active_replication_origins": "",
		}},
		"recovery on 18": {Sandbox{18, nil, map[string]int{}}, values{
			"max_active_replication_origins": "1000", "max_locks_per_transaction": "", "event_triggers": "off",
		}},
		"pg_upgrade has the cluster's room": {Sandbox{18, declared, nil}, values{
			"max_replication_slots": "30", "max_active_replication_origins": "30", "max_worker_processes": "0",
		}},
		"or the default": {Sandbox{17, nil, nil}, values{"max_replication_slots": "20", "event_triggers": "off"}},
	} {
		got := c.sandbox.Settings()
		for setting, want := range c.want {
			if got[setting] != want {
				t.Errorf("%s: %s = %q, want %q", name, setting, got[setting], want)
			}
		}
	}
	if _, leaked := DataParameters(declared)["cron.database_name"]; leaked {
		t.Error("DataParameters has the setting of an extension, which may be secret")
	}
}

func TestRenderWithoutWorkers(t *testing.T) {
	s := settings()
	s.Parameters = WithoutWorkers(map[string]string{"Max_Worker_Processes": "20", "cron.max_running_jobs": "5"})
	for primary, want := range []string{"0", "1"} { // a standby cannot have less room than its primary
		s.PrimaryLimits = map[string]int{"max_worker_processes": primary}
		f, err := Render(s)
		if got := ParseLines(f.Conf)["max_worker_processes"]; err != nil || got != want || strings.Contains(f.Conf, "cron") {
			t.Errorf("max_worker_processes = %q, want %q: %v\n%s", got, want, err, f.Conf)
		}
	}
}

func FuzzParseLines(f *testing.F) {
	f.Add("it's \\n\n\t'' = '", "port = '54")
	f.Add("", "# a = 'b'\n")
	f.Fuzz(func(t *testing.T, value, rest string) {
		if got := ParseLines(Header + Line("a.b", value)); !maps.Equal(got, map[string]string{"a.b": value}) {
			t.Errorf("%q is read as %q", value, got)
		}
		for name, value := range ParseLines(rest) {
			if !strings.Contains(rest, Line(name, value)) {
				t.Errorf("%q has no line with %s = %q", rest, name, value)
			}
		}
	})
}
