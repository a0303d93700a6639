package control_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/internal/testport"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/sync"
)

// TestReplication takes three instances through cloning, sync rule changes, a promotion that skips timelines,
// and a rewind of the former primary. Each step builds on the previous ones.
func TestReplication(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			a := c.node(1)
			c.startPrimary(a)
			// Hardened installations revoke CONNECT from PUBLIC.
			a.must(a.sql(c.ctx, "create table public.t (x int); revoke connect on database postgres from public"))
			b := c.standby(2, a, 1)
			d := c.standby(3, a, 1)
			testConfirm(t, a, b, d)
			testSlots(t, a, b)
			testBaseBackupDiskFull(t, a)
			testDropActiveSlot(t, a, d)
			testClearSlotXmins(t, a, d)
			testStartWithLowerLimits(t, d)
			testInterruptedPromotion(t, d)
			testPauseOnLowerLimits(t, a, b, d)
			testUnblockReplay(t, a, b)
			testDetach(t, a, b)
			testPromote(t, a, b, d)
			testRewind(t, a, b)
			testRewindWithoutCheckpoint(t, a, b)
			testRewindKilled(t, a, b)
		})
	}
}

func TestStandbyMissesTwoPromotionsInOneSegment(t *testing.T) {
	t.Parallel()
	c := newCluster(t, pgtest.Versions(t)[0])
	a := c.node(1)
	a.conf.Archive = true
	c.startPrimary(a)
	b := c.standby(2, a, 1)
	_, err := b.Stop(c.ctx, time.Minute)
	b.must(err)
	a.must(a.sql(c.ctx, "create table public.missed ()"))

	for timeline := model.Timeline(2); timeline <= 3; timeline++ {
		a.must(a.KillAll(c.ctx))
		a.must(a.Files().WriteFile(filepath.Join(a.PGData(), "standby.signal"), nil, durable.Options{}))
		a.start()
		a.must(a.Promote(c.ctx, timeline))
	}

	b.start()
	b.until("replay timeline 3", func(o control.Observation) bool { return o.Timeline == 3 })
}

// testDropActiveSlot drops the slot of a standby that is still streaming.
func testDropActiveSlot(t *testing.T, a, d *node) {
	t.Helper()
	streams := func(o control.Observation) bool { return o.Receiver != nil }
	d.until("stream", streams)
	a.must(a.DropSlot(a.c.ctx, d.Incarnation))
	if have, err := a.Slots(a.c.ctx); err != nil || have[d.Incarnation] != 0 {
		t.Errorf("slot was not dropped: %v, %v", have, err)
	}
	a.must(a.EnsureSlots(a.c.ctx, []model.Incarnation{d.Incarnation}))
	d.until("stream again", streams)
}

// set implements sync.Change.Set as the agent does.
func (n *node) set(ctx context.Context, names string) error {
	n.conf.SyncNames = names
	if _, err := n.WriteFiles(ctx, n.files()); err != nil {
		return err
	}
	return n.Reload(ctx)
}

func testConfirm(t *testing.T, a, b, d *node) {
	t.Helper()
	ctx := a.c.ctx
	incarnations := []model.Incarnation{b.Incarnation, d.Incarnation}
	members := []string{b.Incarnation.MemberName(1), d.Incarnation.MemberName(1)}
	both := sync.Change{
		Names: config.SyncNames(2, members), Acks: 2, Members: members, Joint: incarnations,
		FromAsync: true, Set: a.set,
	}
	confirm := func(c sync.Change) model.LSN {
		t.Helper()
		p, err := sync.Confirm(ctx, a, c)
		if err != nil || p == 0 {
			t.Fatalf("%s: %s, %v", c.Names, p, err)
		}
		return p
	}
	confirm(both)
	b.until("have a member's sender", running)
	o := a.until("be ready", func(o control.Observation) bool { return len(o.Senders) == 2 })
	for _, s := range o.Senders {
		if _, e, member := s.Member(); !member || e != 1 || s.Priority != 1 || s.Impostor() || s.Slot == "" {
			t.Errorf("sender %+v", s)
		}
	}
	// With d frozen, a rule that needs both standbys is not confirmed. A rule that needs only b is, once d's
	// unresponsive sender has been terminated.
	freeze(t, d, true)
	one := sync.Change{
		Names: config.SyncNames(1, members[:1]), Acks: 1, Members: members[:1], Joint: incarnations, Set: a.set,
	}
	both.FromAsync = false
	short, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	if _, err := sync.Confirm(short, a, both); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("confirmed without d: %v", err)
	}
	cancel()
	p := confirm(one)
	if o := b.until("be ready", running); o.Receive < p {
		t.Errorf("confirmed at %s, b has %s", p, o.Receive)
	}
	freeze(t, d, false)
	d.until("stream again", func(o control.Observation) bool {
		return o.Receiver != nil && o.Receiver.Status == "streaming"
	})
	confirm(sync.Change{Names: "", Joint: incarnations[:1], ToAsync: true, Set: a.set})
	a.must(a.sql(ctx, "insert into public.t values (1)"))
	both.FromAsync = true
	confirm(both)
}

