package repository

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// maxLostBlocks bounds the memory of a restore from a ruined repository. They hold 4 GB.
const maxLostBlocks = 1 << 18

// fetcher reads the blocks of a backup, and sets aside those that are bad. It is safe for concurrent use.
type fetcher struct {
	repository *Repository
	shared     sharedPacks

	mu      sync.Mutex
	lacking []place
	reasons map[string]string // why their packs are bad, by name
}

// A worker reads this far ahead.
const (
	packsAhead = 16
	bytesAhead = 16 << 20
)

// fetch passes the blocks that are needed of each pack to write, in the order of the packs.
func (f *fetcher) fetch(ctx context.Context, packs []pack, needed [][]place, write func(place, []byte) error) error {
	var reads []*packRead
	for n, places := range needed {
		if len(places) > 0 {
			reads = append(reads, newPackRead(packs[n], places))
		}
	}

	loads := make([]sync.WaitGroup, len(reads))
	started := 0
	var ahead int64
	for n, read := range reads {
		for ; started < min(len(reads), n+packsAhead) && ahead < bytesAhead; started++ {
			next := reads[started]
			ahead += next.memory()
			loads[started].Go(func() { f.shared.load(f.repository, next) })
		}
		loads[n].Wait()
		ahead -= read.memory()
		reads[n] = nil // frees its frames

		fault, err := f.repository.finishRead(read, write)
		if err == nil && len(fault.lost) > 0 {
			err = f.setAside(read.packID, fault)
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

func (f *fetcher) setAside(id packID, fault packFault) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reasons == nil {
		f.reasons = map[string]string{}
	}
	f.reasons[id.name()] = fault.reason
	f.lacking = append(f.lacking, fault.lost...)

	if len(f.lacking) > maxLostBlocks {
		return archive.Damaged(id.name(), "with it, more than 4 GB of the backup are missing or unreadable")
	}
	return nil
}

// LostBlocksError is the failure of a restore that needs blocks which no donor has.
type LostBlocksError struct {
	Pack   string // the name of the file that should have the first
	Reason string
}

func (e LostBlocksError) Error() string { return e.Unwrap().Error() }

// Unwrap returns a model.Error with model.ErrDamaged. The advice is in its message, which a list of operations shows.
func (e LostBlocksError) Unwrap() error {
	const advice = "a restore with --salvage gets the rest and names the affected tables"
	return model.Errorf(model.CodeRefused, "%s; %s", e.Reason, advice).WithReasons(model.ErrDamaged)
}

// failure returns the error for blocks that were set aside and not found, or nil if there are none.
func (f *fetcher) failure(lost []place) error {
	if len(lost) == 0 {
		return nil
	}
	first := lost[0]
	return LostBlocksError{first.in.name(), fmt.Sprintf("%.150s; no intact copy of %s of data was found, as in %s",
		f.reasons[first.in.name()], model.FormatBytes(int64(len(lost))*datacopy.BlockSize), first.path)}
}

// fetchElsewhere looks for the blocks of b that the extraction has set aside, and records that their packs are bad.
func (e *extractor) fetchElsewhere(ctx context.Context, b Record, from donors) (result ExtractResult, err error) {
	if _, err := e.repository.record(b.ID); err != nil { // it has expired meanwhile
		return result, err
	}

	e.Report(datacopy.Progress{Step: "looking for copies of damaged blocks"})
	recorded := !e.ReadOnly && e.repository.judgePacks(e.reasons) == nil

	w := e.Target.NewWriter()
	defer func() { err = errors.Join(err, w.Close()) }()
	lost, err := from.find(ctx, e.lacking, func(p place, data []byte) error { return w.WriteAt(p.path, p.offset, data) })
	if err != nil {
		return result, err
	}

	result.BadPacks = e.reasons
	for _, p := range lost {
		result.Lost = append(result.Lost, p.extent())
	}
	if len(lost) == 0 && !recorded {
		result.Unrecorded = e.lacking[0].in.name()
	}

	isNeeded := func(p place) bool { return e.MayLose == nil || !e.MayLose(p.path) }
	if slices.ContainsFunc(lost, isNeeded) {
		return result, e.failure(lost)
	}
	filler := bytes.Repeat([]byte{e.Filler}, datacopy.BlockSize)
	for _, p := range lost {
		if err := w.WriteAt(p.path, p.offset, filler[:p.size]); err != nil {
			return result, err
		}
	}
	return result, nil
}

// judgePacks records why packs are bad, unless it is known that they lack blocks.
func (r *Repository) judgePacks(reasons map[string]string) error {
	l, err := r.readLedger()
	if err != nil {
		return err
	}
	for name, reason := range reasons {
		if v := l.Files[name]; !v.Bad() || v.repaired() {
			l.judge(name, reason, nil)
		}
	}
	return r.writeLedger(l)
}

// RepairPacks stores patches for the bad packs of an ExtractResult. It takes their blocks from pgdata, into which the
// backup was extracted, or from where Extract looks. A block that stays lost is recorded, and is no error.
func (p Pair) RepairPacks(ctx context.Context, bad map[string]string, pgdata string, peers []datacopy.Peer) error {
	if len(bad) == 0 {
		return nil
	}

	repairer, err := newRepairer(donors{Pair: p, dataDir: pgdata, peers: peers})
	if err != nil {
		return err
	}
	for name := range bad {
		repairer.suspect(name)
	}
	return repairer.repair(ctx)
}
