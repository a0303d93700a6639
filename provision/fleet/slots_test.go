package fleet

import (
	"testing"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

func TestSlotProblem(t *testing.T) {
	slots := []pgview.ReplicationSlot{
		{Name: "pgctl_a"}, {Name: "sub", Plugin: "pgoutput"}, {Name: "cdc", Plugin: "wal2json"},
	}
	const add = "; add output_plugin_libraries: "
	for _, c := range []struct {
		version    string
		parameters map[string]string
		want       string
	}{
		{"15.18 (Debian 15.18-0+deb12u1)", nil, `slot cdc uses "wal2json"` + add + `"pgoutput, test_decoding, wal2json"`},
		{
			"17.10",
			map[string]string{"Output_Plugin_Libraries": "wal2json"},
			`slot sub uses "pgoutput"` + add + `"wal2json, pgoutput"`,
		},
		{"15.18", map[string]string{config.OutputPlugins: `pgoutput, "wal2json"`}, ""},
		{"15.20", nil, ""}, // the upgrade changes nothing
	} {
		if c.want != "" {
			c.want += " to spec.postgresql.parameters"
		}
		if got := slotProblem(&pgview.Statistics{Version: c.version, Slots: slots}, c.parameters); got != c.want {
			t.Errorf("%s, %v:\n got %s\nwant %s", c.version, c.parameters, got, c.want)
		}
	}
}

func TestVersionAfterUpdates(t *testing.T) {
	updates := []string{"postgresql-15-wal2json 2.5-1 -> 2.6-1", "postgresql-15 15.18-0+deb12u1 -> 15.20-0+deb12u1"}
	for _, c := range []struct {
		installed model.PostgresVersion
		restricts bool
	}{
		{model.PostgresVersion{Major: 15, Version: "15.18"}, true},
		{model.PostgresVersion{Major: 16, Version: "16.14"}, false},
		{model.PostgresVersion{Major: 18, Version: "18.6"}, true},
	} {
		if version := versionAfter(updates, c.installed); config.RestrictsOutputPlugins(version) != c.restricts {
			t.Errorf("%s becomes %s; want restriction: %v", c.installed.Version, version, c.restricts)
		}
	}
}
