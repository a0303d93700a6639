package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

// Extraction asks for a backup as a plain data directory, which needs neither pgctl nor the repository to start.
type Extraction struct {
	Access Access
	Path   string // NAME, or NAME/UID if the repository has several clusters of that name
	Backup string // an ID; the default is the newest
	Dir    string // must be empty or not exist
	// AllWAL adds the WAL up to the end of the archive, instead of only what makes the backup consistent.
	AllWAL bool
}

// Extracted is the result of an Extraction.
type Extracted struct {
	Backup model.BaseBackup `json:"backup"`
	Dir    string           `json:"dir"`
	End    model.LSN        `json:"end"` // recovery reaches at least this
}

// Run writes the data directory, with the tablespaces inside it. PostgreSQL then recovers it and listens only on a
// socket in that directory; it runs no background worker. Run fails with model.CodeRefused if Dir is not empty.
func (x Extraction) Run(ctx context.Context, report func(Progress)) (out Extracted, err error) {
	out.Dir, err = filepath.Abs(x.Dir)
	if err != nil {
		return out, err
	}
	entries, err := os.ReadDir(out.Dir)
	if len(entries) > 0 {
		return out, model.Errorf(model.CodeRefused, "%s is not empty", out.Dir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return out, err
	}

	j := &restorer{dir: out.Dir, report: report}
	j.repository, err = openCluster(x.Access, &x.Path, x.Backup, "give "+x.Path+"/UID, with")
	if err != nil {
		return out, err
	}
	j.Path = x.Path
	j.onlyBackup = x.Backup
	j.Target.Cluster = x.Path

	b, history, err := j.choose(nil)
	if err != nil {
		return out, err
	}
	r := route{backup: b, wal: archive.WAL{Store: j.repository, History: history, SegmentSize: b.SegmentSize}}
	if x.AllWAL {
		r.stop, err = j.resolve(ctx, r)
		if err != nil {
			return out, err
		}
	}

	out.Backup = b.BaseBackup
	out.End = max(b.End, r.stop.End)
	if _, err := j.extract(ctx, b, out.Dir, true); err != nil {
		return out, err
	}
	if err := j.addWAL(ctx, r, out.End); err != nil {
		return out, err
	}

	settings, _, err := j.sandboxSettings(ctx, out.Dir)
	if err != nil {
		return out, err
	}
	maps.Copy(settings, map[string]string{
		"unix_socket_directories":  out.Dir,
		"hot_standby":              "off",
		"restore_command":          "false",
		"fsync":                    "on",
		"recovery_target_timeline": fmt.Sprint(r.wal.SegmentTimeline(out.End - 1)),
		"min_wal_size":             "2GB",
		"max_wal_size":             "2GB",
	})
	return out, errors.Join(
		configureRecovery(out.Dir, settings),
		checkCreatedTablespaces(out.Dir),
		os.RemoveAll(filepath.Join(out.Dir, SpoolDir)),
		os.Chmod(out.Dir, 0o700),
		durable.SyncDirs(out.Dir),
	)
}

// addWAL writes the segments from the start of a backup up to end, and the history of their timelines, to pg_wal.
func (j *restorer) addWAL(ctx context.Context, r route, end model.LSN) error {
	dir := filepath.Join(j.dir, "pg_wal")
	size := model.LSN(r.wal.SegmentSize)
	first := r.backup.Start - r.backup.Start%size
	m := meter{report: j.report, step: "fetching WAL", total: int64(end - first)}
	segments := int((end - first + size - 1) / size)

	err := datacopy.Each(ctx, segments, func(_ context.Context, n int) error {
		at := first + model.LSN(n)*size
		f, err := j.repository.Get(r.wal.Key(at))
		if err != nil {
			return err
		}
		_, err = durable.WriteFunc(filepath.Join(dir, r.wal.Segment(at)), func(w io.Writer) (int64, error) {
			return io.Copy(w, f)
		})
		m.add(r.wal.SegmentSize)
		closeErr := f.Close()
		return cmp.Or(err, closeErr)
	})
	if err != nil {
		return err
	}

	var text []byte
	for _, s := range r.wal.History {
		if len(text) > 0 {
			name := wal.HistoryName(s.Timeline)
			if err := durable.WriteFile(filepath.Join(dir, name), text); err != nil {
				return err
			}
		}
		text = fmt.Appendf(text, "%d\t%s\textracted by pgctl\n", s.Timeline, s.End)
	}
	return nil
}
