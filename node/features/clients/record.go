package clients

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/handover"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	// publishCost is the pause after publishing a record, for each of its entries.
	publishCost = 20 * time.Millisecond

	// How long a change may stay unsaved.
	rollCallSaveDelay  = 2 * time.Second
	newClientSaveDelay = 10 * time.Second
	lastSeenSaveDelay  = 10 * time.Minute

	maxFileSize = 4 << 20
)

var section = handover.Section[record]{Name: "clients"}

// A record has the entries of one host when it is sent to the others, and those of all hosts when it is saved.
type record struct {
	Cluster  model.ClusterID `json:"cluster"`
	Written  time.Time       `json:"written"` // on the same clock as all other times
	Entries  []entry         `json:"entries,omitempty"`
	RollCall rollCall        `json:"rollCall,omitzero"`
}

// receive merges the records that other hosts have sent since the last pass.
func (t *tracker) receive(p *pass) {
	input := service.Version(section.Version(t.env.Handover, t.name), p.promotion.Epoch)
	if input == t.merged {
		return
	}

	t.merged = input
	for _, e := range section.Entries(t.env.Handover, t.name) {
		if e.Host != t.env.Config.Name {
			t.merge(p, e)
		}
	}
}

func (t *tracker) merge(p *pass, e handover.Entry[record]) {
	if e.Value.Cluster != t.id {
		return
	}
	offset := p.now.Add(-e.Age).Sub(e.Value.Written)
	isNew := t.received[e.Host] != e.Version
	t.received[e.Host] = e.Version

	if isNew {
		known := len(t.ledger)
		t.ledger.merge(e.Host, e.Value.Entries, offset, p.now)
		t.saveLedger(p, known)
	}

	// A roll call that has overtaken the store is taken in a later pass. The primary's host takes none for its own term.
	r := &e.Value.RollCall
	isNewer := r.Epoch > t.rollCall.Epoch || (isNew && r.Epoch == t.rollCall.Epoch)
	isPlausible := r.Epoch < p.promotion.Epoch || (r.Epoch == p.promotion.Epoch && !p.isPrimary())
	if r.Epoch != 0 && isNewer && isPlausible {
		if r.Epoch != t.rollCall.Epoch || len(r.Missing()) != len(t.rollCall.Missing()) {
			t.saveBy(p.now.Add(newClientSaveDelay))
		}
		t.rollCall = r.received(offset)
	}
}

// publish sends this host's entries, and the roll call that it holds. If the names are very long, it sends fewer.
func (t *tracker) publish(p *pass) error {
	if !t.unpublished || len(t.ledger) == 0 || !p.reached(t.publishAt) {
		return nil
	}

	own := slices.DeleteFunc(t.ledger.ranked(), func(e entry) bool { return e.Host != t.env.Config.Name })
	r := record{Cluster: t.id, Written: time.Now(), Entries: own}
	if t.rollCall.Primary == p.self.Name {
		r.RollCall = t.rollCall
	}
	t.unpublished = false
	t.publishAt = p.now.Add(time.Duration(len(own)) * publishCost)

	for {
		err := section.Publish(t.env.Handover, t.name, r)
		if err == nil || len(r.Entries) == 0 {
			return err
		}
		r.Entries = r.Entries[:len(r.Entries)/2]
	}
}

func (t *tracker) path() string {
	return filepath.Join(t.env.Config.ClientsDir(), string(t.id), "ledger.json")
}

// load reads what an earlier daemon has saved. Without a readable file, the ledger begins empty.
func (t *tracker) load(term model.Epoch) {
	var r record
	text, err := userfs.Own.ReadFilePrefix(t.path(), maxFileSize)
	if err != nil || json.Unmarshal(text, &r) != nil {
		return
	}

	for _, e := range r.Entries {
		if e.Host == t.env.Config.Name && e.Term != term {
			e.Open = false // or a deposed primary would claim to have seen its clients until now
		}
		t.ledger[e.key] = e
	}
	t.rollCall = r.RollCall
}

// saveLedger schedules a save after a change of the ledger, which had known entries before.
func (t *tracker) saveLedger(p *pass, known int) {
	if len(t.ledger) > known {
		t.saveBy(p.now.Add(newClientSaveDelay))
	} else {
		t.saveBy(p.now.Add(lastSeenSaveDelay))
	}
}

func (t *tracker) saveBy(at time.Time) {
	if len(t.ledger) > 0 && (t.saveAt.IsZero() || at.Before(t.saveAt)) {
		t.saveAt = at
	}
}

// save writes the file if that is due, and no failover needs the disk. A failure is only logged, since the backoff of
// the controller would hold up the ledger, and others report a bad disk.
func (t *tracker) save(p *pass) {
	if t.saveAt.IsZero() || !p.settled || !p.reached(t.saveAt) {
		return
	}

	t.saveAt = time.Time{}
	if err := t.write(p.now); err != nil {
		t.env.Log.Warn("failed to save the list of clients; will retry", "cluster", t.name, "error", err)
		t.saveAt = p.now.Add(lastSeenSaveDelay)
		p.wakeAt(t.saveAt)
	}
}

func (t *tracker) write(now time.Time) error {
	text, err := json.Marshal(record{Cluster: t.id, Written: now, Entries: t.ledger.ranked(), RollCall: t.rollCall})
	if err != nil {
		return err
	}
	for _, dir := range []string{t.env.Config.ClientsDir(), filepath.Dir(t.path())} {
		if err := userfs.Own.Mkdir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return userfs.Own.WriteFile(t.path(), text, durable.Options{})
}
