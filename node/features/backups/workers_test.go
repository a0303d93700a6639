package backups

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestDecideWorkers(t *testing.T) {
	const running, stopped = model.WorkersRunning, model.WorkersStopped
	spec := func(libraries string, workers model.ExtensionWorkers) *model.ClusterSpec {
		return &model.ClusterSpec{
			Parameters: map[string]string{"Shared_Preload_Libraries": libraries}, ExtensionWorkers: workers,
		}
	}
	stored := func(s *model.ClusterSpec) *model.Cluster { return &model.Cluster{Spec: *s} }
	standby := func(s *model.ClusterSpec) *model.ClusterSpec { s.Standby.Cluster = "main"; return s }
	cron := spec("pg_cron", "")
	stamped := spec("", "")
	stamped.Parameters["track_commit_timestamp"] = "on"
	for name, c := range map[string]struct {
		source  *model.ClusterSpec
		current *model.Cluster
		wanted  *model.ClusterSpec
		want    model.ExtensionWorkers
		says    string
	}{
		"new cluster":       {nil, nil, spec("pg_cron", ""), "", ""},
		"clone":             {cron, nil, spec(`auto_explain, "$libdir/own.so"`, ""), stopped, "workers of own are stopped"},
		"unknown source":    {&model.ClusterSpec{}, nil, spec("pg_cron", ""), stopped, "extensionWorkers to running"},
		"passive libraries": {spec("", ""), nil, spec("pg_stat_statements", ""), "", ""},
		"library omitted":   {cron, nil, spec("", ""), stopped, ""},
		"library added":     {nil, stored(spec("", stopped)), spec("pg_cron", ""), stopped, "are stopped"},
		"running clone":     {cron, nil, spec("pg_cron", running), "", "start at once"},
		"field omitted":     {nil, stored(spec("pg_cron", stopped)), spec("pg_cron", ""), stopped, ""},
		"started":           {nil, stored(spec("pg_cron", stopped)), spec("pg_cron", running), "", ""},
		"stopped standby":   {nil, nil, standby(spec("pg_cron", stopped)), stopped, "cannot be stopped"},
		"timestamps":        {stamped, nil, spec("", ""), "", "loses the commit timestamps"},
	} {
		warnings, err := decideWorkers(c.source, c.current, c.wanted)
		if err != nil {
			warnings = append(warnings, err.Error())
		}
		says := strings.Join(warnings, "; ")
		if c.wanted.ExtensionWorkers != c.want || !strings.Contains(says, c.says) || (says == "") != (c.says == "") {
			t.Errorf("%s: %q with %q, want %q with %q", name, c.wanted.ExtensionWorkers, says, c.want, c.says)
		}
	}
}
