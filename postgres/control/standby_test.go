package control_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// testBaseBackupDiskFull clones to a disk that is too small. That must fail without starting a backup.
func testBaseBackupDiskFull(t *testing.T, a *node) {
	t.Helper()
	if os.Getuid() != 0 {
		return // mounts need root
	}
	n := a.c.node(4)
	a.must(os.MkdirAll(n.Dir(), 0o755))
	a.must(syscall.Mount("tmpfs", n.Dir(), "tmpfs", 0, "size=16m,mode=755"))
	t.Cleanup(func() { _ = syscall.Unmount(n.Dir(), syscall.MNT_DETACH) })
	_, err := n.WriteSecrets(a.c.secrets)
	a.must(err)
	from := n.Upstream("127.0.0.1", a.Port, "")
	const foreseen = "not enough disk space"
	err = n.BaseBackup(a.c.ctx, from, "", func(int64, int64) { t.Error("a backup has started") })
	if err == nil || !strings.Contains(err.Error(), foreseen) {
		t.Errorf("BaseBackup to a full disk = %v", err)
	}
}

// testStartWithLowerLimits starts a standby whose postgresql.auto.conf sets a limit below the primary's.
func testStartWithLowerLimits(t *testing.T, d *node) {
	t.Helper()
	_, err := d.Stop(d.c.ctx, time.Minute)
	d.must(err)
	auto := filepath.Join(d.PGData(), "postgresql.auto.conf")
	d.must(os.WriteFile(auto, []byte("max_worker_processes = '1'\nwork_mem = '9MB'\n"), 0o600))
	d.start()
	d.until("stream", func(o control.Observation) bool { return o.Receiver != nil })
	if text, err := os.ReadFile(auto); err != nil || string(text) != "work_mem = '9MB'\n" {
		t.Errorf("postgresql.auto.conf = %q, %v", text, err)
	}
}

// testInterruptedPromotion simulates a power loss during promotion: the new timeline has a segment and a
// history file, but no record.
func testInterruptedPromotion(t *testing.T, d *node) {
	t.Helper()
	o := d.until("replay all WAL", func(o control.Observation) bool { return o.Receiver != nil && o.AtEnd })
	_, err := d.Stop(d.c.ctx, time.Minute)
	d.must(err)
	wal := filepath.Join(d.PGData(), "pg_wal")
	size := uint64(4 << 20)
	number := fmt.Sprintf("%08X%08X", uint64(o.End.LSN)>>32, uint64(o.End.LSN)&0xFFFFFFFF/size)
	text, err := os.ReadFile(filepath.Join(wal, "00000001"+number))
	d.must(err)
	clear(text[uint64(o.End.LSN)%size:])
	for name, text := range map[string][]byte{
		"00000004" + number: text,
		"00000004.history":  fmt.Appendf(nil, "1\t%s\tno recovery target specified\n", o.End.LSN),
		"00000002.history":  nil,
		"00000003.history":  nil,
	} {
		d.must(os.WriteFile(filepath.Join(wal, name), text, 0o600))
		d.must(os.Chown(filepath.Join(wal, name), ownerOf(t, wal), -1))
	}
	d.start()
	d.until("stream again", func(o control.Observation) bool {
		return o.Receiver != nil && o.Receiver.Status == "streaming" && o.Timeline == 1
	})
}

func ownerOf(t *testing.T, path string) int {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return int(info.Sys().(*syscall.Stat_t).Uid)
}

// testPauseOnLowerLimits restarts the primary with a higher limit. Its standbys pause, are stopped, and
// resume replay after a restart.
func testPauseOnLowerLimits(t *testing.T, a *node, standbys ...*node) {
	t.Helper()
	_, err := a.Stop(a.c.ctx, time.Minute)
	a.must(err)
	a.conf.PrimaryLimits = map[string]int{"max_worker_processes": 12}
	a.apply()
	a.start()
	for _, n := range standbys {
		n.until("pause", func(o control.Observation) bool { return o.Paused })
		data, err := n.ControlData(n.c.ctx)
		n.must(err)
		if locks, err := n.DefaultLocks(n.c.ctx); err != nil || locks != data.PrimaryLimits[config.LocksLimit] {
			t.Errorf("DefaultLocks = %d, %v; the primary runs with %v", locks, err, data.PrimaryLimits)
		}
		n.conf.PrimaryLimits, a.conf.PrimaryLimits = data.PrimaryLimits, data.PrimaryLimits
		n.apply()
		n.until("exit", func(o control.Observation) bool {
			_ = n.StopIfPausedByLimits(n.c.ctx) // may fail while the standby shuts down
			return o.State == control.Down
		})
		n.start()
		n.until("stream", func(o control.Observation) bool { return o.Receiver != nil && !o.Paused })
	}
}

// testClearSlotXmins checks that the xmin left by a stopped standby is cleared and restart_lsn is unchanged.
func testClearSlotXmins(t *testing.T, a, d *node) {
	t.Helper()
	d.conf.Parameters["hot_standby_feedback"] = "on"
	d.apply()
	slot := " from pg_replication_slots where slot_name = '" + d.Incarnation.Slot() + "' and "
	a.until("set the slot's xmin", func(control.Observation) bool {
		return a.queryInt("select count(*)"+slot+"xmin is not null") == 1
	})
	delete(d.conf.Parameters, "hot_standby_feedback")
	_, err := d.Stop(d.c.ctx, time.Minute)
	d.must(err)
	a.until("release the slot", func(control.Observation) bool {
		return a.queryInt("select count(*)"+slot+"active_pid is null") == 1
	})
	const kept = "(restart_lsn - '0/0')::bigint"
	before := a.queryInt("select " + kept + slot + "xmin is not null")
	a.must(a.ClearSlotXmins(a.c.ctx, []model.Incarnation{d.Incarnation}))
	if after := a.queryInt("select coalesce(max(" + kept + "), 0)" + slot + "xmin is null"); after != before {
		t.Errorf("restart_lsn = %d, want %d", after, before)
	}
	d.apply()
	d.start()
	d.until("stream again", func(o control.Observation) bool {
		return o.Receiver != nil && o.Receiver.Status == "streaming"
	})
}
