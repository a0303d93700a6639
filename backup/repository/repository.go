// Package repository stores base backups, logical backups and WAL in a directory or an S3 bucket. It takes, checks,
// repairs and expires backups, and reads their files back. Its jobs run in a process of their own; see package backup.
//
// A cluster has one directory in a repository:
//
//	00000001/000000010000000000000003     WAL and timeline histories, as in package archive; see summaryMagic
//	packs-ID/000000 ...                   the blocks that backup ID was the first to store; see pack
//	backup-ID/index.000000 ...            all its files, and where their blocks are; see indexPart
//	backup-ID/manifest.yaml               the cluster's manifest
//	catalog/ID.json                       written last and deleted first; without it, a backup does not exist
//	verdicts/ID.TIME.json                 what a drill or a failed restore has found in the backup's data
//	checks/TIME.RANDOM.json               the verdicts on packs and other files; see ledger
//	patches/ID.000000.RANDOM              blocks that replace the bad ones of a pack
//	dump-ID/dump.sql.000000 ...           consecutive parts of the output of pg_dumpall
//	dumps/ID.json                         like catalog, for those logical backups
//	asides/NAME.json                      a branch that was set aside; see asideRecord
//	aside-NAME/...                        its WAL and its catalog
//	claims/WAL-FILE/FINGERPRINT.RANDOM    held while that file is uploaded; see claimsDir
//	contested/mark                        see contestedMark
//	rekeyed/00000002.history.HASH         a timeline history under an earlier key; see rekeyedDir
//
// Every file is compressed with zstd, inside an age file if the repository has a key, which also authenticates it
// together with its path. No file is ever overwritten, except to give a timeline history the current key, and to
// replace damaged WAL that is archived again.
package repository

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/relay"
	"github.com/pgctl/pgctl/backup/s3"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

// Access is the location of a repository together with the secrets that open it.
type Access struct {
	URL       string `json:"url"`
	Endpoint  string `json:"endpoint,omitempty"`
	Region    string `json:"region,omitempty"`
	CA        string `json:"ca,omitempty"` // see model.Repository
	AccessID  string `json:"accessID,omitempty"`
	AccessKey string `json:"accessKey,omitempty"`
	// SessionToken goes with temporary keys from the environment of a command. Role and Route are as in s3.Config.
	SessionToken string   `json:"sessionToken,omitempty"`
	Role         s3.Role  `json:"role,omitzero"`
	Route        s3.Route `json:"route,omitzero"`
	// Identities is an age identity file. The first identity encrypts, and any of them decrypts.
	Identities        string `json:"identities,omitempty"`
	AcceptUnencrypted bool   `json:"acceptUnencrypted,omitempty"` // see model.Repository
	// ID is that of the repository's identity. If it is empty, whatever is at URL counts as the repository.
	ID string `json:"id,omitempty"`
	// Unmarked says why there is no ID. If it is set, the repository can be read, but not changed.
	Unmarked *model.Error `json:"unmarked,omitempty"`
	// Relay stands in for the credentials, the route and the keys; see Access.Lent.
	Relay relay.Ticket `json:"relay,omitzero"`

	patience *s3.Patience // see Waiter
}

// objects is a store from which files can be deleted.
type objects interface {
	archive.Store
	Delete(names ...string) error
	// Sizes is like List, with the bytes that each file takes as it is stored.
	Sizes(dir string) (map[string]int64, error)
}

// Repository is one cluster's directory in a repository. It implements archive.Store on the plain contents of files,
// and is safe for concurrent use. Without the marker of Access.ID, it changes nothing and reports nothing as missing:
// it returns CodeUnavailable instead.
type Repository struct {
	objects
	marker   marker
	path     string             // NAME/UID
	keys     []key              // the first encrypts
	lenient  bool               // accepts files that are not encrypted despite keys
	written  atomic.Int64       // bytes stored
	latency  latency            // of Get
	keepWAL  model.LSN          // see Expire.KeepWAL
	restores []model.Hold       // see Expire.Restores
	gaps     []model.ArchiveGap // see Expire.Gaps
	trusted  model.TrustedWAL   // limits the method WAL

	// Both are nil for a directory.
	patience *s3.Patience
	reopen   func(*s3.Patience) *Repository
}

