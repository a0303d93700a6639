package backup

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// extractor writes the files of a backup.
type extractor struct {
	*job
	backup     record
	done       int64
	reportedAt time.Time
	buffer     []byte
}

// extract unpacks a backup into pgdata and checks it against its manifest.
func (j *job) extract(ctx context.Context, b record, pgdata string) error {
	if err := checkSpace(j.dir, b); err != nil {
		return err
	}
	e := &extractor{job: j, backup: b, buffer: make([]byte, 256<<10)}
	if err := os.MkdirAll(filepath.Join(pgdata, "pg_tblspc"), 0o700); err != nil {
		return err
	}
	for _, s := range b.Streams {
		if err := e.extractStream(ctx, s, pgdata); err != nil {
			return fmt.Errorf("extract %s of backup %s: %w", s.Name, b.ID, err)
		}
	}
	j.report(Update{Progress: "verifying checksums"})
	if err := j.runTool(ctx, "pg_verifybackup", "--quiet", "--no-parse-wal", pgdata); err != nil {
		return err
	}
	return os.Remove(filepath.Join(pgdata, manifestStream))
}

// checkSpace refuses a restore that would leave the other instances on the disk without room for their WAL.
func checkSpace(dir string, b record) error {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return err
	}
	need := b.Size
	for _, s := range b.Streams {
		if s.Location != "" { // may go to another disk
			need -= int64(max(s.Parts-1, 0)) * partSize
		}
	}
	if free := int64(disk.Bavail) * disk.Bsize; free < need+need/5+min(need, 1<<30) {
		return model.Errorf(model.CodeUnavailable, "not enough disk space to restore %s: %s free in %s",
			model.FormatBytes(need), model.FormatBytes(free), dir)
	}
	return nil
}

func (e *extractor) extractStream(ctx context.Context, s stream, pgdata string) error {
	from := &partReader{repository: e.repository, name: e.backup.dir() + "/" + s.Name, parts: s.Parts}
	defer from.wait()
	dir := pgdata
	if s.Name != baseStream && s.Name != manifestStream {
		dir = e.tablespaceDir(s)
		link := filepath.Join(pgdata, "pg_tblspc", filepath.Base(strings.TrimSuffix(s.Name, ".tar")))
		// The directory is private, so anything in it stems from an earlier attempt.
		if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700), os.Symlink(dir, link)); err != nil {
			return err
		}
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // only a handle
	if s.Name == manifestStream {
		return e.writeFile(root, s.Name, from)
	}
	for files := tar.NewReader(from); ctx.Err() == nil; {
		header, err := files.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err == nil && header.Typeflag == tar.TypeDir:
			err = root.MkdirAll(filepath.Clean(header.Name), 0o700)
		case err == nil && header.Typeflag == tar.TypeReg:
			err = e.writeFile(root, header.Name, files)
		} // the only links are those of tablespaces
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// tablespaceDir returns where a tablespace is restored. The location itself may be in use by the source.
func (j *job) tablespaceDir(s stream) string {
	if j.Action == ActionVerify {
		return filepath.Join(j.dir, "tablespace-"+filepath.Base(s.Name))
	}
	return control.PrivateDir(control.DeclaredLocation(s.Location), j.Incarnation)
}

// writeFile does not sync the file, because PostgreSQL syncs everything before it recovers.
func (e *extractor) writeFile(root *os.Root, name string, content io.Reader) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	n, err := io.CopyBuffer(struct{ io.Writer }{f}, content, e.buffer) // hides ReadFrom, which has a small buffer
	if n >= partSize {
		_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE) // only starts the writeback early
	}
	if e.done += n; time.Since(e.reportedAt) > time.Second {
		e.reportedAt = time.Now()
		e.report(Update{Progress: "restoring", Done: e.done, Total: e.backup.Size})
	}
	return errors.Join(err, f.Close())
}
