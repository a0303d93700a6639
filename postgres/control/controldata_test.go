package control_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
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
		system_identifier, checkpoint_lsn - '0/0', redo_lsn - '0/0', timeline_id,
		min_recovery_end_timeline, min_recovery_end_lsn - '0/0')
		from pg_control_system(), pg_control_checkpoint(), pg_control_recovery()`).Scan(&want))
	c, err = n.ControlData(n.c.ctx)
	got := fmt.Sprintf("%s %d %d %d %d@%d", c.SystemID, c.Checkpoint, c.Redo, c.Timeline,
		c.MinRecovery.Timeline, c.MinRecovery.LSN)
	if err != nil || got != want || c.State != "in archive recovery" || !c.MinRecovery.Known() {
		t.Errorf("ControlData = %s (%s), %v; want %s", got, c.State, err, want)
	}
}

// For a newer layout, pg_controldata replaces the parser of the file.
func TestControlDataOfNewerVersion(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			a := c.node(1)
			c.startPrimary(a)
			_, err := a.Stop(c.ctx, time.Minute)
			a.must(err)
			want, err := a.ControlData(c.ctx)
			a.must(err)
			path := filepath.Join(a.PGData(), "global", "pg_control")
			data, err := os.ReadFile(path)
			a.must(err)
			binary.NativeEndian.PutUint32(data[8:], 4200) // pg_controldata only warns of this
			a.must(os.WriteFile(path, data, 0o600))
			if got, err := control.ReadControlData(c.ctx, v.Bin, a.PGData()); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("without an instance: got %+v, %v; want %+v", got, err, want)
			}
			if got, err := a.ControlData(c.ctx); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, %v; want %+v", got, err, want)
			}
		})
	}
}