// OpenFile is like Open, with the Access that a file holds as JSON. It returns CodeUnavailable if the file cannot be
// read, and CodeInvalid if it is malformed.
func OpenFile(file, path string) (*Repository, error) {
	access, err := readAccess(file)
	if err != nil {
		return nil, err
	}
	return Open(access, path)
}

func readAccess(file string) (access Access, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		// Not %w: a missing access file says nothing about the files of the repository.
		return access, model.Errorf(model.CodeUnavailable, "the daemon has not provided access to the repository: %v", err).
			WithReasons(model.ErrNoSecrets)
	}
	if json.Unmarshal(text, &access) != nil { // the error could quote a secret
		return access, model.Errorf(model.CodeInvalid, "%s is malformed", file)
	}
	return access, nil
}

// Open returns the directory path of a repository, or the branch that path names. It does no I/O. It returns
// CodeInvalid for a malformed endpoint or encryption key.
func Open(access Access, path string) (*Repository, error) {
	r, err := openDirOrBranch(access, path)
	if err != nil || !strings.HasPrefix(access.URL, "s3://") {
		return r, err
	}

	r.patience = access.patience
	r.reopen = func(patience *s3.Patience) *Repository {
		changed := access
		changed.patience = patience
		again, _ := Open(changed, path) // it has succeeded before
		return again
	}
	return r, nil
}

func openDirOrBranch(access Access, path string) (*Repository, error) {
	name, uid, _ := strings.Cut(path, "/")
	uid, branch := model.CutBranchUID(uid)
	if branch == "" {
		return openDir(access, path)
	}

	series, err := openDir(access, name+"/"+uid)
	if err != nil {
		return nil, err
	}
	return series.openBranch(branch), nil
}

func openDir(access Access, path string) (r *Repository, err error) {
	r = &Repository{objects: archive.Dir(filepath.Join(access.URL, path)), path: path, lenient: access.AcceptUnencrypted}
	if strings.HasPrefix(access.URL, "s3://") {
		r.objects, err = openBucket(access, path)
		if err != nil {
			return nil, err
		}
	}
	r.marker = markerOf(access, r.objects)

	r.keys, err = access.keys()
	if err != nil {
		return nil, err
	}
	return r, nil
}

const (
	ageMagic  = "age-encryption.org/"
	zstdMagic = "\x28\xb5\x2f\xfd" // RFC 8878
	// maxFileSize is that of the largest WAL segment. It bounds the memory that a forged file can claim.
	maxFileSize = 1 << 30
	workers     = 3 // files that are compressed or transferred at once
)

// The options are valid, so the constructors cannot fail.
var (
	encoders = sync.Pool{New: func() any { return newEncoder() }}
	decoder  = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxFileSize))
		return d
	})
)

// buffers holds *bytes.Buffer. Allocating one per file would take as long as compressing it.
var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func newBuffer() *bytes.Buffer {
	b := buffers.Get().(*bytes.Buffer)
	b.Reset()
	b.Grow(partSize + bytes.MinRead)
	return b
}

// Put implements archive.Store. Nothing is stored unless content ends without an error. Only the stored form is held in
// memory. If content has a method Size, readers of the file need less memory too. With ReadAt as well, a WAL segment
// gets its summary.
func (r *Repository) Put(name string, content io.Reader) error {
	return r.encode(name, content, func(name string, stored []byte) error {
		r.written.Add(int64(len(stored)))
		err := r.putNew(name, stored, content)
		if errors.Is(err, fs.ErrExist) && isHistory(name) && r.isUnencryptedCopy(name, stored) {
			return r.replaceStored(name, stored) // each later backup needs the history, so it would never expire
		}
		return err
	})
}

// Replace implements archive.Store, on the same terms as Put.
func (r *Repository) Replace(name string, content io.Reader) error {
	return r.encode(name, content, r.replaceStored)
}

// encode passes the stored form of a file to store, which must not retain it.
func (r *Repository) encode(name string, content io.Reader, store func(name string, stored []byte) error) error {
	stored := newBuffer()
	defer buffers.Put(stored)
	out, err := r.seal(name, stored)
	if err != nil {
		return err
	}

	e := encoders.Get().(*zstd.Encoder)
	defer encoders.Put(e)
	if _, err := out.Write(r.summaryFrame(name, content, e)); err != nil {
		return err
	}
	if sized, ok := content.(interface{ Size() int64 }); ok {
		e.ResetContentSize(out, sized.Size())
	} else {
		e.Reset(out)
	}
	if _, err := e.ReadFrom(content); err != nil {
		return err
	}
	if err := errors.Join(e.Close(), out.Close()); err != nil {
		return err
	}
	return store(name, stored.Bytes())
}

