package upgrades

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

// A change of parameters starts an upgrade that has failed again, so its plan must state the durability too.
func TestPlanOfRepeatedUpgrade(t *testing.T) {
	w := &world{T: t, store: storetest.New(t), name: "shop"}
	w.create(2)
	for workMem, warns := range map[string]bool{"": false, "8MB": true} {
		current := w.cluster()
		wanted := current.Declared()
		if workMem != "" {
			wanted.Spec.Parameters = map[string]string{"work_mem": workMem}
		}
		warnings := reviewPlan(&feature.Plan{State: w.store.State(), Current: &current, Wanted: wanted})
		if strings.Contains(strings.Join(warnings, "\n"), "durability is lowered") != warns {
			t.Errorf("work_mem %q: %q", workMem, warnings)
		}
	}
}
