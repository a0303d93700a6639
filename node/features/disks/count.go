package disks

import (
	"context"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/reserve"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	restFactor  = 20       // a disk is left alone for this many times as long as its last count took
	usualWALLag = 64 << 20 // bytes that a slot or the archiver may retain without being the reason for them
)

// stateDirs are the daemon's directories in data_dir that can grow.
var stateDirs = []string{"raft", "pgview", "load", "certificates"}

// count is the result of reading the sizes of all of pgctl's files on a disk.
type count struct {
	usage         model.DiskUsage // when it began, with the Uses that it found
	endedAt, took time.Duration
}

// needsCount reports whether the files are worth counting again. An idle disk is counted once in six hours.
func (d *fileSystem) needsCount(now time.Duration) bool {
	age := now - d.count.endedAt
	switch {
	case d.count.endedAt == 0 || d.usage.Low != d.count.usage.Low:
		return true
	case age < restFactor*d.count.took:
		return false
	case d.hasNewPlace || !hasSimilarSpace(d.count.usage, d.usage):
		return true
	case d.usage.Low: // WAL may be kept for another reason by now
		return age > time.Minute
	}
	return age > 6*time.Hour
}

// countController counts the files of each disk when the meter asks for it.
func (m *meter) countController() service.Controller {
	return service.Controller{
		Name:      "disk-files",
		Wake:      func() <-chan struct{} { return m.countDue },
		Keys:      m.countRequests,
		Reconcile: m.countDisk,
		Routine:   true,
	}
}

func (m *meter) countRequests(*fsm.State) service.Keys {
	m.mu.Lock()
	defer m.mu.Unlock()
	keys := service.Keys{}
	for id, d := range m.disks {
		keys[service.Key{Name: strconv.FormatUint(uint64(id), 10)}] = d.requests
	}
	return keys
}

func (m *meter) countDisk(ctx context.Context, key service.Key) (time.Duration, error) {
	id, err := strconv.ParseUint(key.Name, 10, 64)
	if err != nil {
		return 0, err
	}

	m.mu.Lock()
	d := m.disks[device(id)]
	usage := d.usage
	places := m.placesByDisk()[device(id)]
	m.mu.Unlock()

	var hosted []string
	for key := range instanceKeys(m.env.Store.State(), m.env.Config.Name, model.DesiredRunning, model.DesiredStopped) {
		hosted = append(hosted, key.Instance)
	}

	began := m.env.Clock.Now()
	for _, p := range places {
		p.hosted = hosted
		usage.Uses = append(usage.Uses, m.explainWAL(ctx, p, p.countFiles(ctx, places))...)
	}
	usage = withRemainder(usage)
	ended := m.env.Clock.Now()

	m.mu.Lock()
	defer m.mu.Unlock()
	d.count = count{usage: usage, endedAt: ended, took: ended - began}
	d.counting = false
	notify(m.counted)
	return 0, nil
}

// countFiles adds up the files of p by their use. It leaves out other file systems, and the other places.
func (p place) countFiles(ctx context.Context, all []place) (uses []model.DiskUse) {
	isOtherPlace := func(path string) bool {
		full := filepath.Join(p.path, path)
		return slices.ContainsFunc(all, func(other place) bool { return other.path == full })
	}

	visit := func(path string, info fs.FileInfo) error {
		if path == "." {
			return nil
		}
		stat := info.Sys().(*syscall.Stat_t)
		use := p.useOf(path)
		if use.Kind == model.UseForeign || device(stat.Dev) != p.device || (info.IsDir() && isOtherPlace(path)) {
			return fs.SkipDir
		}

		at := slices.IndexFunc(uses, func(u model.DiskUse) bool { return u.Kind == use.Kind && u.Name == use.Name })
		if at < 0 {
			at = len(uses)
			uses = append(uses, use)
		}
		// An outbox and pg_upgrade make hard links, which share the blocks.
		uses[at].Bytes += userfs.Allocated(info) / max(int64(stat.Nlink), 1)
		uses[at].Files++
		return nil
	}

	_ = p.files.Walk(p.path, userfs.Paced(ctx, visit)) // what cannot be read counts as foreign
	if p.volume != "" {                                // no pool is counted on a volume
		size, _ := p.files.Usage(ctx, filepath.Join(filepath.Dir(p.path), reserve.Name), "")
		uses = append(uses, model.DiskUse{Kind: model.UseReserve, Bytes: size, Files: size / disk.Piece})
	}
	return uses
}

// useOf returns the kind, instance and name under which a file counts. path is relative to p.
func (p place) useOf(path string) model.DiskUse {
	top, rest, _ := strings.Cut(path, "/")
	if p.pg == nil {
		return p.useInPool(top, rest)
	}

	use := model.DiskUse{Instance: p.pg.Name}
	isCurrent := top == string(p.pg.Incarnation)
	switch {
	case p.kind == tablespacePlace && top == pgdata.TemporaryDirName:
		use.Kind = model.UseTemporary
	case p.kind == tablespacePlace:
		use.Kind = model.UseData
	case p.kind == walPlace && isCurrent:
		use.Kind = model.UseWAL
	case p.kind == walPlace && strings.Contains(top, control.OutboxPrefix):
		use.Kind = model.UseUnarchivedWAL
	case isCurrent:
		use.Kind = control.UseOf(rest)
	case control.UseOf(rest) == model.UseUnarchivedWAL:
		use.Kind = model.UseUnarchivedWAL
	default:
		use.Kind = model.UseSetAside
		use.Name = filepath.Join(p.path, top)
	}

	if p.thin && use.Kind == model.UseData {
		use.Kind = model.UseClones
	}
	return use
}

