package disks

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/logs"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	// Queries are stopped this far before the disk is disk.Scarce, since they go on writing for a moment.
	brakingBytes  = 48 << 20
	brakingInodes = 500
	// This much is tolerated on each disk, so that ordinary reads go on when it is full.
	toleratedBytes = 16 << 20
	toleratedFiles = 100

	regainedBytes = 256 << 20 // smaller queries are spared once those that are stopped hold this much
	nearBytes     = 1 << 30   // with less room, the files are counted and a session is kept ready
)

// holder is a process that has temporary files on a disk.
type holder struct {
	instance     string
	device       device
	pid          int
	bytes, files int64
}

// temporaryFiles stops the queries whose temporary files would take the last space of a disk. temp_file_limit cannot:
// it applies to each process on its own, and does not know how much is free.
type temporaryFiles struct {
	env   feature.Env
	meter *meter
	log   *logs.Reader

	mu      sync.Mutex
	holders map[string][]holder // by instance; only on disks that are nearly short
}

// share replaces the holders of an instance, and returns those of all.
func (t *temporaryFiles) share(instance string, own []holder) []holder {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.holders, instance)
	if len(own) > 0 {
		t.holders[instance] = own
	}
	return slices.Concat(slices.Collect(maps.Values(t.holders))...)
}

// limit watches the temporary files of an instance until ctx is done.
func (t *temporaryFiles) limit(ctx context.Context, w *watch) error {
	s := &stopper{pg: w.pg, events: &queryEvents{env: t.env, pg: w.pg}}
	defer s.disconnect()
	defer t.share(w.pg.Name, nil)

	for ctx.Err() == nil {
		budgets, own := t.inspect(w.pg, w.addTemporaryDirs())
		all := t.share(w.pg.Name, own)

		room := int64(math.MaxInt64)
		var victims []holder
		for id, budget := range budgets {
			room = min(room, budget.JobRoom())
			victims = append(victims, chooseVictims(budget, id, all)...)
		}
		victims = slices.DeleteFunc(victims, func(h holder) bool { return h.instance != w.pg.Name })

		if err := s.stop(ctx, own, victims); err != nil {
			return err
		}
		if len(budgets) > 0 { // a file that grows causes no notification
			notify(w.changed)
		}
		_ = w.wait(ctx, min(pauseFor(room), 4*minPause))
	}
	return ctx.Err()
}

// inspect returns the disks on which an instance has temporary files, and who holds them where little room is left.
func (t *temporaryFiles) inspect(pg *control.Handle, dirs []string) (map[device]disk.Budget, []holder) {
	budgets := map[device]disk.Budget{}
	var holders []holder
	for _, dir := range dirs {
		if isEmpty(pg.Files(), dir) {
			continue
		}
		space, spaceErr := pg.Files().Space(dir)
		id, err := deviceOf(pg.Files(), dir)
		if err != nil || spaceErr != nil {
			continue
		}

		budget := space.Budget()
		budget.Clones = t.meter.hasThinClones(id)
		budgets[id] = budget
		if budget.JobRoom() < nearBytes || lacksInodes(budget) {
			holders = append(holders, listHolders(pg.Files(), dir, holder{instance: pg.Name, device: id})...)
		}
	}
	return budgets, holders
}

// isEmpty reads no more of dir than it must. A directory that cannot be read counts as empty.
func isEmpty(files userfs.Files, dir string) bool {
	err := files.Walk(dir, func(path string, _ fs.FileInfo) error {
		if path == "." {
			return nil
		}
		return fs.ErrExist
	})
	return !errors.Is(err, fs.ErrExist)
}

