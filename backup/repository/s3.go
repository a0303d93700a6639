package repository

import (
	"bytes"
	"context"
	"crypto/md5" //nolint:gosec // see upload
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/pgctl/pgctl/backup/relay"
	"github.com/pgctl/pgctl/backup/s3"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// bucket stores files below a prefix of an S3 bucket.
type bucket struct {
	client       *s3.Client
	name, prefix string
	top          string          // the prefix of the whole repository; empty, or ends with a slash
	ctx          context.Context // of all requests

	// What has been found out about the service:
	unconditional     *atomic.Bool // it lacks conditional writes; see claimsDir
	refusesConditions *atomic.Bool // it does not just ignore them
}

func openBucket(access Access, dir string) (*bucket, error) {
	name, prefix, _ := strings.Cut(strings.TrimPrefix(access.URL, "s3://"), "/")
	service, err := access.service(name)
	if err != nil {
		return nil, err
	}

	return &bucket{
		client: &s3.Client{Service: service, Patience: access.patience},
		name:   name,
		prefix: path.Join(prefix, dir) + "/",
		top:    strings.TrimPrefix(path.Join(prefix)+"/", "/"),
		ctx:    context.Background(),

		unconditional:     new(atomic.Bool),
		refusesConditions: new(atomic.Bool),
	}, nil
}

// service returns the way to the bucket of a.
func (a Access) service(bucket string) (s3.Service, error) {
	if a.isLent() {
		return relay.Dial(a.Relay), nil
	}
	return s3.Connect(s3.Config{
		Bucket:       bucket,
		Endpoint:     a.Endpoint,
		Region:       a.Region,
		CA:           a.CA,
		AccessID:     a.AccessID,
		AccessKey:    a.AccessKey,
		SessionToken: a.SessionToken,
		Role:         a.Role,
		Route:        a.Route,
	})
}

// Put implements archive.Store. Some services ignore the condition that keeps a file from being replaced, so it looks
// for the name first. Packs have names of their own, and the hashes in an index would expose a replacement.
func (b *bucket) Put(name string, content io.Reader) error {
	// net/http may go on reading a body after an early response, when the caller is already reusing its buffer.
	var copied bytes.Buffer
	if _, err := io.Copy(&copied, content); err != nil {
		return fmt.Errorf("store %s: %w", name, err)
	}
	return b.put(name, copied.Bytes())
}

// put is like Put. The caller must not change content afterwards.
func (b *bucket) put(name string, content []byte) error {
	if !strings.HasPrefix(name, packPrefix) {
		if err := b.checkContent(name, content); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	err := b.putNew(name, content, s3.Upload{})
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	// After a lost reply, the next attempt meets the first.
	if found := b.checkContent(name, content); !errors.Is(found, fs.ErrNotExist) {
		return found
	}
	return err
}

// Replace implements archive.Store.
func (b *bucket) Replace(name string, content io.Reader) error {
	var copied bytes.Buffer // see Put
	if _, err := io.Copy(&copied, content); err != nil {
		return fmt.Errorf("store %s: %w", name, err)
	}
	return b.upload(name, copied.Bytes(), s3.Upload{})
}

// putNew returns fs.ErrExist if the name is taken, unless the service lacks conditional writes.
func (b *bucket) putNew(name string, content []byte, options s3.Upload) error {
	if !b.refusesConditions.Load() {
		conditional := options
		conditional.IfAbsent = true
		err := b.upload(name, content, conditional)
		if s3.FailureOf(err).Status != http.StatusNotImplemented {
			return err
		}
		b.refusesConditions.Store(true) // as Backblaze B2 does
	}
	return b.upload(name, content, options)
}

// upload completes options, and stores a file with them.
func (b *bucket) upload(name string, content []byte, options s3.Upload) error {
	sum := md5.Sum(content) //nolint:gosec // the only checksum that every service knows
	options.Key = b.prefix + name
	options.Size = int64(len(content))
	options.MD5 = base64.StdEncoding.EncodeToString(sum[:])
	return b.translate(name, b.client.Do(b.ctx, func() error {
		return b.client.Put(b.ctx, options, bytes.NewReader(content)) // the last attempt's reader may still be in use
	}))
}

// checkContent returns nil if a file has the given content, and an error with fs.ErrExist if it has another.
func (b *bucket) checkContent(name string, content []byte) error {
	f, err := b.Get(name)
	if err != nil {
		return err
	}
	stored, err := io.ReadAll(io.LimitReader(f, int64(len(content))+1))
	err = errors.Join(err, f.Close())
	if err == nil && !bytes.Equal(stored, content) {
		err = fs.ErrExist
	}
	return b.translate(name, err)
}

// checkOverwrite uses up the existing file name to find out whether the service ignores conditions. It then fails if a
// rejected request also destroys the file, since such a service writes in place and can leave mixed or cut files.
func (b *bucket) checkOverwrite(name string) (unconditional bool, err error) {
	content := []byte("second")
	err = b.putNew(name, content, s3.Upload{})
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	const wrongMD5 = "AAAAAAAAAAAAAAAAAAAAAA=="
	err = b.client.Put(b.ctx, s3.Upload{Key: b.prefix + name, Size: 5, MD5: wrongMD5}, strings.NewReader("third"))
	if err == nil {
		return true, nil // it does not verify digests, so this proves nothing
	}

	err = b.checkContent(name, content)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) {
		return true, model.Errorf(model.CodeRefused, "the S3 service loses a file when a request to replace it fails").
			WithHint("use one that writes atomically")
	}
	return true, err
}

// Get implements archive.Store.
func (b *bucket) Get(name string) (io.ReadCloser, error) { return b.getFrom(name, 0, -1) }

// getFrom is like Get for size bytes from an offset, or with -1 for all. It returns io.EOF if the file ends before that
// offset.
func (b *bucket) getFrom(name string, offset, size int64) (io.ReadCloser, error) {
	body, err := b.client.Download(b.ctx, b.prefix+name, offset, size)
	if s3.FailureOf(err).Status == http.StatusRequestedRangeNotSatisfiable {
		return nil, io.EOF
	}
	if err != nil {
		return nil, b.translate(name, err)
	}
	return body, nil
}

// List implements archive.Store.
func (b *bucket) List(dir string) ([]string, error) {
	sizes, err := b.Sizes(dir)
	return slices.Sorted(maps.Keys(sizes)), err
}

// Sizes implements objects.
func (b *bucket) Sizes(dir string) (map[string]int64, error) {
	files, err := b.list(dir)
	sizes := make(map[string]int64, len(files))
	for name, file := range files {
		sizes[name] = file.Size
	}
	return sizes, err
}

// list returns what is in a directory, by name.
func (b *bucket) list(dir string) (map[string]s3.Object, error) {
	prefix := path.Join(b.prefix, dir) + "/"
	byKey, err := b.client.List(b.ctx, prefix)
	files := make(map[string]s3.Object, len(byKey))
	for key, file := range byKey {
		if key != prefix {
			files[path.Base(key)] = file
		}
	}
	return files, b.translate(dir, err)
}

// Delete implements objects.
func (b *bucket) Delete(names ...string) error {
	for _, name := range names {
		remove := func() error { return b.client.Delete(b.ctx, b.prefix+name) }
		if err := b.client.Do(b.ctx, remove); err != nil {
			return b.translate(name, err)
		}
	}
	return nil
}

// IsWrongAccess reports whether an S3 service has answered that the bucket or the key does not exist, or that the
// secret key is wrong. Unlike a denial by a policy, that does not depend on where the request came from.
func IsWrongAccess(err error) bool {
	answer := s3.FailureOf(err)
	return answer.Code == "NoSuchBucket" || answer.Code == "InvalidAccessKeyId" || answer.Code == "SignatureDoesNotMatch"
}

// translate maps S3's errors to those of archive.Store. A missing bucket is not a missing file, because recovery would
// take that for the end of the WAL.
func (b *bucket) translate(name string, err error) error {
	if err == nil {
		return nil
	}
	answer := s3.FailureOf(err)
	if answer.Untrusted {
		return model.Errorf(model.CodeUnavailable, "s3://%s: %w", b.name, err).
			WithHint("if the service has a private CA, name it in the repository's field ca")
	}
	switch answer.Code {
	case "NoSuchKey":
		err = fs.ErrNotExist
	case "InvalidObjectState": // its status is 403, but the credentials are right and other files may be readable
		return archive.Damaged(name, "it is in an archive class of the bucket, and unreadable until it is restored")
	case "PreconditionFailed":
		err = fs.ErrExist
	case "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded", "QuotaExceeded", "InsufficientCapacity":
		err = fmt.Errorf("%w (%w)", err, syscall.ENOSPC)
	default:
		if answer.Denied {
			err = model.AsError(err).WithReasons(model.ErrAccessDenied)
		}
	}
	return fmt.Errorf("s3://%s/%s%s: %w", b.name, b.prefix, name, err)
}
