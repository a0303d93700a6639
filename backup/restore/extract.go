package restore

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/system/reserve"
)

// extractOptions is the input of the second step of an attempt, besides the backup.
type extractOptions struct {
	dataDir  string
	keptWAL  int64                  // bytes of WAL that need room beside the files
	durable  bool                   // see datacopy.Target.Finish
	omits    func(path string) bool // if not nil, the data is thrown away, and these files become holes
	peers    []datacopy.Peer        // instances that may have the blocks of bad packs
	readOnly bool                   // nothing about packs is written to the repository
}

// baseFiles is a base backup on the local disk that has been extracted or copied, and not yet recovered.
type baseFiles struct {
	repository.ExtractResult
	dataDir   string
	partial   bool // most databases are holes, and the data is thrown away
	salvaged  bool // blocks are lost, and empty pages stand for them
	reflinked bool // the files share the blocks of their source
}

// extract makes a directory equal to a backup. Whatever an earlier attempt has left there only spares transfers.
func (a *attempt) extract(ctx context.Context, b repository.Record, o extractOptions) (files baseFiles, err error) {
	files = baseFiles{dataDir: o.dataDir, partial: o.omits != nil}
	files.ExtractResult, err = a.chooser.from.Extract(ctx, b, repository.ExtractOptions{
		Target: &datacopy.Target{
			Dir: o.dataDir, Link: a.link, Seed: a.Seed.Dir, UsesUpSeed: a.Seed.Spare, HasSpool: a.spool != nil,
			Scratch: files.partial,
		},
		Durable:    o.durable,
		Omits:      o.omits,
		CheckSpace: func(missing reserve.Need) error { return a.checkSpace(o.dataDir, missing, o.keptWAL) },
		Peers:      o.peers,
		ReadOnly:   o.readOnly,
		MayLose:    a.losses.allows,
		Filler:     a.losses.filler(),
		Report:     a.report,
	})

	if pack := files.Unrecorded; pack != "" { // the verdict gets there by way of the store
		a.findings = append(a.findings, newFinding(b, pack, files.BadPacks[pack]))
	}
	if len(files.Lost) > 0 {
		a.lostBlocks = true
		files.salvaged = a.losses == emptyLost
	}
	return files, err
}

// prepareAndExtract carries out the first two steps in the job's directory. It extracts the backup that is chosen first
// while its WAL is verified, since that is nearly always the one.
func (a *attempt) prepareAndExtract(ctx context.Context) (route, baseFiles, error) {
	var early earlyExtraction
	extracting, cancel := context.WithCancel(ctx)
	defer cancel()

	a.chooser.report = func(p datacopy.Progress) {
		if !early.isRunning.Load() {
			a.report(p)
		}
	}
	r, err := a.chooser.planAnd(ctx, func(b repository.Record) {
		if b.CheckUndamaged(a.chooser.Target) == nil {
			early.start(extracting, a, b)
		}
	})
	if err == nil {
		err = r.backup.CheckUndamaged(a.chooser.Target)
	}

	// The directories of tablespaces that the WAL creates must be cleared before the extraction.
	fits := err == nil && early.backup == r.backup.ID && len(r.stop.Edits.Tablespaces) == 0
	if !fits {
		cancel()
	}
	early.Wait()
	if fits {
		if early.err == nil {
			early.err = a.checkSpace(a.dir, reserve.Need{}, r.replayRoom())
		}
		return r, early.files, early.err
	}

	a.lostBlocks = false // those of another backup
	if err == nil {
		err = a.clearRelocated(r.stop.Edits)
	}
	if err != nil {
		return r, baseFiles{}, err
	}
	files, err := a.extract(ctx, r.backup, extractOptions{dataDir: a.dir, keptWAL: r.replayRoom()})
	return r, files, err
}

// earlyExtraction is one that runs in the background. Its results are valid after Wait.
type earlyExtraction struct {
	sync.WaitGroup
	backup    string // ID; empty unless it was started
	isRunning atomic.Bool

	files baseFiles
	err   error
}

func (e *earlyExtraction) start(ctx context.Context, a *attempt, b repository.Record) {
	e.backup = b.ID
	e.isRunning.Store(true)
	leastWAL := route{backup: b, wal: archive.WAL{SegmentSize: b.SegmentSize}, stop: archive.Stop{End: b.End}}.replayRoom()
	e.Go(func() {
		defer e.isRunning.Store(false)
		e.files, e.err = a.extract(ctx, b, extractOptions{dataDir: a.dir, keptWAL: leastWAL})
	})
}

// describeBadPacks returns the notes on the packs that the extraction has found bad, if all their blocks were replaced.
func (f baseFiles) describeBadPacks() []string {
	if len(f.BadPacks) == 0 || len(f.Lost) > 0 {
		return nil
	}
	first := slices.Min(slices.Collect(maps.Values(f.BadPacks)))
	return []string{"blocks were replaced by intact copies, because " + first}
}
