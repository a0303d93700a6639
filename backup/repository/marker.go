package repository

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

// markerPrefix and an ID name an empty file at the top of a repository. With the ID in its name, a marker needs no key
// and no permission to read, and installations that follow each other leave each other's alone.
const markerPrefix = "_pgctl-repository-"

// marker is the file by which a repository is recognized. The zero value accepts any location.
type marker struct {
	url, name string
	unmarked  *model.Error // see Access.Unmarked
	bucket    *bucket      // at the top of the repository; nil for a directory
}

// markerOf returns the marker that access asks for. It shares the connections of files.
func markerOf(access Access, files objects) marker {
	if access.ID == "" {
		return marker{url: access.URL, unmarked: access.Unmarked}
	}

	m := marker{url: access.URL, name: markerPrefix + access.ID}
	if b, ok := files.(*bucket); ok {
		top := *b
		top.prefix = b.top
		m.bucket = &top
	}
	return m
}

func openMarker(ctx context.Context, access Access) (marker, error) {
	if !strings.HasPrefix(access.URL, "s3://") {
		return markerOf(access, nil), nil
	}

	b, err := openBucket(access, "")
	if err != nil {
		return marker{}, err
	}
	b.ctx = ctx
	return markerOf(access, b), nil
}

// FindMarker returns what is at the location of a repository instead of the one with access.ID, or "" if nothing is
// wrong. It fails if it cannot tell. It reads no content. On a file system that hangs, it outlasts ctx.
func FindMarker(ctx context.Context, access Access) (model.RepositoryFault, error) {
	m, err := openMarker(ctx, access)
	if err != nil {
		return "", err
	}
	return m.find()
}

func (m marker) find() (model.RepositoryFault, error) {
	switch {
	case m.name == "":
		return "", nil
	case m.bucket != nil:
		return m.findInBucket()
	}

	if _, err := os.Lstat(filepath.Join(m.url, m.name)); !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if _, err := os.Stat(m.url); errors.Is(err, fs.ErrNotExist) {
		return model.RepositoryAbsent, nil
	}
	return model.RepositoryUnmarked, nil
}

// findInBucket uses GET, because the answer to HEAD does not tell a missing bucket from a missing key.
func (m marker) findInBucket() (model.RepositoryFault, error) {
	b := m.bucket
	f, err := b.client.Download(b.ctx, b.prefix+m.name, 0, -1)
	switch err := b.translate(m.name, err); {
	case errors.Is(err, fs.ErrNotExist):
		return model.RepositoryUnmarked, nil
	case err != nil:
		return "", err
	}

	b.unconditional.Store(f.Info.Metadata[unconditionalKey] != "")
	return "", f.Close()
}

// check fails unless the marker is there. Its errors are never fs.ErrNotExist, which would pass for a missing file.
func (m marker) check() error {
	fault, err := m.find()
	switch fault {
	case model.RepositoryAbsent:
		return model.Errorf(model.CodeUnavailable, "%s: no such file or directory; it may not be mounted", m.url)
	case model.RepositoryUnmarked:
		return m.mismatch()
	}
	return err
}

func (m marker) mismatch() error {
	return model.Errorf(model.CodeUnavailable, "%s is not the repository: it lacks the file %s", m.url, m.name).
		WithReasons(model.ErrWrongRepository)
}

// guard runs a write or a deletion, but only in the repository. A share can also be unmounted meanwhile, and the change
// must then not count.
func (m marker) guard(change func() error) error {
	if m.unmarked != nil {
		return model.Errorf(model.CodeUnavailable, "%s has no marker: %w", m.url, m.unmarked)
	}
	if err := m.check(); err != nil {
		return err
	}
	if err := change(); err != nil || m.bucket != nil {
		return err
	}
	return m.check()
}

// explainAbsence returns the result of a read that has found nothing, unless it has looked in the wrong place.
func (m marker) explainAbsence(result error) error {
	if fault, _ := m.find(); fault == model.RepositoryUnmarked {
		return m.mismatch()
	}
	return result
}

// probeMarkers verifies that the credentials of b reach markers, which lie outside the directories of clusters.
func probeMarkers(access Access, b *bucket) error {
	access.ID = "probe-" + rand.Text()
	m := markerOf(access, b)
	if err := m.bucket.Put(m.name, strings.NewReader("")); err != nil {
		return fmt.Errorf("the credentials must be able to read and write %s* at the top of the repository: %w",
			markerPrefix, err)
	}

	_ = m.bucket.Delete(m.name) // they need not be able to, and nothing looks for this ID
	return nil
}

// Mark is the job that gives a repository the marker for Access.ID. It can be repeated. It creates no directory.
type Mark struct {
	Access Access `json:"access"`
	// OnlyShared refuses a directory in which not every user may create files. Root sets it for a tenant's path.
	OnlyShared bool `json:"onlyShared,omitempty"`
}

// Name implements backup.Job.
func (Mark) Name() string { return "mark" }

// Run implements backup.Job.
func (j Mark) Run(ctx context.Context, _ func(struct{})) error {
	m, err := openMarker(ctx, j.Access)
	if err != nil {
		return err
	}
	if m.bucket != nil {
		if err := m.bucket.Put(m.name, strings.NewReader("")); err != nil {
			return err
		}
		return m.noteUnconditional()
	}

	dir, err := os.OpenRoot(m.url)
	if err != nil {
		return err
	}
	defer dir.Close()
	info, err := dir.Stat(".")
	if err != nil {
		return err
	}
	if j.OnlyShared && info.Mode()&0o002 == 0 {
		return fmt.Errorf("%s does not have mode 1777", m.url)
	}

	f, err := dir.OpenFile(m.name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.SyncDirs(m.url)
}