// freeze suspends or resumes the WAL receiver, to simulate a hung standby host.
func freeze(t *testing.T, n *node, stop bool) {
	t.Helper()
	o := n.until("have a receiver", func(o control.Observation) bool { return o.Receiver != nil })
	p, err := os.FindProcess(o.Receiver.PID)
	if err == nil {
		err = p.Signal(map[bool]os.Signal{true: syscall.SIGSTOP, false: syscall.SIGCONT}[stop])
	}
	n.must(err)
}

func testSlots(t *testing.T, a, b *node) {
	t.Helper()
	ctx := a.c.ctx
	incarnations := []model.Incarnation{a.Incarnation, "inst0009"}
	b.must(b.EnsureSlots(ctx, incarnations))
	b.must(b.EnsureSlots(ctx, incarnations))
	before, err := b.Slots(ctx)
	b.must(err)
	lsn, err := a.FlushedProbe(ctx)
	a.must(err)
	b.until("replay the probe", func(o control.Observation) bool { return o.Replay >= lsn })
	b.must(b.AdvanceSlot(ctx, "inst0009", lsn))
	b.must(b.AdvanceSlot(ctx, "inst0009", lsn-1))
	after, err := b.Slots(ctx)
	if err != nil || after["inst0009"] != lsn || after[a.Incarnation] != before[a.Incarnation] {
		t.Errorf("slots %v, before %v, wanted %s; %v", after, before, lsn, err)
	}
	b.must(b.DropSlot(ctx, "inst0009"))
	b.must(b.DropSlot(ctx, "inst0009"))
	after, err = b.Slots(ctx)
	if err != nil || len(after) != 1 {
		t.Errorf("slots %v, %v", after, err)
	}
	if err := b.EnsureSlots(ctx, []model.Incarnation{"Not Valid"}); err == nil {
		t.Error("EnsureSlots accepted an invalid incarnation")
	}
}

// testUnblockReplay covers snapshot and lock conflicts.
func testUnblockReplay(t *testing.T, a, b *node) {
	t.Helper()
	a.must(a.sql(a.c.ctx, "create role reader login superuser password 'x'"))
	a.must(a.sql(a.c.ctx, "create table public.v as select generate_series(1, 1000) x"))
	b.conf.Open = true
	b.apply()
	client := func() (*pgx.Conn, error) { return b.connect("reader", "x") }
	checkUnblockReplay(t, a, b, client, "delete from public.v where x > 500", "vacuum public.v")
	checkUnblockReplay(t, a, b, client, "begin; lock table public.v; commit")
	advice := func() (*pgx.Conn, error) { return b.Open(a.c.ctx, control.AdviceApplication, "postgres", nil) }
	checkUnblockReplay(t, a, b, advice, "delete from public.v where x > 250", "vacuum (truncate off) public.v")
	dump := func() (*pgx.Conn, error) { // has the agent's role, whose other sessions are spared
		conn, err := b.Connect(a.c.ctx, "postgres")
		if err == nil {
			_, err = conn.Exec(a.c.ctx, "set application_name = 'pgctl-dump'")
		}
		return conn, err
	}
	checkUnblockReplay(t, a, b, dump, "delete from public.v", "vacuum (truncate off) public.v")
	b.conf.Open = false
	b.apply()
}

