package repository

import (
	"io"
	"sync"
)

// keptPacks is how many bytes of sharedPacks stay in memory. Further packs are fetched for each of their parts.
const keptPacks = 48 << 20

// sharedPacks lets the parts of an index that have blocks in the same pack fetch and decrypt it once. A pack gets into
// several parts when files come and go, because the bounds of the parts then move. It is safe for concurrent use, and
// its zero value shares nothing.
type sharedPacks struct {
	mu     sync.Mutex
	seen   packSet
	shared map[packID]*sharedPack
	kept   int64 // bytes
}

type sharedPack struct {
	parts int                         // that are not complete
	load  func() (io.ReaderAt, error) // nil until a part needs the whole pack
	size  int64
}

// announce takes the packs of a part. All parts are announced before the first pack is loaded.
func (s *sharedPacks) announce(packs []pack) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen == nil {
		s.seen = packSet{}
		s.shared = map[packID]*sharedPack{}
	}

	for _, p := range packs {
		switch {
		case !s.seen.has(p.packID):
			s.seen.add(p.packID)
		case s.shared[p.packID] == nil:
			s.shared[p.packID] = &sharedPack{parts: 2}
		default:
			s.shared[p.packID].parts++
		}
	}
}

// release takes the packs of a part that is complete.
func (s *sharedPacks) release(packs []pack) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range packs {
		if shared := s.shared[p.packID]; shared != nil {
			shared.parts--
			if shared.parts == 0 {
				s.kept -= shared.size
				delete(s.shared, p.packID)
			}
		}
	}
}

// load is like read.load.
func (s *sharedPacks) load(r *Repository, read *packRead) {
	if load := s.loader(r, read); load != nil {
		read.frames, read.err = load()
	} else {
		read.load(r)
	}
}

// loader returns nil unless the pack of read is kept, or worth keeping.
func (s *sharedPacks) loader(r *Repository, read *packRead) func() (io.ReaderAt, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	shared := s.shared[read.packID]
	if shared == nil {
		return nil
	}

	if shared.load == nil && shared.parts > 1 && read.isWhole() && s.kept+read.memory() <= keptPacks {
		shared.size = read.memory()
		s.kept += shared.size
		shared.load = sync.OnceValues(func() (io.ReaderAt, error) { return r.openPack(read.pack, read.ownBuffer()) })
	}
	return shared.load
}
