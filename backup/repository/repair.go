package repository

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
)

const (
	// packsPerRound bounds the memory of a repair. Each round reads the indexes again.
	packsPerRound = 128
	// The search for lost blocks is repeated after as long as they have been lost, within these limits.
	minSearchDelay = 30 * time.Second
	maxSearchDelay = 24 * time.Hour
)

// repairer replaces the bad blocks of packs, and finds out which backups use one that cannot be replaced.
type repairer struct {
	donors
	packCensus
	records  []Record
	used     packSet
	suspects map[packID]bool
	examined map[packID]bool
}

// suspectPack is a pack that is being examined.
type suspectPack struct {
	pack
	places []place                    // one for each block that a backup uses
	users  map[datacopy.Hash]*big.Int // of each block, a bit for each of repairer.records
	reason string                     // why it is bad; empty if it is not
	repair packRepair
}

func newRepairer(d donors) (j *repairer, err error) {
	j = &repairer{donors: d, used: packSet{}, suspects: map[packID]bool{}, examined: map[packID]bool{}}
	j.records, err = d.Repository.Records()
	if err != nil {
		return nil, err
	}
	for _, b := range j.records {
		j.used.addAll(b.Packs)
	}

	j.packCensus, err = d.Repository.takeCensus(j.used)
	return j, err
}

// suspect has a file examined by the next repair, if it is a pack that a backup uses.
func (j *repairer) suspect(name string) {
	if id, ok := parsePack(name); ok && j.used.has(id) && !j.examined[id] {
		j.suspects[id] = true
	}
}

// suspectKnown adds the bad packs that have not been examined as they are now, and those whose lost blocks are worth
// another search. backedUp is when the last backup in either repository ended.
func (j *repairer) suspectKnown(backedUp time.Time) {
	for _, name := range j.badFiles() {
		v := j.Files[name]
		id, _ := parsePack(name)
		unexamined := slices.ContainsFunc(j.records, func(b Record) bool {
			return b.Packs.has(id) && j.repairOf(id, b) == nil
		})
		delay := min(max(v.At.Sub(v.First), minSearchDelay), maxSearchDelay)
		if unexamined || (!v.repaired() && (v.At.Before(backedUp) || time.Since(v.At) > delay)) {
			j.suspect(name)
		}
	}
}

// repair examines the suspects and the packs whose size is wrong, and stores their patches and verdicts.
func (j *repairer) repair(ctx context.Context) error {
	for {
		packs, err := j.collect(ctx)
		if err != nil {
			return err
		}
		if len(packs) > 0 {
			err = j.repairPacks(ctx, packs)
		}
		if err == nil {
			err = j.Repository.writeLedger(j.ledger)
		}
		if err != nil || len(packs) < packsPerRound || len(j.Files) >= maxFileVerdicts {
			return err
		}
	}
}

// collect returns the packs of the next round, with what the indexes say about them.
func (j *repairer) collect(ctx context.Context) (map[packID]*suspectPack, error) {
	packs := map[packID]*suspectPack{}
	suspects := slices.Collect(maps.Keys(j.suspects))
	for i, b := range slices.Backward(j.records) { // an instance most likely has a block where the newest had it
		misfit, _ := j.misfit(b)
		if misfit == "" && !slices.ContainsFunc(suspects, b.Packs.has) {
			continue
		}

		for n := range b.Parts {
			name := indexName(b.ID, n)
			part, err := j.Repository.indexPart(name)
			if isDamage(err) {
				j.judge(name, describeDamage(name, err), nil)
				continue
			}
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return nil, err
			}
			j.collectPart(packs, part, i)
		}
		suspects = slices.AppendSeq(slices.Collect(maps.Keys(j.suspects)), maps.Keys(packs))
	}
	return packs, nil
}

