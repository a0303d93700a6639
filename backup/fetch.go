package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
)

// maxLostBlocks bounds the memory of a restore from a ruined repository. They hold 4 GB.
const maxLostBlocks = 1 << 18

// fetcher reads the blocks of a backup, and sets aside those that are bad. It is safe for concurrent use.
type fetcher struct {
	repository *Repository

	mu      sync.Mutex
	lacking []place
	reasons map[packID]string // why their packs are bad
}

// fetch passes the blocks that are needed of each pack to write.
func (f *fetcher) fetch(ctx context.Context, packs []pack, needed [][]place, write func(place, []byte) error) error {
	for n, places := range needed {
		if len(places) == 0 {
			continue
		}

		fault, err := f.repository.readPlaces(packs[n], places, write)
		if err == nil && len(fault.lost) > 0 {
			err = f.setAside(packs[n].packID, fault)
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
		f.reasons = map[packID]string{}
	}
	f.reasons[id] = fault.reason
	f.lacking = append(f.lacking, fault.lost...)

	if len(f.lacking) > maxLostBlocks {
		return damaged(id.name(), "with it, more than 4 GB of the backup are missing or unreadable")
	}
	return nil
}

// lostBlocksError is the failure of a restore that needs blocks which no donor has.
type lostBlocksError struct {
	pack   packID // of the first
	reason string
}

func (e lostBlocksError) Error() string { return e.Unwrap().Error() }

// Unwrap has the advice in the message, since only that gets into an operation.
func (e lostBlocksError) Unwrap() error {
	return model.Errorf(model.CodeRefused, "%s; %s", e.reason, salvageAdvice)
}

const salvageAdvice = "--salvage restores the rest and names the affected tables"

// failure returns the error for blocks that were set aside and not found, or nil if there are none.
func (f *fetcher) failure(lost []place) error {
	if len(lost) == 0 {
		return nil
	}
	first := lost[0]
	return lostBlocksError{first.in, fmt.Sprintf("%.150s; no intact copy of %s of data was found, as in %s",
		f.reasons[first.in], model.FormatBytes(int64(len(lost))*datacopy.BlockSize), first.path)}
}

// fetchElsewhere looks for the blocks of b that an extraction has set aside, and records that their packs are bad.
func (j *restorer) fetchElsewhere(ctx context.Context, b record, e *extractor) (err error) {
	j.lost = nil
	j.badPacks = e.reasons
	if len(e.lacking) == 0 {
		return nil
	}
	if _, err := j.repository.record(b.ID); err != nil { // it has expired meanwhile
		return err
	}
	j.report(Progress{Step: "looking for copies of damaged blocks"})
	recorded := !j.readOnly && j.repository.judgePacks(e.reasons) == nil

	w := e.target.NewWriter()
	defer func() { err = errors.Join(err, w.Close()) }()
	write := func(p place, data []byte) error { return w.WriteAt(p.path, p.offset, data) }
	j.lost, err = donors{repositories: j.repositories, peers: j.peers}.find(ctx, e.lacking, write)
	if err != nil {
		return err
	}

	if len(j.lost) == 0 && !recorded { // the verdict gets there by way of the store
		id := e.lacking[0].in
		j.findings = append(j.findings, Finding{b.ID, id.name(), nextVerdict(b, unbracket(e.reasons[id]))})
	}
	if len(j.lost) > 0 && j.incomplete == nil {
		j.incomplete = &incompleteBackup{id: b.ID, repositories: j.repositories, accessFile: j.AccessFile}
	}
	if !j.mayDoWithout(j.lost) {
		return e.failure(j.lost)
	}
	return j.fillLost(write)
}

// judgePacks records why packs are bad, unless it is known that they lack blocks.
func (r *Repository) judgePacks(reasons map[packID]string) error {
	l, err := r.readLedger()
	if err != nil {
		return err
	}
	for id, reason := range reasons {
		if v := l.Files[id.name()]; !v.Bad() || v.repaired() {
			l.judge(id.name(), reason, nil)
		}
	}
	return r.writeLedger(l)
}

// describeBadPacks returns the notes on the packs that the last extraction has found bad.
func (j *restorer) describeBadPacks() []string {
	if len(j.badPacks) == 0 {
		return nil
	}
	first := slices.Min(slices.Collect(maps.Values(j.badPacks)))
	return []string{"blocks were replaced by intact copies, because " + unbracket(first)}
}

// repairBadPacks stores the replacements that a drill has needed: its proof must not depend on their donors.
func (j *restorer) repairBadPacks(ctx context.Context, pgdata string) error {
	if len(j.badPacks) == 0 {
		return nil
	}
	repairer, err := newRepairer(donors{repositories: j.repositories, dataDir: pgdata, peers: j.peers})
	if err != nil {
		return err
	}

	for id := range j.badPacks {
		repairer.suspect(id.name())
	}
	return repairer.repair(ctx)
}
