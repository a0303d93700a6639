package control_test

import (
	"fmt"
	"testing"

	"github.com/pgctl/pgctl/provision/postgres/control"
)

// testControlData compares ControlData with the pg_control_* functions on a detached standby, where all
// fields are set.
func testControlData(t *testing.T, n *node) {
	t.Helper()
	c, err := n.ControlData(n.c.ctx)
	if err != nil || c.State != "shut down" || !c.Clean() || c.MinRecovery.Known() {
		t.Errorf("control data %+v, %v", c, err)
	}
	n.must(n.StartDetached(n.c.ctx))
	n.until("reach the end of WAL", func(o control.Observation) bool { return o.AtEnd })
	conn, err := n.Connect(n.c.ctx, "postgres")
	n.must(err)
	defer conn.Close(n.c.ctx)
	var want string
	n.must(conn.QueryRow(n.c.ctx, `select format('%s %s %s %s %s@%s',
		system_identifier, checkpoint_lsn, redo_lsn, timeline_id,
		min_recovery_end_timeline, min_recovery_end_lsn)
		from pg_control_system(), pg_control_checkpoint(), pg_control_recovery()`).Scan(&want))
	c, err = n.ControlData(n.c.ctx)
	got := fmt.Sprintf("%s %s %s %d %s", c.SystemID, c.Checkpoint, c.Redo, c.Timeline, c.MinRecovery)
	if err != nil || got != want || c.State != "in archive recovery" || !c.MinRecovery.Known() {
		t.Errorf("ControlData = %s (%s), %v; want %s", got, c.State, err, want)
	}
}

func FuzzControlData(f *testing.F) {
	f.Add(make([]byte, 8192))
	f.Fuzz(func(_ *testing.T, data []byte) { _, _ = control.ParseControlData(data) })
}
