package repository

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

const (
	// patchDir has the blocks that replace those of bad packs. Each follows its length, as 32 bits in big-endian order.
	// The pack itself stays as it is, so a repair can make nothing worse, and works in a locked bucket.
	patchDir = "patches"

	isMissing = " is missing"
	// peerTimeout bounds the connection to an instance, and the reading of one block.
	peerTimeout = 10 * time.Second
)

// patchPrefix begins the names of the pack's files in patchDir.
func (id packID) patchPrefix() string { return fmt.Sprintf("%s.%06d.", id.Backup, id.Number) }

// patchedPack returns the pack to which a file in patchDir belongs, or false.
func patchedPack(name string) (packID, bool) {
	backup, rest, _ := strings.Cut(name, ".")
	number, _, _ := strings.Cut(rest, ".")
	return parsePack(packPrefix + backup + "/" + number)
}

func appendToPatch(patch, data []byte) []byte {
	return append(binary.BigEndian.AppendUint32(patch, uint32(len(data))), data...)
}

func (r *Repository) writePatch(id packID, patch []byte) error {
	return r.write(patchDir+"/"+id.patchPrefix()+rand.Text()[:8], patch)
}

// readPatches returns the blocks in the intact patches of a pack.
func (r *Repository) readPatches(id packID) (map[datacopy.Hash][]byte, error) {
	names, err := r.List(patchDir)
	if err != nil {
		return nil, err
	}

	blocks := map[datacopy.Hash][]byte{}
	for _, name := range names {
		if !strings.HasPrefix(name, id.patchPrefix()) {
			continue
		}
		f, err := r.Get(patchDir + "/" + name)
		if isDamage(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		patch, err := io.ReadAll(f)
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}

		for len(patch) > 4 {
			end := min(4+int(binary.BigEndian.Uint32(patch)), len(patch))
			blocks[datacopy.Sum(patch[4:end])] = patch[4:end]
			patch = patch[end:]
		}
	}
	return blocks, nil
}

// isDamage is like isFlaw, but includes a bad sector.
func isDamage(err error) bool { return err != nil && (isFlaw(err) || errors.Is(err, syscall.EIO)) }

// describeDamage returns the reason of a verdict, which begins with the name of the file.
func describeDamage(name string, err error) string {
	if errors.Is(err, fs.ErrNotExist) {
		return name + isMissing
	}
	if damage, ok := errors.AsType[archive.DamageError](err); ok && damage.File == name {
		err = damage
	} else if !lacksKey(err) {
		err = archive.Damaged(name, model.AsError(err).Message)
	}
	return fmt.Sprintf("%.200s", model.AsError(err).Message)
}

// packFault is what a reading of blocks has found wrong with their pack.
type packFault struct {
	reason string  // empty if the pack had all
	lost   []place // those that no patch had either
}

// readPlaces passes blocks of a pack to use. Damage is no error: it takes what is intact, and the rest from patches.
func (r *Repository) readPlaces(p pack, places []place, use func(place, []byte) error) (packFault, error) {
	read := newPackRead(p, places)
	read.load(r)
	return r.finishRead(read, use)
}

// finishRead is the rest of readPlaces, once the pack is loaded.
func (r *Repository) finishRead(read *packRead, use func(place, []byte) error) (fault packFault, err error) {
	p := read.pack
	var useErr error
	done := 0
	err = read.use(func(at place, data []byte) error {
		done++
		useErr = use(at, data)
		return useErr
	})
	if useErr != nil || !isDamage(err) {
		return fault, err
	}

	fault.reason = describeDamage(p.name(), err)
	frames, framesErr := r.remainsOf(p)
	patched, patchErr := r.readPatches(p.packID)
	if err := cmp.Or(r.CheckReachable(), framesErr, patchErr); err != nil {
		return packFault{}, err
	}

	reader := newFrameReader(frames)
	for _, at := range read.places[done:] {
		data, err := reader.read(at.block)
		if err != nil {
			data = patched[at.hash]
		}
		if data == nil {
			fault.lost = append(fault.lost, at)
		} else if err := use(at, data); err != nil {
			return fault, err
		}
	}
	return fault, nil
}

// remainsOf returns the frames of a damaged pack, as far as they can be had.
func (r *Repository) remainsOf(p pack) (io.ReaderAt, error) {
	var whole bytes.Buffer
	if err := r.loadPack(p, &whole); err != nil && !isDamage(err) {
		return nil, err
	}
	stored := bytes.NewReader(whole.Bytes())
	if !p.Encrypted {
		return stored, nil
	}

	// age authenticates chunks of 64 kB, but gives random access only if the last one is intact.
	frames, _, err := age.DecryptReaderAt(stored, p.Size, r.keysFor(p.name())...)
	if err == nil || isUnanswered(err) {
		return frames, err
	}
	var prefix []byte
	stream, err := age.Decrypt(stored, r.keysFor(p.name())...)
	if isUnanswered(err) {
		return nil, err
	}
	if err == nil {
		prefix, _ = io.ReadAll(stream) // up to the damage
	}
	return bytes.NewReader(prefix), nil
}