// checkUnblockReplay opens a transaction on b, runs conflicting statements on a, and expects the transaction
// to be terminated.
func checkUnblockReplay(t *testing.T, a, b *node, connect func() (*pgx.Conn, error), conflict ...string) {
	t.Helper()
	ctx := a.c.ctx
	lsn, err := a.FlushedProbe(ctx)
	a.must(err)
	b.until("replay the table", func(o control.Observation) bool { return o.Replay >= lsn })
	conn, err := connect()
	b.must(err)
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, "begin isolation level repeatable read; select count(*) from public.v")
	b.must(err)
	if n, err := b.UnblockReplay(ctx); n != 0 || err != nil {
		t.Errorf("%d sessions ended, %v, though nothing was blocked", n, err)
	}
	for _, sql := range conflict {
		a.must(a.sql(ctx, sql))
	}
	lsn, err = a.FlushedProbe(ctx)
	a.must(err)
	ended := 0
	b.until("replay "+conflict[0], func(o control.Observation) bool {
		n, err := b.UnblockReplay(ctx)
		b.must(err)
		ended += n
		return o.Replay >= lsn
	})
	if _, err := conn.Exec(ctx, "select 1"); err == nil || ended == 0 {
		t.Errorf("%d sessions ended; the blocking one: %v", ended, err)
	}
}

// testDetach detaches b and checks that its end of WAL is the same after a restart. It then lets a diverge.
func testDetach(t *testing.T, a, b *node) {
	t.Helper()
	ctx := a.c.ctx
	a.fillSegments()
	b.conf.PrimaryConninfo = ""
	b.conf.ReplayNow = true
	b.apply()
	gone, err := b.TerminateReceiver(ctx)
	if err != nil || !gone {
		t.Errorf("receiver gone: %v, %v", gone, err)
	}
	if _, err := b.UnblockReplay(ctx); err != nil {
		t.Error(err)
	}
	end := b.until("reach the end of WAL", func(o control.Observation) bool { return o.AtEnd && o.Receiver == nil }).End
	_, err = b.Stop(ctx, time.Minute)
	b.must(err)
	stray := filepath.Join(b.PGData(), "pg_wal", "00000003.history")
	b.must(os.WriteFile(stray, nil, 0o600))
	b.must(b.StartDetached(ctx))
	if _, err := os.Stat(stray); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("history file of a future timeline was not removed: %v", err)
	}
	o := b.until("reach the end of WAL again", func(o control.Observation) bool { return o.AtEnd })
	if o.End != end || o.Streamed || !o.Detached {
		t.Errorf("end of WAL after restart = %s, want %s: %+v", o.End, end, o)
	}
	a.must(a.set(ctx, ""))
	a.must(a.sql(ctx, "insert into public.t values (2)")) // a diverges
	a.must(a.Checkpoint(ctx))                             // recycles WAL, as a shutdown would
}

// fillSegments puts a dozen segments between the last checkpoint and the next record.
func (n *node) fillSegments() {
	for range 12 {
		n.must(n.sql(n.c.ctx, "insert into public.t values (0); select pg_switch_wal()"))
	}
}

func testPromote(t *testing.T, a, b, d *node) {
	t.Helper()
	ctx := a.c.ctx
	if _, err := d.Stop(ctx, time.Minute); err != nil {
		t.Error(err)
	}
	if _, err := a.Stop(ctx, 30*time.Millisecond); err != nil { // too short for a clean shutdown
		t.Error(err)
	}
	b.must(b.Promote(ctx, 5))
	b.must(b.Promote(ctx, 5))
	if err := b.Promote(ctx, 6); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("promoted twice: %v", err)
	}
	o := b.until("be promoted", func(o control.Observation) bool { return !o.InRecovery })
	h, err := b.History(5)
	if err != nil || o.Timeline != 5 || len(h) != 1 || h.Parent().Timeline != 1 || h.Parent().End == 0 {
		t.Errorf("history %v, %v; %+v", h, err, o)
	}
	if h, err := b.History(3); err != nil || len(h) != 0 {
		t.Errorf("placeholder: %v, %v", h, err)
	}
	if _, err := b.History(6); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("no such timeline: %v", err)
	}
	b.must(b.EnsureSlots(ctx, []model.Incarnation{a.Incarnation, d.Incarnation}))
	b.conf.SyncNames = ""
	b.apply()
	b.must(b.sql(ctx, "insert into public.t values (3)"))
	// d may have streamed row 2, so it can be on either side of the timeline switch.
	if _, err := d.WriteFiles(ctx, d.files()); err != nil {
		t.Error(err)
	}
}

