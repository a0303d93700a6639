package datacopy

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

// Scrub looks for damage in a running instance on this host: in the checksums of its pages, between its files and its
// catalog, and between its pages and those of its peers.
type Scrub struct {
	Bin      string // has PostgreSQL's programs
	Dir      string // the data directory
	Conninfo string // of a superuser, in the syntax of pgx and without a database
	Peers    []Peer // each makes a checkpoint, and reads its files too
	// Restored is set if the instance is a recovered backup that has made a checkpoint since. It has the LSN at which
	// recovery has ended, and the latest timeline of the history that it has followed.
	Restored model.Position
	Limiter  *Limiter
	// Progress gets the bytes that have just been read and their total, from several goroutines.
	Progress func(n, total int64)
}

// Findings is the result of a Scrub.
type Findings struct {
	Damage string `json:"damage,omitempty"` // describes what is damaged
	// Dispute describes a difference from a peer for which either may be to blame.
	Dispute     string   `json:"dispute,omitempty"`
	Compared    []string `json:"compared,omitempty"`    // the names of the peers that took part to the end
	Unchecked   string   `json:"unchecked,omitempty"`   // describes a check that could not be made
	NoChecksums bool     `json:"noChecksums,omitempty"` // the pages could not be verified
}

// Run reads all files. EIO while reading one counts as damage; any other failure to read, as of pg_control, is an
// error. The failure of a session or a peer is not, and shows in Findings.Unchecked.
func (s Scrub) Run(ctx context.Context) (f Findings, err error) {
	data, err := control.ReadControlData(ctx, s.Bin, s.Dir)
	if err != nil {
		return f, err
	}

	r := &Reader{Dir: s.Dir, Limiter: s.Limiter, Uncached: s.Restored.LSN == 0}
	usualPages := data.BlockSize == pgdata.PageSize && data.BlocksPerFile == pgdata.SegmentPages
	f.NoChecksums = data.ChecksumVersion != 1 || !usualPages
	if !f.NoChecksums {
		r.Verifier = &Verifier{}
	}

	f.Damage, err = CheckCatalog(ctx, s.Conninfo)
	if err != nil {
		f.Unchecked = fmt.Sprintf("not all files were compared with the catalog: %.200v", err)
	}
	if f.Damage != "" || !usualPages {
		s.Peers = nil
	}
	c := startComparison(ctx, s, r)
	defer c.close()

	invalid, err := c.readAll(ctx)
	if invalid != "" {
		f.Damage = invalid
	}
	if err != nil || f.Damage != "" {
		return f, err
	}

	c.conclude(ctx, &f)
	return f, ctx.Err()
}

// readAll reads the files and collects the suspects. It describes the pages that are invalid or unreadable.
func (c *comparison) readAll(ctx context.Context) (damage string, err error) {
	files, err := List(c.Dir)
	if err != nil {
		return "", err
	}

	batches := Batches(files)
	total := TotalSize(files)
	err = Each(ctx, len(batches), func(ctx context.Context, i int) error {
		var pieces []piece
		for _, e := range batches[i] {
			at := e.Offset
			_, _, err := c.reader.Read(ctx, e, func(data []byte) error {
				c.Progress(int64(len(data)), total)
				read := Extent{Path: e.Path, Offset: at, Size: int64(len(data))}
				pieces = append(pieces, piece{Extent: read, own: pageLSNs(data, pgdata.PageSize)})
				at = read.End()
				if len(pieces) == chunksPerStatement {
					c.check(ctx, pieces)
					pieces = nil
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		c.check(ctx, pieces)
		return nil
	})
	if errors.Is(err, syscall.EIO) {
		return err.Error(), nil
	}
	if err != nil {
		return "", err
	}

	if err := c.checkAbsent(ctx, files); err != nil {
		return "", err
	}
	return c.reader.Damage(ctx)
}
