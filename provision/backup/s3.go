package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"path"
	"slices"
	"strings"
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
}

func openBucket(access Access, dir string) (*bucket, error) {
	endpoint, err := url.Parse(cmp.Or(access.Endpoint, "https://s3.amazonaws.com"))
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "invalid S3 endpoint: %v", err)
	}
	client, err := minio.New(endpoint.Host, &minio.Options{
		Creds:  credentials.NewStaticV4(access.AccessID, access.AccessKey, ""),
		Secure: endpoint.Scheme == "https", Region: access.Region, MaxRetries: 5,
	})
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "invalid S3 endpoint: %v", err)
	}
	name, prefix, _ := strings.Cut(strings.TrimPrefix(access.URL, "s3://"), "/")
	return &bucket{client: minio.Core{Client: client}, name: name, prefix: path.Join(prefix, dir) + "/"}, nil
}

// Put implements archive.Store. It sends a single request of known size: minio-go omits the condition from multipart
// uploads, and would complete one of unknown size after a read error.
func (b *bucket) Put(name string, content io.Reader) error {
	// net/http may go on reading a body after an early response, when the caller is already reusing its buffer.
	var copied bytes.Buffer
	size, err := io.Copy(&copied, content)
	if err != nil {
		return fmt.Errorf("store %s: %w", name, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	options := minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true, DisableContentSha256: true}
	options.SetMatchETagExcept("*")
	_, err = b.client.Client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(copied.Bytes()), size, options)
	return b.translate(name, err)
}

// Get implements archive.Store.
func (b *bucket) Get(name string) (io.ReadCloser, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	body, _, _, err := b.client.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		cancel()
		return nil, b.translate(name, err)
	}
	return cancelOnClose{body, cancel}, nil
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
func (b *bucket) List(dir string) (names []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	prefix := path.Join(b.prefix, dir) + "/"
	for object := range b.client.Client.ListObjects(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix}) {
		if object.Err != nil {
			err = object.Err
		} else if object.Key != prefix {
			names = append(names, path.Base(object.Key))
		}
	}
	slices.Sort(names)
	return names, b.translate(dir, cmp.Or(err, ctx.Err()))
}

// Delete implements objects.
func (b *bucket) Delete(names ...string) error {
	for _, name := range names {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		err := b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
		cancel()
		if err != nil {
			return b.translate(name, err)
		}
	}
	return nil
}

// translate maps S3's errors to those of archive.Store. A missing bucket is not a missing file, because recovery would
// take that for the end of the WAL.
func (b *bucket) translate(name string, err error) error {
	if err == nil {
		return nil
	}
	switch minio.ToErrorResponse(err).Code {
	case "NoSuchKey":
		err = fs.ErrNotExist
	case "PreconditionFailed":
		err = fs.ErrExist
	}
	return fmt.Errorf("s3://%s/%s%s: %w", b.name, b.prefix, name, err)
}
