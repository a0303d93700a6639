package control_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/provision/postgres/control"
)

// Before a leader is stopped for a switchover it begins a new segment of WAL. Its stop says that its log has ended as
// soon as that is so and nobody reads there any more. Its standby gets all of it, the shutdown checkpoint too.
func TestSwitchoverStop(t *testing.T) {
	for _, v := range versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			a := c.node(1)
			c.startPrimary(a)
			b := c.standby(2, a, 1)
			const segment = 4 << 20
			for bytes, switched := range map[string]bool{"10": false, "1000000": true} {
				a.must(a.sql(c.ctx, "select pg_switch_wal(); select pg_logical_emit_message(true, '', repeat('x', "+bytes+"))"))
				before := a.until("rest", running).End.LSN
				a.must(a.PrepareStop(c.ctx))
				if after := a.until("rest", running).End.LSN; after/segment > before/segment != switched {
					t.Errorf("with %s bytes in its segment the log goes on at %s, after %s", bytes, after, before)
				}
			}
			reader, err := a.Connect(c.ctx, "postgres")
			a.must(err)
			notified := 0
			var data control.ControlData
			clean, err := a.StopTelling(c.ctx, time.Minute, func() {
				notified++
				var err error
				if data, err = a.ControlData(c.ctx); err != nil || !data.Clean() {
					t.Errorf("told that the log ended: %+v, %v", data, err)
				}
				if _, err := reader.Exec(c.ctx, "select 1"); err == nil {
					t.Error("told that the log ended while a session goes on")
				}
			})
			if err != nil || !clean || notified != 1 {
				t.Fatalf("stopped in order: %v, %v; told %d times", clean, err, notified)
			}
			if o := b.until("rest", running); o.End.LSN <= data.Checkpoint {
				t.Errorf("the standby ends at %s, before the shutdown checkpoint at %s has ended", o.End, data.Checkpoint)
			}
		})
	}
}

// An archive command that hangs, or has much to do, holds up no stop, and ends with its server.
func TestStopWithHungArchiver(t *testing.T) {
	for _, v := range versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			pid := filepath.Join(c.dir, "pid")
			n.conf.Archive, n.conf.ArchiveCommand = true, "echo $$ > "+pid+".new; mv "+pid+".new "+pid+"; exec sleep 1000"
			if err := os.Chmod(c.dir, 0o777); err != nil {
				t.Fatal(err)
			}
			c.startPrimary(n)
			n.must(n.sql(c.ctx, "create table public.t (x int); select pg_switch_wal()"))
			var command []byte
			n.until("archive", func(control.Observation) bool {
				command, _ = os.ReadFile(pid)
				return len(command) > 0
			})
			if clean, err := n.Stop(c.ctx, time.Hour); err != nil || !clean { // c.ctx ends sooner
				t.Errorf("stopped in order: %v, %v", clean, err)
			}
			if title, _ := os.ReadFile("/proc/" + strings.TrimSpace(string(command)) + "/cmdline"); len(title) > 0 {
				t.Error("the archive command works on")
			}
		})
	}
}
