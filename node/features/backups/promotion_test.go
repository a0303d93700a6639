package backups

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
)

func TestCheckPromotion(t *testing.T) {
	preloading := func(libraries string) *model.Cluster {
		return &model.Cluster{Spec: model.ClusterSpec{Parameters: map[string]string{"shared_preload_libraries": libraries}}}
	}
	for name, test := range map[string]struct {
		before, after, pending string
		workers                model.ExtensionWorkers
		refused                bool
		says                   string
	}{
		"no workers":       {before: "pgaudit", after: "pgaudit", pending: "shared_buffers", says: "ALTER SUBSCRIPTION"},
		"no consent":       {before: "pglogical", after: "pglogical", refused: true, says: "of pglogical start"},
		"stopped too late": {before: "pglogical", after: "pglogical", workers: model.WorkersStopped, refused: true},
		"removed too late": {before: "pglogical", refused: true},
		"not restarted":    {pending: "shared_preload_libraries", refused: true, says: "pending restart"},
		"taken over":       {before: "pg_cron", after: "pg_cron", workers: model.WorkersRunning, says: "nodeport"},
	} {
		current := preloading(test.before)
		current.Spec.Standby.Cluster = "main"
		wanted := preloading(test.after)
		wanted.Spec.ExtensionWorkers = test.workers
		var status api.LiveStatus
		status.PendingRestart = []string{test.pending}
		live := func(string) []api.LiveStatus { return []api.LiveStatus{status} }

		plan := &feature.Plan{LiveStatus: live, Current: current, Wanted: wanted}
		warnings, err := checkPromotion(plan)
		if (err != nil) != test.refused || !strings.Contains(fmt.Sprint(warnings, err), test.says) {
			t.Errorf("%s: %q, %v", name, warnings, err)
		}

		plan.Wanted = current
		if warnings, err := checkPromotion(plan); warnings != nil || err != nil {
			t.Errorf("%s, without a promotion: %q, %v", name, warnings, err)
		}
	}
}