// collectPart adds what a part of the index of j.records[user] says.
func (j *repairer) collectPart(packs map[packID]*suspectPack, part indexPart, user int) {
	for _, p := range part.Packs {
		misfits := j.sizes.of(p.packID) != p.Size && j.Files[p.name()].Repair == nil
		isNew := packs[p.packID] == nil && !j.examined[p.packID]
		if (misfits || j.suspects[p.packID]) && isNew && len(packs) < packsPerRound {
			packs[p.packID] = &suspectPack{pack: p, users: map[datacopy.Hash]*big.Int{}}
		}
	}

	for at := range part.places {
		p := packs[at.in]
		if p == nil {
			continue
		}
		if p.users[at.hash] == nil {
			p.users[at.hash] = new(big.Int)
			p.places = append(p.places, at)
		}
		p.users[at.hash].SetBit(p.users[at.hash], user, 1)
	}
}

// repairPacks replaces the blocks that the packs lack, and enters their verdicts.
func (j *repairer) repairPacks(ctx context.Context, packs map[packID]*suspectPack) error {
	var lacking []place
	for _, p := range packs {
		lost, err := j.examine(p)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		lacking = append(lacking, lost...)
	}

	lost, err := j.replace(ctx, lacking)
	if err != nil {
		return err
	}
	j.patches, err = j.Repository.Sizes(patchDir)
	if err != nil {
		return err
	}

	for id, p := range packs {
		j.examined[id] = true
		delete(j.suspects, id)
		if p.reason == "" {
			j.judge(p.name(), "", nil)
			continue
		}

		p.repair.Spoiled = j.usersOf(p, lost)
		p.repair.Patches = maps.Clone(j.patches)
		maps.DeleteFunc(p.repair.Patches, func(name string, _ int64) bool {
			return !strings.HasPrefix(name, id.patchPrefix())
		})
		j.judge(p.name(), p.reason, &p.repair)
	}
	return nil
}

// examine finds out what is wrong with a pack, and returns the blocks that neither it nor its patches have.
func (j *repairer) examine(p *suspectPack) ([]place, error) {
	p.repair = packRepair{Size: p.Size, Found: j.sizes.of(p.packID), Newest: j.records[len(j.records)-1].ID}
	switch err := j.Repository.verify(p.name()); {
	case err != nil && !isDamage(err):
		return nil, err
	case p.repair.Found != 0 && p.repair.Found != p.Size:
		p.reason = fmt.Sprintf("%s is damaged: it has %d bytes instead of %d", p.name(), p.repair.Found, p.Size)
	case err != nil:
		p.reason = describeDamage(p.name(), err)
	default:
		p.repair.Decodes = true
	}

	fault, err := j.Repository.readPlaces(p.pack, p.places, func(place, []byte) error { return nil })
	p.reason = cmp.Or(p.reason, fault.reason)
	return fault.lost, err
}

// replace stores the blocks that a donor has as patches, and returns the others.
func (j *repairer) replace(ctx context.Context, places []place) ([]place, error) {
	pending := map[packID][]byte{}
	size := 0
	flush := func() error {
		for id, patch := range pending {
			if err := j.Repository.writePatch(id, patch); err != nil {
				return fmt.Errorf("repair %s: %w", id.name(), err)
			}
		}
		clear(pending)
		size = 0
		return nil
	}

	lost, err := j.find(ctx, places, func(p place, data []byte) error {
		pending[p.in] = appendToPatch(pending[p.in], data)
		size += len(data)
		if size < packBlocks*datacopy.BlockSize {
			return nil
		}
		return flush()
	})
	if err != nil {
		return nil, err
	}
	return lost, flush()
}

// usersOf returns the IDs of the backups that have any of the blocks in p.
func (j *repairer) usersOf(p *suspectPack, blocks []place) (ids []string) {
	var users big.Int
	for _, at := range blocks {
		if at.in == p.packID {
			users.Or(&users, p.users[at.hash])
		}
	}

	for i, b := range j.records {
		if users.Bit(i) == 1 {
			ids = append(ids, b.ID)
		}
	}
	return ids
}