func testRewind(t *testing.T, a, b *node) {
	t.Helper()
	ctx := a.c.ctx
	a.conf.SyncNames = config.BlockCommits
	a.conf.PrimaryConninfo = config.Conninfo(a.Upstream("127.0.0.1", b.Port, a.Incarnation.MemberName(2)))
	a.conf.PrimarySlot = a.Incarnation.Slot()
	source := a.Upstream("127.0.0.1", b.Port, "")
	begun := 0
	onStart := func() error { begun++; return nil }
	err := a.Rewind(ctx, a.Upstream("127.0.0.1", testport.Reserve(t), ""), a.files(), onStart)
	if model.CodeOf(err) != model.CodeUnavailable || begun > 0 {
		t.Errorf("Rewind from an unreachable source = %v, started %d times", err, begun)
	}
	b.must(b.Checkpoint(ctx))
	a.must(a.Rewind(ctx, source, a.files(), onStart))
	a.must(a.Rewind(ctx, source, a.files(), onStart)) // a retry after the caller crashed
	if begun != 1 {
		t.Errorf("rewind started %d times, want 1", begun)
	}
	a.must(a.ClearRewound())
	a.start()
	a.until("follow", func(o control.Observation) bool {
		return o.InRecovery && o.Timeline == 5 && o.Receiver != nil && o.Receiver.Name == a.Incarnation.MemberName(2)
	})
	p, err := b.FlushedProbe(ctx)
	b.must(err)
	o := a.until("have the probe", func(o control.Observation) bool { return o.Replay >= p })
	if o.End.Timeline != 5 || !o.Streamed || o.Receiver.Timeline != 5 || o.Detached {
		t.Errorf("state after rewind: %+v", o)
	}
	if n := a.queryInt("select count(*) from public.t where x = 2"); n != 0 {
		t.Error("the diverged row is still there")
	}
	if n := a.queryInt("select count(*) from public.t where x = 3"); n != 1 {
		t.Error("the new primary's row is missing")
	}
	if read, err := a.ConfigLoaded(ctx); err != nil || !read {
		t.Errorf("ConfigLoaded = %v, %v", read, err)
	}
	if pending, err := a.PendingRestart(ctx); err != nil || len(pending) > 0 {
		t.Errorf("pending %v, %v", pending, err)
	}
}

// testRewindWithoutCheckpoint rewinds an instance that was promoted manually and stopped before its first
// checkpoint.
func testRewindWithoutCheckpoint(t *testing.T, a, b *node) {
	t.Helper()
	ctx := a.c.ctx
	checkpointer := a.queryInt("select pid from pg_stat_activity where backend_type = 'checkpointer'")
	a.must(syscall.Kill(checkpointer, syscall.SIGSTOP))
	a.must(a.sql(ctx, "select pg_promote(false)"))
	a.until("be promoted", func(o control.Observation) bool { return !o.InRecovery })
	if _, err := a.Stop(ctx, 30*time.Millisecond); err != nil {
		t.Error(err)
	}
	a.must(a.Rewind(ctx, a.Upstream("127.0.0.1", b.Port, ""), a.files(), func() error { return nil }))
	a.must(a.ClearRewound())
	a.start()
	p, err := b.FlushedProbe(ctx)
	b.must(err)
	a.until("follow again", func(o control.Observation) bool {
		return o.Replay >= p && o.Timeline == 5 && o.Receiver != nil
	})
}