// listHolders relies on the names pgsql_tmpPID.N, and pgsql_tmpPID.N.fileset for the directory of a parallel operation;
// see fd.c and fileset.c.
func listHolders(files userfs.Files, dir string, template holder) []holder {
	const maxHolders = 10_000
	byPID := map[int]holder{}
	_ = files.Walk(dir, func(path string, info fs.FileInfo) error { // files come and go
		number, _, _ := strings.Cut(strings.TrimPrefix(path, pgdata.TemporaryDirName), ".")
		pid, _ := strconv.Atoi(number)
		if pid <= 0 || pid > math.MaxInt32 || len(byPID) == maxHolders {
			return nil
		}

		h, known := byPID[pid]
		if !known {
			h = template
			h.pid = pid
		}
		h.bytes += userfs.Allocated(info)
		h.files++
		byPID[pid] = h
		return nil
	})
	return slices.Collect(maps.Values(byPID))
}

func lacksInodes(b disk.Budget) bool {
	return disk.Budget{Inodes: b.Inodes, FreeInodes: b.FreeInodes - brakingInodes}.Level() >= disk.Scarce
}

// chooseVictims returns who must give up the temporary files on a disk: the largest holders, of whichever instance.
func chooseVictims(b disk.Budget, id device, all []holder) []holder {
	holders := slices.DeleteFunc(slices.Clone(all), func(h holder) bool { return h.device != id })

	var victims []holder
	if lacksInodes(b) {
		victims = largest(holders, func(h holder) int64 { return h.files }, toleratedFiles, 4*brakingInodes)
	}
	b.Inodes = 0
	if len(victims) == 0 && b.JobRoom() < brakingBytes {
		victims = largest(holders, func(h holder) int64 { return h.bytes }, toleratedBytes, regainedBytes)
	}
	return victims
}

// largest takes holders in descending order of size, until they have enough or what the others have is tolerated.
func largest(holders []holder, size func(holder) int64, tolerated, enough int64) []holder {
	slices.SortFunc(holders, func(a, b holder) int { return cmp.Compare(size(b), size(a)) })
	var total, taken int64
	for _, h := range holders {
		total += size(h)
	}

	n := 0
	for taken < enough && total-taken > tolerated {
		taken += size(holders[n])
		n++
	}
	return holders[:n]
}

// stopper ends the queries of one instance.
type stopper struct {
	pg     *control.Handle
	events *queryEvents
	conn   *pgx.Conn
}

func (s *stopper) disconnect() {
	if s.conn != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = s.conn.Close(ctx) // closes the socket in any case
		s.conn = nil
	}
}

// stop ends the sessions of victims. It connects as soon as there are holders, because that is slow on a busy host.
func (s *stopper) stop(ctx context.Context, holders, victims []holder) (err error) {
	if len(holders) == 0 {
		s.disconnect()
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if s.conn == nil {
		s.conn, err = s.pg.Connect(ctx, "postgres")
		if err != nil {
			return err
		}
	}

	if len(victims) == 0 {
		return nil
	}
	stopped, err := stopSessions(ctx, s.conn, victims)
	for _, q := range stopped {
		s.events.record(q, "was stopped, because its temporary files were about to fill the disk")
	}
	return err
}

// stopSQL terminates the sessions of the processes $1. For a parallel worker, it signals the leader.
//
// It never cancels. Whatever a session is seen to do, it may be in a later commit when the signal arrives. A cancel
// would end the wait for the standbys, and the client would take that commit for safe (fact P9).
const stopSQL = `select usename::text, datname::text, query, pg_terminate_backend(pid)
	from pg_stat_activity
	where pid in (select coalesce(leader_pid, pid) from pg_stat_activity where pid = any($1::int[]))
		and usename is not null and datname is not null`

func stopSessions(ctx context.Context, conn *pgx.Conn, victims []holder) ([]query, error) {
	var pids []int
	for _, h := range victims {
		pids = append(pids, h.pid)
	}

	rows, err := conn.Query(ctx, stopSQL, pgx.QueryExecModeSimpleProtocol, pids)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (q query, err error) {
		err = row.Scan(&q.role, &q.database, &q.text, nil)
		return q, err
	})
}
