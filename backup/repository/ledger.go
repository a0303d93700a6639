package repository

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

const (
	ledgerDir = "checks"
	// maxFileVerdicts keeps a ledger below maxRecordSize. Further damaged packs are not repaired, and spoil their backups.
	maxFileVerdicts = 8192
)

// ledger has the verdicts on the files of a series. It is the merger of all files in ledgerDir, so writers need no
// lock: each adds a file, and deletes those that it has merged. Without it, everything is merely read again.
type ledger struct {
	header
	Passes map[string]pass        `json:"passes,omitempty"` // by directory
	Files  map[string]fileVerdict `json:"files,omitempty"`  // those that are or were bad, by name

	merged  []string // the files from which it was read
	changed bool
}

// pass is the reading of a directory in the order of its names. It stands for the verdicts on its intact files.
type pass struct {
	Began   time.Time `json:"began"`
	Through string    `json:"through,omitempty"` // the last file that it has read
	Done    bool      `json:"done,omitempty"`    // it has been at the end; WAL may have been added since

	// The same of the pass before, if there was one.
	EarlierBegan   time.Time `json:"earlierBegan,omitzero"`
	EarlierThrough string    `json:"earlierThrough,omitempty"`
}

// since returns the time since which each file of the directory has been read or has appeared.
func (p pass) since() time.Time {
	if p.Done || p.EarlierBegan.IsZero() {
		return p.Began
	}
	return p.EarlierBegan
}

// fileVerdict is the verdict on a file that has failed a check.
type fileVerdict struct {
	model.Verdict
	First time.Time `json:"first,omitzero"` // when it became bad
	// Repair is nil unless the file is a pack whose blocks have been examined.
	Repair *packRepair `json:"repair,omitempty"`
}

// packRepair is what has become of the blocks of a bad pack.
type packRepair struct {
	Size    int64            `json:"size"`              // in bytes, according to the indexes
	Found   int64            `json:"found"`             // the size that it had; 0 if it was missing
	Decodes bool             `json:"decodes,omitempty"` // only the hashes of its blocks show the damage
	Patches map[string]int64 `json:"patches,omitempty"` // the sizes of its files in patchDir
	Newest  string           `json:"newest"`            // the ID of the last backup at the time
	Spoiled []string         `json:"spoiled,omitempty"` // the IDs of the backups that use a block which was found nowhere
}

// repaired reports whether a bad file costs no backup.
func (v fileVerdict) repaired() bool { return v.Repair != nil && len(v.Repair.Spoiled) == 0 }

// verdict returns that on a file. An intact one was read at that time or later.
func (l *ledger) verdict(name string) model.Verdict {
	own := l.Files[name].Verdict
	switch p := l.Passes[path.Dir(name)]; {
	case own.Bad():
		return own
	case path.Base(name) <= p.Through:
		return own.Or(model.Verdict{At: p.Began})
	case path.Base(name) <= p.EarlierThrough:
		return own.Or(model.Verdict{At: p.EarlierBegan})
	}
	return own
}

// judge records the result of a check, which is good if reason is empty. It supersedes the last one even if the clock
// of this host is behind.
func (l *ledger) judge(name, reason string, repair *packRepair) {
	old, known := l.Files[name]
	if (reason == "" && !old.Bad()) || (!known && len(l.Files) >= maxFileVerdicts) {
		return
	}

	at := clock.Later(time.Now().UTC(), old.At.Add(time.Millisecond))
	next := fileVerdict{Verdict: model.Verdict{At: at, Reason: reason}, First: at, Repair: repair}
	if old.Bad() {
		next.First = old.First
	}
	l.Files[name] = next
	l.changed = true
}

func (l *ledger) merge(other ledger) {
	for dir, p := range other.Passes {
		if own := l.Passes[dir]; p.Began.After(own.Began) || (p.Began.Equal(own.Began) && p.Through > own.Through) {
			l.Passes[dir] = p
		}
	}
	for name, v := range other.Files {
		if v.At.After(l.Files[name].At) {
			l.Files[name] = v
		}
	}
}

// badFiles returns their names in order.
func (l *ledger) badFiles() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.Files)), func(name string) bool { return !l.Files[name].Bad() })
}

// readLedger ignores the files that are damaged, unreadable or need another key.
func (r *Repository) readLedger() (*ledger, error) {
	const maxListings = 5
	l := &ledger{Passes: map[string]pass{}, Files: map[string]fileVerdict{}}
	for range maxListings {
		names, err := r.List(ledgerDir)
		if err != nil {
			return l, err
		}

		replaced := false
		for _, name := range names {
			name = ledgerDir + "/" + name
			stored, err := readRecord(r, name, func(ledger) bool { return true })
			switch {
			case err == nil:
				l.merge(stored)
			case errors.Is(err, fs.ErrNotExist):
				replaced = true
			case !isDamage(err) && !errors.Is(err, fs.ErrPermission):
				return l, err
			}
			l.merged = append(l.merged, name)
		}
		if !replaced {
			break
		}
	}
	return l, nil
}

// writeLedger stores l if it has changed.
func (r *Repository) writeLedger(l *ledger) error {
	if !l.changed {
		return nil
	}

	name := ledgerDir + "/" + time.Now().UTC().Format(idLayout) + "." + rand.Text()[:8] + ".json"
	l.header = r.header(name)
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	if err := r.write(name, text); err != nil {
		return err
	}

	_ = r.Delete(l.merged...) // the next writer tries again
	l.merged = []string{name}
	l.changed = false
	return nil
}

// packCensus is what listings and the ledger tell about packs, without reading any.
type packCensus struct {
	*ledger
	sizes   packSizes
	patches map[string]int64 // the sizes of the files in patchDir
}

// takeCensus lists the directories of the given packs.
func (r *Repository) takeCensus(used packSet) (c packCensus, err error) {
	c.ledger, err = r.readLedger()
	if err != nil {
		return c, err
	}
	c.sizes, err = r.listPacks(slices.Collect(maps.Keys(used)))
	if err != nil || len(c.Files) == 0 {
		return c, err
	}
	c.patches, err = r.Sizes(patchDir)
	return c, err
}

// repairOf returns what has become of the blocks that b has in a bad pack, or nil if that has yet to be examined.
func (c packCensus) repairOf(id packID, b Record) *packRepair {
	repair := c.Files[id.name()].Repair
	if repair == nil || b.ID > repair.Newest || c.sizes.of(id) != repair.Found {
		return nil
	}
	for name, size := range repair.Patches {
		if c.patches[name] != size {
			return nil
		}
	}
	return repair
}

// misfit returns a pack of b that is missing, or a directory in which one has the wrong size, with a description. It
// passes over the packs that have been examined, and returns "" if the others are right.
func (c packCensus) misfit(b Record) (name, reason string) {
	examined := map[packID]int64{}
	for name, v := range c.Files {
		if id, ok := parsePack(name); ok && v.Repair != nil {
			examined[id] = v.Repair.Size
		}
	}

	sums := sizeSums{}
	for id := range b.Packs.all() {
		size, known := examined[id]
		if !known {
			size, known = c.sizes[id.Backup][id.Number]
		}
		if !known {
			return id.name(), id.name() + isMissing
		}
		sums.add(id, size)
	}

	for _, id := range slices.Sorted(maps.Keys(b.SizeSums)) {
		if sums[id] != b.SizeSums[id] {
			return packPrefix + id, packPrefix + id + " has a file of the wrong size"
		}
	}
	return "", ""
}
