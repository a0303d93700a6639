package datacopy

import (
	"context"
	"errors"
	"syscall"

	"github.com/pgctl/pgctl/postgres/control"
)

// Scrub reads all files of a running instance from its disk, and describes what is damaged, or returns "". verified is
// false if the pages have no checksums, so that only read errors show. bin has PostgreSQL's programs. progress gets the
// bytes that have just been read and their total, from several goroutines. EIO while reading a file counts as damage;
// any other failure, as of reading pg_control, is an error.
func Scrub(
	ctx context.Context, bin, pgdata string, limiter *Limiter, progress func(n, total int64),
) (damage string, verified bool, err error) {
	data, err := control.ReadControlData(ctx, bin, pgdata)
	if err != nil {
		return "", false, err
	}

	r := &Reader{Dir: pgdata, Limiter: limiter, Uncached: true}
	verified = data.ChecksumVersion == 1 && data.BlockSize == pageSize && data.BlocksPerFile == segmentPages
	if verified {
		r.Verifier = &Verifier{}
	}

	files, err := List(pgdata)
	if err != nil {
		return "", verified, err
	}
	batches := Batches(files)
	total := TotalSize(files)
	err = Each(ctx, len(batches), func(ctx context.Context, i int) error {
		for _, e := range batches[i] {
			_, _, err := r.Read(ctx, e, func(data []byte) error {
				progress(int64(len(data)), total)
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, syscall.EIO) {
		return err.Error(), verified, nil
	}
	if err != nil {
		return "", verified, err
	}

	damage, err = r.Damage(ctx)
	return damage, verified, err
}
