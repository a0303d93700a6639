package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"sync/atomic"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/postgres/control"
)

// extractor writes the files of a backup. It is safe for concurrent use.
type extractor struct {
	fetcher
	target  datacopy.Target
	sizes   map[string]int64 // by path
	meter   meter
	fetched atomic.Int64
}

// extract makes pgdata equal to a backup, and returns the bytes that it had to fetch for that. Every block, fetched or
// found, has matched its hash. See datacopy.Target.Finish for durable.
func (j *restorer) extract(ctx context.Context, b record, pgdata string, durable bool) (fetched int64, err error) {
	j.report(Progress{Step: "reading the index"})
	files, err := j.repository.files(ctx, b)
	if err != nil {
		return 0, fmt.Errorf("read the index of backup %s: %w", b.ID, err)
	}

	e := &extractor{
		fetcher: fetcher{repository: j.repository},
		sizes:   map[string]int64{},
		target:  datacopy.Target{Dir: pgdata, Link: j.link, Seed: j.Seed, Scratch: j.partial()},
		meter:   meter{report: j.report, step: "restoring", total: datacopy.TotalSize(files)},
	}
	missing, err := e.target.Prepare(files)
	if err != nil {
		return 0, err
	}

	for _, f := range files {
		if j.omits == nil || !j.omits(f.Path) {
			e.sizes[f.Path] = f.Size
			continue
		}
		name := filepath.Join(pgdata, f.Path)
		if err := errors.Join(os.WriteFile(name, nil, 0o600), os.Truncate(name, f.Size)); err != nil {
			return 0, err
		}
		missing[pgdata] -= f.Size // its tablespaces are on the same disk
		e.meter.total -= f.Size
	}
	if err := j.checkSpace(pgdata, missing); err != nil {
		return 0, err
	}

	err = datacopy.Each(ctx, b.Parts, func(ctx context.Context, n int) error {
		return e.extractPart(ctx, indexName(b.ID, n))
	})
	if err == nil {
		err = j.fetchElsewhere(ctx, b, e)
	}
	if err != nil {
		return 0, fmt.Errorf("extract backup %s: %w", b.ID, err)
	}
	return e.fetched.Load(), e.target.Finish(ctx, b.Ending, durable)
}

// files returns the directories and files of a backup. A file ends with its first gap: what was read beyond that was
// written after a truncation, and is in the WAL.
func (r *Repository) files(ctx context.Context, b record) (files []datacopy.Extent, err error) {
	parts := make([][]datacopy.Extent, b.Parts)
	err = datacopy.Each(ctx, b.Parts, func(_ context.Context, n int) error {
		part, err := r.storedPart(indexName(b.ID, n))
		for _, e := range part.Extents {
			parts[n] = append(parts[n], e.Extent)
		}
		return err
	})

	for _, part := range parts {
		for _, e := range part {
			switch last := len(files) - 1; {
			case e.Offset == 0:
				files = append(files, e)
			case last >= 0 && files[last].Path == e.Path && files[last].Size == e.Offset:
				files[last].Size += e.Size
			}
		}
	}
	return files, err
}

func (e *extractor) extractPart(ctx context.Context, name string) (err error) {
	part, err := e.repository.indexPart(name)
	if err != nil {
		return err
	}

	needed := make([][]place, len(part.Packs))
	for _, extent := range part.Extents {
		if extent.End() > e.sizes[extent.Path] {
			continue
		}
		have, err := e.target.Hashes(ctx, extent.Extent)
		if err != nil {
			return err
		}
		for i, b := range extent.blocks() {
			if i < len(have) && have[i] == b.hash {
				e.meter.add(datacopy.BlockSize)
			} else {
				needed[b.pack] = append(needed[b.pack], part.place(&extent, i, b))
			}
		}
	}

	w := e.target.NewWriter()
	defer func() { err = errors.Join(err, w.Close()) }()
	return e.fetch(ctx, part.Packs, needed, func(p place, data []byte) error {
		e.fetched.Add(int64(len(data)))
		e.meter.add(datacopy.BlockSize)
		return errors.Join(w.WriteAt(p.path, p.offset, data), ctx.Err()) // a whole pack could fill the disk
	})
}

// link implements datacopy.Target.Link.
func (j *restorer) link(dir datacopy.Extent) string {
	if dir.Location != "" {
		return j.tablespaceDir(path.Base(dir.Path), dir.Location)
	}
	if dir.Path == "pg_wal" {
		return j.WALDir
	}
	return ""
}

// tablespaceDir returns where a tablespace is restored. The location itself may be in use by the source.
func (j *restorer) tablespaceDir(oid, location string) string {
	if j.Incarnation == "" { // the data is not for an instance
		return filepath.Join(j.dir, "tablespace-"+oid)
	}
	return control.PrivateDir(control.DeclaredLocation(location), j.Incarnation)
}

// checkCreatedTablespaces is CheckTablespaces for all WAL in pgdata.
func checkCreatedTablespaces(pgdata string) error {
	if err := os.MkdirAll(filepath.Join(pgdata, SpoolDir), 0o700); err != nil {
		return err
	}

	segments, _ := filepath.Glob(filepath.Join(pgdata, "pg_wal", "0*")) // well formed; sorted
	for _, segment := range segments {
		if err := CheckTablespaces(pgdata, segment); err != nil {
			return err
		}
	}
	return nil
}