// donors are where blocks are looked for. None has to be trusted, since a block must match its hash.
type donors struct {
	Pair
	dataDir string // of a local instance, or empty
	peers   []datacopy.Peer
}

// search is one for blocks by their hashes.
type search struct {
	wanted map[datacopy.Hash][]place
	use    func(place, []byte) error
	err    error // the first of use
}

// find passes those blocks to use that a donor has, and returns the others. An instance or other repository that fails
// is passed over.
func (d donors) find(ctx context.Context, places []place, use func(place, []byte) error) ([]place, error) {
	s := &search{wanted: map[datacopy.Hash][]place{}, use: use}
	for _, p := range places {
		s.wanted[p.hash] = append(s.wanted[p.hash], p)
	}

	if d.dataDir != "" {
		s.inFiles(ctx, func(p place) ([]byte, error) { return p.extent().ReadAvailable(d.dataDir), nil })
	}
	for _, peer := range d.peers {
		s.inPeer(ctx, peer)
	}
	err := s.inRepository(ctx, d.Repository)
	if !s.over(ctx) && d.Other != nil && d.Other.CheckResponsive() == nil {
		_ = s.inRepository(ctx, d.Other)
	}

	lost := slices.DeleteFunc(slices.Clone(places), func(p place) bool { return s.wanted[p.hash] == nil })
	return lost, cmp.Or(s.err, ctx.Err(), err)
}

func (s *search) over(ctx context.Context) bool {
	return len(s.wanted) == 0 || s.err != nil || ctx.Err() != nil
}

// offer uses a block wherever it is wanted.
func (s *search) offer(data []byte) {
	hash := datacopy.Sum(data)
	for _, p := range s.wanted[hash] {
		if s.err == nil {
			s.err = s.use(p, data)
		}
	}
	delete(s.wanted, hash)
}

// inFiles looks for each block where it was backed up from, until read fails.
func (s *search) inFiles(ctx context.Context, read func(place) ([]byte, error)) {
	places := slices.Concat(slices.Collect(maps.Values(s.wanted))...)
	slices.SortFunc(places, func(a, b place) int {
		return cmp.Or(cmp.Compare(a.path, b.path), cmp.Compare(a.offset, b.offset))
	})

	for _, p := range places {
		if s.wanted[p.hash] == nil || p.path == "" { // only repositories have the pieces of a blockMap
			continue
		}
		data, err := read(p)
		if err != nil || s.over(ctx) {
			return
		}
		s.offer(data)
	}
}

func (s *search) inPeer(ctx context.Context, peer datacopy.Peer) {
	if s.over(ctx) {
		return
	}
	connecting, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	session, err := datacopy.Connect(connecting, peer.Conninfo)
	if err != nil {
		return
	}
	defer session.Close()

	s.inFiles(ctx, func(p place) ([]byte, error) {
		reading, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		return session.ReadFile(reading, p.path, p.offset, p.size)
	})
}

// inRepository goes through the indexes of all backups, newest first.
func (s *search) inRepository(ctx context.Context, r *Repository) error {
	if s.over(ctx) {
		return nil
	}
	all, err := r.Records()
	if err != nil {
		return err
	}

	tried := map[storedBlock]bool{}
	for _, b := range slices.Backward(all) {
		for n := 0; n < b.Parts && !s.over(ctx); n++ {
			if err := s.inPart(r, indexName(b.ID, n), tried); err != nil && !isDamage(err) {
				return err
			}
		}
	}
	return nil
}

// storedBlock identifies a block in a repository.
type storedBlock struct {
	packID
	hash datacopy.Hash
}

func (s *search) inPart(r *Repository, name string, tried map[storedBlock]bool) error {
	part, err := r.indexPart(name)
	if err != nil {
		return err
	}

	candidates := map[pack][]place{}
	for p := range part.places {
		if s.wanted[p.hash] != nil && !tried[p.stored()] {
			tried[p.stored()] = true
			candidates[part.Packs[p.pack]] = append(candidates[part.Packs[p.pack]], p)
		}
	}

	for p, places := range candidates {
		_, err := r.readPlaces(p, places, func(_ place, data []byte) error {
			s.offer(data)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
