package repository

import (
	"context"
	"errors"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

var errOtherKey = errors.New("is encrypted with another key")

// lacksKey reports whether err means that a file may be intact, but needs another key or none.
func lacksKey(err error) bool {
	return errors.Is(err, errOtherKey) || errors.Is(err, archive.ErrNotEncrypted)
}

// Recipients returns the public keys of an age identity file, in its order. It returns nil if Open would refuse it.
func Recipients(identities string) (all []string) {
	parsed, _ := age.ParseIdentities(strings.NewReader(identities)) // the error could quote a key
	for _, identity := range parsed {
		all = append(all, recipientOf(identity))
	}
	return all
}

func recipientOf(identity age.Identity) string {
	if key := recipientFor(identity); key != nil {
		return key.String()
	}
	return ""
}

// KeyID abbreviates a recipient. It keeps those of X25519 keys whole; a post-quantum one has 2000 characters.
func KeyID(recipient string) string { return recipient[:min(len(recipient), 62)] }

// Began returns when the base backup or dump with the given ID began, or the zero time.
func Began(id string) time.Time {
	t, _ := time.Parse(idLayout, strings.TrimSuffix(id, model.DumpSuffix))
	return t
}

// keyID returns the KeyID of the key that r encrypts with, or "".
func (r *Repository) keyID() string {
	if len(r.keys) == 0 {
		return ""
	}
	return r.keys[0].id()
}

// soleKey returns model.BaseBackup.Key. The first WAL segment of a backup, and the timeline histories, can be much
// older than the backup itself. See renewHistories for walDir.
func (r *Repository) soleKey(ctx context.Context, b Record, walDir string) string {
	if len(r.keys) > 1 || r.lenient {
		first := archive.Key(wal.SegmentName(b.Timeline, b.Start, b.SegmentSize))
		if r.renewHistories(ctx, walDir) != nil || r.strict().verify(first) != nil {
			return ""
		}
	}
	return r.keyID()
}
