package repository

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/pgctl/pgctl/model"
)

const requestTimeout = 5 * time.Minute // including retries

// bucket stores files below a prefix of an S3 bucket.
type bucket struct {
	client       minio.Core
	name, prefix string
	top          string          // the prefix of the whole repository; empty, or ends with a slash
	ctx          context.Context // of all requests
}

func openBucket(access Access, dir string) (*bucket, error) {
	endpoint, err := url.Parse(cmp.Or(access.Endpoint, "https://s3.amazonaws.com"))
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "invalid S3 endpoint: %w", err)
	}

	transport, err := minio.DefaultTransport(endpoint.Scheme == "https")
	if err != nil {
		return nil, err
	}
	if access.CA != "" && transport.TLSClientConfig != nil {
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(access.CA)) // the handshake reports an empty pool
	}

	client, err := minio.New(endpoint.Host, &minio.Options{
		Creds:      credentials.NewStaticV4(access.AccessID, access.AccessKey, ""),
		Secure:     endpoint.Scheme == "https",
		Region:     access.Region,
		MaxRetries: 5,
		Transport:  ownBody{transport},
	})
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "invalid S3 endpoint: %w", err)
	}

	name, prefix, _ := strings.Cut(strings.TrimPrefix(access.URL, "s3://"), "/")
	return &bucket{
		client: minio.Core{Client: client},
		name:   name,
		prefix: path.Join(prefix, dir) + "/",
		top:    strings.TrimPrefix(path.Join(prefix)+"/", "/"),
		ctx:    context.Background(),
	}, nil
}

// ownBody gives each attempt of a PUT its own reader of the content in the request's context. minio-go 7.4.1 rewinds
// one reader for a retry while net/http may still be reading it; see findings/minio-go-retry-shares-body.sh.
type ownBody struct{ http.RoundTripper }

type contentKey struct{}

func (t ownBody) RoundTrip(r *http.Request) (*http.Response, error) {
	if content, _ := r.Context().Value(contentKey{}).([]byte); len(content) > 0 && r.Method == http.MethodPut {
		r = r.Clone(r.Context())
		r.Body = io.NopCloser(bytes.NewReader(content))
	}
	return t.RoundTripper.RoundTrip(r)
}

// Put implements archive.Store. Some services ignore the condition that keeps a file from being replaced, so it looks
// for the name first. Packs have names of their own, and the hashes in an index would expose a replacement.
func (b *bucket) Put(name string, content io.Reader) error {
	// net/http may go on reading a body after an early response, when the caller is already reusing its buffer.
	var copied bytes.Buffer
	if _, err := io.Copy(&copied, content); err != nil {
		return fmt.Errorf("store %s: %w", name, err)
	}

	if !strings.HasPrefix(name, packPrefix) {
		if err := b.checkContent(name, copied.Bytes()); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	err := b.putNew(name, copied.Bytes())
	if errors.Is(err, fs.ErrExist) {
		// After a lost reply, minio-go repeats the request, which then meets its own first attempt.
		if b.checkContent(name, copied.Bytes()) == nil {
			return nil
		}
	}
	return err
}

// putNew sends a single request of known size: minio-go omits the condition from multipart uploads, and would complete
// one of unknown size after a read error.
func (b *bucket) putNew(name string, content []byte) error {
	ctx, cancel := context.WithTimeout(context.WithValue(b.ctx, contentKey{}, content), requestTimeout)
	defer cancel()
	options := minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true, DisableContentSha256: true}
	options.SetMatchETagExcept("*")
	_, err := b.client.Client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(content), int64(len(content)), options)
	return b.translate(name, err)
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
	err = b.putNew(name, content)
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	ctx, cancel := context.WithTimeout(b.ctx, requestTimeout)
	defer cancel()
	const wrongMD5 = "AAAAAAAAAAAAAAAAAAAAAA=="
	_, err = b.client.PutObject(ctx, b.name, b.prefix+name, strings.NewReader("third"), 5, wrongMD5, "",
		minio.PutObjectOptions{DisableContentSha256: true})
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
func (b *bucket) Get(name string) (io.ReadCloser, error) {
	return b.get(name, minio.GetObjectOptions{})
}

func (b *bucket) get(name string, options minio.GetObjectOptions) (io.ReadCloser, error) {
	ctx, cancel := context.WithTimeout(b.ctx, requestTimeout)
	body, _, _, err := b.client.GetObject(ctx, b.name, b.prefix+name, options)
	if err != nil {
		cancel()
		return nil, b.translate(name, err)
	}
	return cancelOnClose{body, cancel}, nil
}

// getFrom is like Get for size bytes from an offset. It returns io.EOF if the file ends before that.
func (b *bucket) getFrom(name string, offset, size int64) (io.ReadCloser, error) {
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+size-1); err != nil {
		return nil, err
	}
	body, err := b.get(name, options)
	if answer, _ := errors.AsType[minio.ErrorResponse](err); answer.StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return nil, io.EOF
	}
	return body, err
}

type cancelOnClose struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (c cancelOnClose) Close() error {
	defer c.cancel()
	return c.ReadCloser.Close()
}

// List implements archive.Store.
func (b *bucket) List(dir string) ([]string, error) {
	sizes, err := b.Sizes(dir)
	return slices.Sorted(maps.Keys(sizes)), err
}

// Sizes implements objects.
func (b *bucket) Sizes(dir string) (sizes map[string]int64, err error) {
	ctx, cancel := context.WithTimeout(b.ctx, requestTimeout)
	defer cancel()

	sizes = map[string]int64{}
	prefix := path.Join(b.prefix, dir) + "/"
	for object := range b.client.Client.ListObjects(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix}) {
		if object.Err != nil {
			err = object.Err
		} else if object.Key != prefix {
			sizes[path.Base(object.Key)] = object.Size
		}
	}
	return sizes, b.translate(dir, cmp.Or(err, ctx.Err()))
}

// Delete implements objects.
func (b *bucket) Delete(names ...string) error {
	for _, name := range names {
		ctx, cancel := context.WithTimeout(b.ctx, requestTimeout)
		err := b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
		cancel()
		if err != nil {
			return b.translate(name, err)
		}
	}
	return nil
}

// IsWrongAccess reports whether an S3 service has answered that the bucket or the key does not exist, or that the
// secret key is wrong. Unlike a denial by a policy, that does not depend on where the request came from.
func IsWrongAccess(err error) bool {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	return answer.Code == "NoSuchBucket" || answer.Code == "InvalidAccessKeyId" || answer.Code == "SignatureDoesNotMatch"
}

// translate maps S3's errors to those of archive.Store. A missing bucket is not a missing file, because recovery would
// take that for the end of the WAL.
func (b *bucket) translate(name string, err error) error {
	if err == nil {
		return nil
	}
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return model.Errorf(model.CodeUnavailable, "s3://%s: %w", b.name, err).
			WithHint("if the service has a private CA, name it in the repository's field ca")
	}
	switch answer := minio.ToErrorResponse(err); answer.Code {
	case "NoSuchKey":
		err = fs.ErrNotExist
	case "PreconditionFailed":
		err = fs.ErrExist
	case "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded", "QuotaExceeded", "InsufficientCapacity":
		err = fmt.Errorf("%w (%w)", err, syscall.ENOSPC)
	default:
		if answer.StatusCode == http.StatusForbidden || answer.StatusCode == http.StatusUnauthorized {
			err = model.AsError(err).WithReasons(model.ErrAccessDenied)
		}
	}
	return fmt.Errorf("s3://%s/%s%s: %w", b.name, b.prefix, name, err)
}