// putStored writes a file that is already in its stored form.
func (r *Repository) putStored(name string, stored []byte) error {
	return r.marker.guard(func() error { return r.objects.Put(name, bytes.NewReader(stored)) })
}

// replaceStored is like putStored, but overwrites the file.
func (r *Repository) replaceStored(name string, stored []byte) error {
	return r.marker.guard(func() error { return r.objects.Replace(name, bytes.NewReader(stored)) })
}

// Delete removes files. Missing ones are no error.
func (r *Repository) Delete(names ...string) error {
	return r.marker.guard(func() error { return r.objects.Delete(names...) })
}

// List implements archive.Store.
func (r *Repository) List(dir string) ([]string, error) {
	names, err := r.objects.List(dir)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(names) == 0) {
		return names, r.marker.explainAbsence(err)
	}
	return names, err
}

// Sizes is like List, with the bytes that each file takes as it is stored.
func (r *Repository) Sizes(dir string) (map[string]int64, error) {
	sizes, err := r.objects.Sizes(dir)
	if err == nil && len(sizes) == 0 {
		err = r.marker.explainAbsence(nil)
	}
	return sizes, err
}

// verify reads a whole file, and fails like Get. A part of an index must also belong under its name.
func (r *Repository) verify(name string) error {
	if strings.HasPrefix(path.Base(name), indexStream+".") {
		_, err := r.storedPart(name)
		return err
	}

	f, err := r.Get(name)
	if err != nil {
		return err
	}
	return f.Close()
}

// seal returns a writer that encrypts the file name into stored, if the repository has a key.
func (r *Repository) seal(name string, stored io.Writer) (io.WriteCloser, error) {
	if len(r.keys) == 0 {
		return nopCloser{stored}, nil
	}
	out, err := age.Encrypt(stored, r.keys[0].at(path.Join(r.path, name)))
	if cause, ok := errors.AsType[unansweredError](err); ok {
		return nil, cause // without age's words about recipients
	}
	return out, err
}

// keysFor returns the keys that may open the file name.
func (r *Repository) keysFor(name string) (keys []age.Identity) {
	for _, k := range r.keys {
		keys = append(keys, k.at(path.Join(r.path, name)))
	}
	return keys
}

// strict returns the repository as it can be read with nothing but the key that it encrypts with.
func (r *Repository) strict() *Repository {
	first := r.keys[:min(len(r.keys), 1)]
	return &Repository{objects: r.objects, marker: r.marker, path: r.path, keys: first}
}

// isUnencryptedCopy reports whether the file name stems from before the key, and has the content of encrypted.
func (r *Repository) isUnencryptedCopy(name string, encrypted []byte) bool {
	if len(r.keys) == 0 {
		return false
	}

	keyless := Repository{objects: r.objects}
	file, err := keyless.Get(name)
	if err != nil {
		return false
	}
	defer file.Close()

	old, readErr := io.ReadAll(file)
	next, err := r.decode(name, encrypted)
	return err == nil && readErr == nil && bytes.Equal(old, next)
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

func (r *Repository) write(name string, plain []byte) error {
	return r.Put(name, bytes.NewReader(plain))
}

// Get implements archive.Store. It verifies the whole file before it returns.
func (r *Repository) Get(name string) (io.ReadCloser, error) {
	asked := time.Now()
	stored, err := r.objects.Get(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, r.marker.explainAbsence(err)
	}
	if err != nil {
		return nil, err
	}
	r.latency.observe(time.Since(asked))

	raw := newBuffer()
	defer buffers.Put(raw)
	_, err = raw.ReadFrom(io.LimitReader(stored, 2*maxFileSize))
	if err := errors.Join(err, stored.Close()); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}

	if fileOf(name).Kind == wal.Segment {
		return r.openSegment(name, raw.Bytes())
	}
	plain, err := r.decodeAnyVersion(name, raw.Bytes())
	if err != nil {
		return nil, err
	}
	return &pooledReader{Reader: bytes.NewReader(plain), buffer: bytes.NewBuffer(plain)}, nil
}

