package archive

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// hungStore answers no request until the test ends.
type hungStore struct {
	Store
	requests *atomic.Int32
	ended    <-chan struct{}
}

func (s hungStore) Put(string, io.Reader) error {
	s.requests.Add(1)
	<-s.ended
	return errors.New("the test has ended")
}

func (s hungStore) Get(string) (io.ReadCloser, error) { return nil, s.Put("", nil) }

func (s hungStore) List(string) ([]string, error) { return nil, s.Put("", nil) }

func TestPairListsBothStores(t *testing.T) {
	w := newFixture(t)
	other := newFixture(t).archive
	absent := Dir(filepath.Join(t.TempDir(), "a/b/c/d"))
	for number, stores := range [][]Store{1: {other}, 2: {w.archive, other}, 3: {w.archive}} {
		for _, s := range stores {
			w.must(Push(s, w.write(name(1, number), segment(number, 'a'))))
		}
	}
	hung := hungStore{requests: new(atomic.Int32), ended: t.Context().Done()}
	for _, test := range []struct {
		beside Store
		grace  time.Duration
		want   []string
	}{
		{w.archive, time.Hour, []string{name(1, 1), name(1, 2), name(1, 3)}},
		{absent, time.Hour, []string{name(1, 1), name(1, 2)}},
		{hung, time.Millisecond, []string{name(1, 1), name(1, 2)}},
	} {
		for _, stores := range [][2]Store{{test.beside, other}, {other, test.beside}} {
			got, err := (&Pair{Stores: stores, Grace: test.grace}).List("00000001")
			if err != nil || !slices.Equal(got, test.want) {
				t.Errorf("%v: got %v (%v), want %v", stores, got, err, test.want)
			}
		}
	}
	if _, err := (&Pair{Stores: [2]Store{absent, hung}}).List(""); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an archive that only the hung store may have: %v", err)
	}
}

func TestPair(t *testing.T) {
	w := newFixture(t)
	other := newFixture(t).archive
	absent := Dir(filepath.Join(t.TempDir(), "a/b/c/d"))
	pushTo := func(p *Pair, number int, fill byte) error {
		return Push(p, w.write(name(1, number), segment(number, fill)))
	}
	has := func(s Store, number int) bool {
		f, err := s.Get("00000001/" + name(1, number))
		return err == nil && f.Close() == nil
	}
	pair := func(a, b Store) *Pair { return &Pair{Stores: [2]Store{a, b}, Grace: time.Hour} }

	if w.must(pushTo(pair(w.archive, other), 1, 'a')); !has(w.archive, 1) || !has(other, 1) {
		t.Error("a segment has not reached both stores")
	}
	if w.must(pushTo(pair(absent, other), 2, 'a')); !has(pair(w.archive, other), 2) {
		t.Error("a segment that only the second store has is not found")
	}
	if err := pushTo(pair(absent, absent), 3, 'a'); err == nil {
		t.Error("a segment counts as archived although no store has it")
	}
	if err := pushTo(pair(w.archive, other), 2, 'b'); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("other contents in one store: %v", err)
	}

	hung := hungStore{requests: new(atomic.Int32), ended: t.Context().Done()}
	p := &Pair{Stores: [2]Store{hung, other}, Grace: 10 * time.Millisecond}
	for number := 4; number < 8; number++ {
		w.must(pushTo(p, number, 'a'))
	}
	if !has(p, 7) || hung.requests.Load() > 2 { // the read may have been slow enough to ask it
		t.Errorf("a store that hangs has got %d requests, or the other lacks a segment", hung.requests.Load())
	}
	if _, err := p.Get("00000001/" + name(1, 9)); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a segment that only the hung store may have: %v", err)
	}
}
