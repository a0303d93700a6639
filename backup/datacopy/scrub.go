package datacopy

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
)

// verifiablePattern matches the output of pg_controldata if a Verifier understands the pages.
var verifiablePattern = regexp.MustCompile(fmt.Sprintf(
	`(?s)Database block size: +%d\n.*of large relation: +%d\n.*Data page checksum version: +1\n`, pageSize, segmentPages))

// Scrub reads all files of a running instance from its disk, and describes what is damaged, or returns "". verified is
// false if the pages have no checksums, so that only read errors show. bin has PostgreSQL's programs. progress gets the
// bytes that have just been read and their total, from several goroutines. EIO while reading a file counts as damage;
// any other failure, as of pg_controldata, is an error.
func Scrub(
	ctx context.Context, bin, pgdata string, limiter *Limiter, progress func(n, total int64),
) (damage string, verified bool, err error) {
	cmd := exec.CommandContext(ctx, filepath.Join(bin, "pg_controldata"), pgdata)
	cmd.Env = []string{"LC_ALL=C"}
	control, err := cmd.Output()
	if err != nil {
		return "", false, fmt.Errorf("pg_controldata: %w", err)
	}

	r := &Reader{Dir: pgdata, Limiter: limiter, Uncached: true}
	verified = verifiablePattern.Match(control)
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