func (r *Repository) decode(name string, data []byte) ([]byte, error) {
	opened := newBuffer()
	defer buffers.Put(opened)
	compressed, err := r.decrypt(name, data, opened)
	if err != nil {
		return nil, err
	}

	room := newBuffer()
	if IsPack(name) { // DecodeAll copies all earlier output for each frame that does not fit (compress 1.20.5)
		room.Grow(packBlocks * datacopy.BlockSize)
	}
	return decompress(name, compressed, room.AvailableBuffer())
}

// decrypt returns the zstd frames of a file: data itself, or the content of opened.
func (r *Repository) decrypt(name string, data []byte, opened *bytes.Buffer) ([]byte, error) {
	mustBeEncrypted := len(r.keys) > 0 && !r.lenient
	hasSummary := bytes.HasPrefix(data, []byte(summaryMagic))
	switch {
	case bytes.HasPrefix(data, []byte(ageMagic)):
		from, err := age.Decrypt(bytes.NewReader(data), r.keysFor(name)...)
		if _, wrongKey := errors.AsType[*age.NoIdentityMatchError](err); wrongKey || len(r.keys) == 0 {
			return nil, model.Errorf(model.CodeRefused, "%s %w", name, errOtherKey).WithReasons(model.ErrEncryptionKey).
				WithHint("add that key to the secret that spec.pgctl.backup.encryptionSecret names")
		}
		if err != nil {
			return nil, unopened(name, err)
		}

		if _, err := opened.ReadFrom(from); err != nil {
			return nil, archive.Damaged(name, err)
		}
		data = opened.Bytes()
	case mustBeEncrypted && (hasSummary || bytes.HasPrefix(data, []byte(zstdMagic))):
		return nil, model.Errorf(model.CodeRefused, "%s %w", name, archive.ErrNotEncrypted).
			WithHint("if it was written before the repository had a key, set spec.pgctl.backup.acceptUnencrypted")
	case mustBeEncrypted:
		return nil, archive.Damaged(name, "it is not an age file")
	}
	return data, nil
}

// decompress uses the capacity of room.
func decompress(name string, frames, room []byte) ([]byte, error) {
	if len(frames) == 0 {
		return nil, archive.Damaged(name, io.ErrUnexpectedEOF)
	}
	plain, err := decoder().DecodeAll(frames, room)
	if err != nil {
		return nil, archive.Damaged(name, err)
	}
	if len(plain) == 0 && bytes.HasPrefix(frames, []byte(summaryMagic)) {
		return nil, archive.Damaged(name, io.ErrUnexpectedEOF)
	}
	return plain, nil
}

// pooledReader returns its buffer to the pool when it is closed.
type pooledReader struct {
	*bytes.Reader
	buffer *bytes.Buffer
}

func (p *pooledReader) Close() error {
	if p.buffer != nil {
		buffers.Put(p.buffer)
	}
	p.Reset(nil)
	p.buffer = nil
	return nil
}

// Probe verifies that a repository can be written, read and listed, with a file below NAME that it then deletes, and
// that a bucket can be marked. weaker is true if the repository lacks conditional writes; see claimsDir. It returns
// CodeRefused if such a service also loses a file that it fails to replace. See IsWrongAccess for the errors that every
// host would get.
func Probe(ctx context.Context, access Access, cluster string) (weaker bool, err error) {
	r, err := Open(access, cluster+"/_probe")
	if err != nil {
		return false, err
	}
	b, ok := r.objects.(*bucket)
	if !ok {
		return r.probe()
	}

	b.ctx = ctx
	weaker, err = r.probe()
	if err != nil {
		return false, err
	}
	return weaker, probeMarkers(access, b)
}

func (r *Repository) probe() (weaker bool, err error) {
	name := "probe/" + rand.Text()
	if err := r.write(name, nil); err != nil {
		return false, fmt.Errorf("cannot write to the repository: %w", err)
	}
	defer func() { _ = r.Delete(name) }() // a locked bucket may refuse, and so may its credentials

	if b, ok := r.objects.(*bucket); ok {
		weaker, err = b.checkOverwrite(name)
		if err != nil {
			return false, err
		}
	}
	if weaker {
		if err := r.marker.noteUnconditional(); err != nil {
			return false, err
		}
	}

	names, err := r.List(path.Dir(name))
	if err == nil && !slices.Contains(names, path.Base(name)) {
		err = errors.New("the repository does not list a file that it has just stored")
	}
	return weaker, err
}
