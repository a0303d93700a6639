package repository

import (
	"io"
	"os"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/backup/datacopy"
)

// meteredObjects counts what is read of packs, and delays every answer.
type meteredObjects struct {
	objects
	delay time.Duration

	mu             sync.Mutex
	bytes          map[string]int64 // by name
	waiting, crowd int              // requests now, and at most
}

func (m *meteredObjects) Get(name string) (io.ReadCloser, error) {
	if !IsPack(name) {
		time.Sleep(m.delay)
		return m.objects.Get(name)
	}

	m.update(func() {
		m.waiting++
		m.crowd = max(m.crowd, m.waiting)
	})
	time.Sleep(m.delay)
	m.update(func() { m.waiting-- })

	f, err := m.objects.Get(name)
	if err != nil {
		return nil, err
	}
	return meteredFile{f.(io.ReadSeekCloser), func(n int) { m.update(func() { m.bytes[name] += int64(n) }) }}, nil
}

func (m *meteredObjects) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

type meteredFile struct {
	io.ReadSeekCloser
	count func(int)
}

func (f meteredFile) Read(p []byte) (int, error) {
	n, err := f.ReadSeekCloser.Read(p)
	f.count(n)
	return n, err
}

// meteredRestore restores a backup, and returns its requests.
func (s *store) meteredRestore(b Record, delay time.Duration) *meteredObjects {
	m := &meteredObjects{delay: delay, bytes: map[string]int64{}}
	s.wrap = func(o objects) objects {
		m.objects = o
		return m
	}
	defer func() { s.wrap = nil }()
	must(s.restore(b.ID, s.TempDir(), ""))
	return m
}

func (m *meteredObjects) total() (bytes int64) {
	for _, n := range m.bytes {
		bytes += n
	}
	return bytes
}

// Each day drops a table, which moves the bounds of all parts, and changes pages of the others.
func TestRestoreFetchesPacksOnce(t *testing.T) {
	t.Parallel()
	const tables, days = 120, 20
	s := newStore(t, Access{URL: t.TempDir(), Identities: must(age.GenerateX25519Identity()).String()})
	for n := range tables {
		s.write(n, 0, 512<<10)
	}
	s.write(tables, 0, 24<<20)
	chain := s.backUp()
	for day := range days {
		check(t, os.Remove(s.file(day)))
		for n := days; n <= tables; n++ {
			s.changePages(n, 2)
		}
		chain = s.backUp()
	}

	fetched := s.meteredRestore(chain, 0)
	var stored int64
	for name := range fetched.bytes {
		stored += must(os.Stat(s.access.URL + "/shop/blocks/" + name)).Size()
	}
	// The few blocks that are fetched singly come with age's header and last chunk.
	if ratio := float64(fetched.total()) / float64(stored); ratio > 1.05 {
		t.Errorf("the restore has read %.2f times the %d bytes of its packs", ratio, stored)
	}

	full, commit, err := s.begin(true)
	check(t, err)
	check(t, commit())
	ratio := float64(fetched.total()) / float64(s.meteredRestore(full, 0).total())
	t.Logf("%d increments take %.2f times the bytes of a full backup, and %.2f times those of their packs",
		days, ratio, float64(fetched.total())/float64(stored))
	if ratio > 2 {
		t.Error("the chain is too costly")
	}
}

func TestRequestsFollowLatency(t *testing.T) {
	const usual = 100 << 20
	for _, c := range []struct {
		latency    time.Duration
		memoryLeft int64
		want       int
	}{
		{latency: 0, memoryLeft: 100 * usual, want: 1},
		{latency: time.Millisecond, memoryLeft: 100 * usual, want: 1},
		{latency: 20 * time.Millisecond, memoryLeft: 100 * usual, want: 2},
		{latency: 80 * time.Millisecond, memoryLeft: 100 * usual, want: 6},
		{latency: time.Minute, memoryLeft: 100 * usual, want: maxSpread},
		{latency: time.Minute, memoryLeft: 12 * usual, want: 3},
		{latency: time.Minute, memoryLeft: 0, want: 1},
	} {
		if got := spreadFor(c.latency, usual, c.memoryLeft); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}

	s := newStore(t, Access{URL: t.TempDir()}, 160<<20)
	b := s.backUp()
	distant := s.meteredRestore(b, 200*time.Millisecond)
	const packsPerPart = 3
	if near := datacopy.Workers(); near < b.Parts/2 && distant.crowd <= near*packsPerPart {
		t.Errorf("%d requests were in flight, as for a near repository with %d workers", distant.crowd, near)
	}
}
