package imports

import (
	"maps"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/compare"
)

func TestCarrySettings(t *testing.T) {
	to := destination{major: 17, skipped: []string{"pg_partman"}, hosts: []model.Host{{
		Name: "db1", Locales: []string{"C.utf8"},
		Postgres: []model.PostgresVersion{{Major: 17, Libraries: []string{"pgaudit", "pg_partman_bgw"}}},
	}}}
	to.Parameters = []string{"timezone", "lc_time", "default_text_search_config", "max_worker_processes"}
	behavior := func(name, value string) compare.Setting {
		return compare.Setting{Name: name, Value: value, Class: compare.Behavior}
	}

	for name, c := range map[string]struct {
		source []compare.Setting
		want   map[string]string
		named  []string
	}{
		"libraries": {
			source: []compare.Setting{
				behavior(compare.SharedLibraries, `pg_cron, "$libdir/pgaudit.so", pg_partman_bgw`),
				behavior("pgaudit.log", "ddl"), behavior("cron.database_name", "app"),
			},
			want:  map[string]string{compare.SharedLibraries: "pgaudit", "pgaudit.log": "ddl"},
			named: []string{"library pg_cron", "library pg_partman_bgw", "cron.database_name"},
		},
		"hidden libraries": {
			source: []compare.Setting{behavior("pgaudit.log", "ddl"), behavior("rds.force_ssl", "on")},
			want:   map[string]string{compare.SharedLibraries: "pgaudit", "pgaudit.log": "ddl"},
			named:  []string{"pg_read_all_settings", "rds.force_ssl"},
		},
		"defaults of pgctl": {
			source: []compare.Setting{
				behavior("timezone", "Etc/UTC"),
				{Name: "default_text_search_config", Value: "simple", Class: compare.Behavior, Default: true},
			},
			want: map[string]string{"default_text_search_config": "simple"},
		},
		"impossible": {
			source: []compare.Setting{
				behavior(compare.SharedLibraries, ""), behavior("app.jwt_secret", "sesame"),
				behavior("lc_time", "de_DE.UTF-8"), behavior("operator_precedence_warning", "on"),
			},
			named: []string{"app.jwt_secret", "lc_time", "operator_precedence_warning"},
		},
		"output plugins": {
			source: []compare.Setting{{Name: "output_plugin_libraries", Value: "pgoutput, wal2json", Class: compare.Local}},
			want:   map[string]string{"output_plugin_libraries": "pgoutput, wal2json"},
		},
		"tuning": {
			source: []compare.Setting{{Name: "work_mem", Value: "1GB"}, {Name: "max_worker_processes", Value: "32"}},
			want:   map[string]string{"max_worker_processes": "32"},
			named:  []string{"work_mem"},
		},
	} {
		source := compare.Settings{ByName: map[string]compare.Setting{}}
		for _, s := range c.source {
			source.ByName[s.Name] = s
		}

		var f findings
		if got := f.carrySettings(source, to); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
		warnings := strings.Join(f.warnings, "\n")
		for _, text := range c.named {
			if !strings.Contains(warnings, text) || strings.Contains(warnings, "sesame") {
				t.Errorf("%s: want %q and no secret in:\n%s", name, text, warnings)
			}
		}
	}
}