// useInPool is useOf for a pool. An instance becomes a place of its own once the meter has located it, which is later
// than the first count after a restart of the daemon.
func (p place) useInPool(top, rest string) model.DiskUse {
	holdsInstances := top == "instances" || top == "wal"
	name, _, _ := strings.Cut(rest, "/")
	switch {
	case p.kind == volumesPlace:
		return model.DiskUse{Kind: model.UseVolumes}
	case holdsInstances && strings.HasPrefix(rest, reserve.Name):
		return model.DiskUse{Kind: model.UseReserve}
	case holdsInstances && slices.Contains(p.hosted, name):
		return model.DiskUse{Kind: model.UseData, Instance: name}
	case holdsInstances:
		return model.DiskUse{Kind: model.UseSetAside}
	case p.pool == "" && slices.Contains(stateDirs, top):
		return model.DiskUse{Kind: model.UseState}
	}
	return model.DiskUse{Kind: model.UseForeign}
}

// explainWAL splits off the part of an instance's WAL that something retains.
func (m *meter) explainWAL(ctx context.Context, p place, uses []model.DiskUse) []model.DiskUse {
	at := slices.IndexFunc(uses, func(u model.DiskUse) bool { return u.Kind == model.UseWAL })
	if at < 0 || uses[at].Bytes <= usualWALLag {
		return uses
	}
	retained := m.retainedWAL(ctx, p.pg)
	if retained.Bytes <= usualWALLag {
		return uses
	}

	all := &uses[at]
	retained.Instance = all.Instance
	retained.Bytes = min(retained.Bytes, all.Bytes)
	retained.Files = retained.Bytes / (all.Bytes / all.Files)
	all.Bytes -= retained.Bytes
	all.Files -= retained.Files
	return append(uses, retained)
}

// retainedWAL returns the reason that retains the most WAL of an instance, and how much.
func (m *meter) retainedWAL(ctx context.Context, pg *control.Handle) model.DiskUse {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	backlog := archive.ReadBacklog(pg.Files(), pg.PGData()).Bytes
	slot, retained, err := oldestSlot(ctx, pg)
	if err != nil || retained <= backlog {
		return model.DiskUse{Kind: model.UseUnarchivedWAL, Bytes: backlog}
	}

	state := m.env.Store.State()
	cluster, _ := state.Cluster(pg.Cluster)
	leadership, _ := state.Leadership(pg.Cluster)
	if slot == leadership.Primary.Slot() && cluster.Spec.ArchiveMode() { // a standby holds it at the end of the archive
		return model.DiskUse{Kind: model.UseUnarchivedWAL, Bytes: retained}
	}
	for i := range state.Instances(pg.Cluster) {
		if slot == i.Incarnation.Slot() {
			return model.DiskUse{Kind: model.UseStandbyWAL, Name: i.Name, Bytes: retained}
		}
	}
	return model.DiskUse{Kind: model.UseSlotWAL, Name: slot, Bytes: retained}
}

// withRemainder adds what no use accounts for, and shortens the list to what the store accepts.
func withRemainder(d model.DiskUsage) model.DiskUsage {
	foreign := model.DiskUse{Kind: model.UseForeign, Bytes: d.SizeBytes - d.FreeBytes, Files: d.Inodes - d.FreeInodes}
	for _, u := range d.Uses { // with shared blocks, they can add up to more than is in use
		foreign.Bytes = max(foreign.Bytes-u.Bytes, 0)
		foreign.Files = max(foreign.Files-u.Files, 0)
	}

	isNegligible := func(u model.DiskUse) bool { return u.Bytes < 1<<20 && u.Files < 100 }
	d.Uses = slices.DeleteFunc(append(d.Uses, foreign), isNegligible)
	d.SortUses()
	if len(d.Uses) <= fsm.MaxDiskUses {
		return d
	}

	const kept = fsm.MaxDiskUses - 1
	smaller := model.DiskUse{Kind: model.UseOtherClusters}
	for _, u := range d.Uses[kept:] {
		smaller.Bytes += u.Bytes
		smaller.Files += u.Files
	}
	d.Uses = append(d.Uses[:kept], smaller)
	d.SortUses()
	return d
}

// oldestSlot returns the replication slot that retains the most WAL, and the bytes since its position. It returns
// pgx.ErrNoRows if no slot retains any.
func oldestSlot(ctx context.Context, pg *control.Handle) (name string, retained int64, err error) {
	const sql = `select slot_name::text, (case when pg_is_in_recovery() then pg_last_wal_replay_lsn()
			else pg_current_wal_lsn() end - restart_lsn)::bigint
		from pg_replication_slots where restart_lsn is not null order by restart_lsn limit 1`
	conn, err := pg.Open(ctx, "pgctl-probe", "postgres", nil)
	if err != nil {
		return "", 0, err
	}
	defer conn.Close(ctx)

	err = conn.QueryRow(ctx, sql).Scan(&name, &retained)
	return name, retained, err
}
