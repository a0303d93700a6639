package repository

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

// Timeline histories never expire, so they are the only files that are written again when the key changes. Nothing
// can be restored without the latest, not even with a recovery kit from before the change. So each encrypted version
// that is replaced stays in rekeyedDir, until all backups have the new key.
const rekeyedDir = "rekeyed"

func isHistory(name string) bool { return fileOf(name).Kind == wal.History }

// renewHistories makes the timeline histories readable with nothing but the key that r encrypts with. It takes those
// that no key of r opens from walDir, the pg_wal of an instance. If that lacks one too, the history is left as it is.
// A history that fails does not hold up the others. Nothing is written while the series has a second writer.
func (r *Repository) renewHistories(ctx context.Context, walDir string) error {
	dirs, err := r.List("")
	if err != nil {
		return err
	}
	slices.Reverse(dirs) // the latest history matters most

	errs := make([]error, len(dirs))
	err = datacopy.Each(ctx, len(dirs), func(_ context.Context, i int) error {
		if timeline, ok := wal.ParseTimeline(dirs[i]); ok && timeline > 1 {
			errs[i] = r.renewHistory(archive.Key(wal.HistoryName(timeline)), walDir)
		}
		return nil
	})
	return errors.Join(append(errs, err)...)
}

func (r *Repository) renewHistory(name, walDir string) error {
	stored, err := readStored(r.objects, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if _, err := r.strict().decode(name, stored); isUnanswered(err) {
		return err
	} else if !lacksKey(err) {
		return nil // no key helps a history that is damaged
	}

	text, err := r.decodeAnyVersion(name, stored)
	if lacksKey(err) {
		var known bool
		text, known = archive.SettledHistory(filepath.Join(walDir, path.Base(name)))
		if !known {
			return nil
		}
	} else if err != nil {
		return err
	}

	if err := r.checkUncontested(); err != nil {
		return err
	}
	if bytes.HasPrefix(stored, []byte(ageMagic)) {
		version := fmt.Sprintf("%s/%s.%.8x", rekeyedDir, path.Base(name), sha256.Sum256(stored))
		if err := r.putStored(version, stored); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return r.Replace(name, bytes.NewReader(text))
}

// decodeAnyVersion is like decode. For a history that needs another key, it turns to the versions in rekeyedDir.
func (r *Repository) decodeAnyVersion(name string, stored []byte) ([]byte, error) {
	plain, refusal := r.decode(name, stored)
	if !errors.Is(refusal, errOtherKey) || !isHistory(name) {
		return plain, refusal
	}

	versions, err := r.Sizes(rekeyedDir)
	if err != nil {
		return nil, refusal
	}
	for version := range versions {
		if !strings.HasPrefix(version, path.Base(name)+".") {
			continue
		}
		stored, _ := readStored(r.objects, rekeyedDir+"/"+version) // what is left after a failure does not decode
		if plain, err := r.decode(name, stored); err == nil || isUnanswered(err) {
			return plain, err
		}
	}
	return nil, refusal
}

// needsOldKey reports whether one of the backups is not known to be readable with only the key that r encrypts with.
func (r *Repository) needsOldKey(all []Record) bool {
	return slices.ContainsFunc(all, func(b Record) bool { return b.Unusable != "" || b.Key != r.keyID() })
}
