package control_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/system/process"
)

// TerminateReceiver works while the startup process ignores reloads, here because replay is paused.
func TestTerminateReceiverOfBusyStandby(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			a := c.node(1)
			c.startPrimary(a)
			b := c.standby(2, a, 1)
			b.must(b.sql(c.ctx, "select pg_wal_replay_pause()"))
			b.until("have paused", func(o control.Observation) bool { return o.Paused })
			b.conf.PrimaryConninfo = ""
			b.apply()
			gone := false
			b.until("have no receiver", func(o control.Observation) bool {
				var err error
				gone, err = b.TerminateReceiver(c.ctx)
				b.must(err)
				return gone && o.Receiver == nil
			})
		})
	}
}

// FreeSlot needs only the replication role's privileges and leaves other slots alone.
func TestFreeSlot(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			a := c.node(1)
			c.startPrimary(a)
			b := c.standby(2, a, 1)
			other := c.node(3)
			holder := "select coalesce(active_pid, 0) from pg_replication_slots"
			oldPID := a.queryInt(holder)
			frees := func(n *node) bool {
				freed, err := n.FreeSlot(c.ctx, b.Upstream("127.0.0.1", a.Port, "pgctl-probe"))
				return freed && err == nil
			}
			b.must(a.sql(c.ctx, "select pg_sleep(1)"))
			if frees(other) {
				t.Fatal("FreeSlot terminated the sender of another slot")
			}
			b.until("free its slot", func(control.Observation) bool { return frees(b) })
			a.until("have a new sender", func(o control.Observation) bool {
				return len(o.Senders) == 1 && o.Senders[0].PID != oldPID
			})
		})
	}
}

func TestCheckUpstream(t *testing.T) {
	t.Parallel()
	c := newCluster(t, pgtest.Oldest(t))
	n := c.node(1)
	c.startPrimary(n)
	expect := func(port int, want string) {
		n.until("report "+want, func(control.Observation) bool {
			err := control.CheckUpstream(c.ctx, n.Upstream("127.0.0.1", port, "pgctl-probe"))
			return strings.Contains(fmt.Sprint(err), want)
		})
	}

	expect(n.Port, "<nil>")
	expect(1, "cannot connect to 127.0.0.1 port 1: connection refused")
	n.must(n.sql(c.ctx, "alter role "+config.ReplicationRole+" noreplication"))
	expect(n.Port, "SQLSTATE 42501")
}

func TestTryDrain(t *testing.T) {
	t.Parallel()
	c := newCluster(t, pgtest.Oldest(t))
	a := c.node(1)
	c.startPrimary(a)
	b := c.standby(2, a, 1)
	b.until("have caught up", func(o control.Observation) bool { return o.Settled() })
	b.must(b.Reload(c.ctx))
	if b.TryDrain(c.ctx) {
		t.Error("drained although it would reconnect to its upstream")
	}

	b.until("stream again", func(o control.Observation) bool { return o.Settled() })
	b.must(b.sql(c.ctx, "select pg_wal_replay_pause()"))
	b.until("have paused", func(o control.Observation) bool { return o.Paused })
	a.must(a.sql(c.ctx, "set synchronous_commit = local; create table public.t ()"))
	b.until("have WAL to replay", func(o control.Observation) bool { return o.Replay < o.End.LSN })

	b.conf.PrimaryConninfo = ""
	b.apply()
	if b.TryDrain(c.ctx) {
		t.Error("drained although replay is blocked")
	}

	b.must(b.sql(c.ctx, "select pg_wal_replay_resume()"))
	b.until("be drained", func(o control.Observation) bool { return b.TryDrain(c.ctx) && o.Drained() })
}

// The agent's session shows new files after any SIGHUP, which says nothing about the postmaster.
func TestSessionAheadOfPostmasterProvesNoReload(t *testing.T) {
	t.Parallel()
	c := newCluster(t, pgtest.Oldest(t))
	n := c.node(1)
	c.startPrimary(n)
	seen, err := n.Observe(c.ctx)
	n.must(err)
	n.must(syscall.Kill(seen.PID, syscall.SIGSTOP))
	defer func() { n.must(syscall.Kill(seen.PID, syscall.SIGCONT)) }()
	n.until("be suspended", func(control.Observation) bool { return n.Processes.Frozen(n.PGData()) })

	n.conf.Parameters = map[string]string{"work_mem": "5MB"}
	_, err = n.WriteFiles(c.ctx, n.files())
	n.must(err)
	n.must(n.Reload(c.ctx))
	for _, child := range process.ChildPIDs(seen.PID) {
		_ = syscall.Kill(child, syscall.SIGHUP) // it may have exited
	}
	n.until("show the new files", func(o control.Observation) bool { return o.ConfigChecksum != seen.ConfigChecksum })

	if n.AwaitConfigLoaded(c.ctx) == nil {
		t.Error("a suspended postmaster counts as having reloaded")
	}
}
