package repository

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/backup/relay"
	"github.com/pgctl/pgctl/backup/s3"
	"github.com/pgctl/pgctl/model"
)

// Loan is what the relay knows of a grant: relay.Grant.Target, as JSON.
type Loan struct {
	Access Access `json:"access"`
	Scope  Scope  `json:"scope"`
}

// NeedsRelay reports whether a has anything that a cluster must not get. File permissions confine a directory.
func (a Access) NeedsRelay() bool { return a.Identities != "" || strings.HasPrefix(a.URL, "s3://") }

// Lent returns the access that a cluster gets instead of a, still without its Relay. It has no secret. Its Identities
// are the KeyID of each key, so a build without a relay refuses them instead of writing unencrypted files. It returns
// CodeInvalid for a malformed key.
func (a Access) Lent() (Access, error) {
	keys, err := a.keys()
	var ids []string
	for _, k := range keys {
		ids = append(ids, k.id())
	}
	lent := Access{URL: a.URL, Endpoint: a.Endpoint, ID: a.ID, AcceptUnencrypted: a.AcceptUnencrypted}
	lent.Unmarked = a.Unmarked
	lent.Identities = strings.Join(ids, "\n")
	return lent, err
}

func (a Access) isLent() bool { return a.Relay.Socket != "" }

// lender is the relay.Target of a Loan. Each of its methods checks the scope before it does anything else.
type lender struct {
	scope  Scope
	keys   map[string]key // by KeyID
	bucket *bucket        // nil for a directory
	marker marker
}

// OpenLoan is the relay.Opener for a Loan.
func OpenLoan(description []byte) (relay.Target, error) {
	var loan Loan
	if json.Unmarshal(description, &loan) != nil { // the error could quote a secret
		return nil, errors.New("the grant is malformed")
	}
	r, err := openDir(loan.Access, "")
	if err != nil {
		return nil, err
	}

	l := &lender{scope: loan.Scope, keys: map[string]key{}, marker: r.marker}
	l.bucket, _ = r.objects.(*bucket)
	for _, k := range r.keys {
		l.keys[k.id()] = k
	}
	return l, nil
}

// outside returns the refusal of something that the scope lacks. It is not Denied: the credentials are not at fault.
func (l *lender) outside(what string) error {
	return &s3.Failure{Message: fmt.Sprintf("the access to %s does not allow that for %.200q", l.scope.Path, what)}
}

// permit fails unless a key of the bucket lies in the repository, and its path there satisfies allows.
func (l *lender) permit(key string, allows func(path string) bool) error {
	if l.bucket != nil {
		if path, inside := strings.CutPrefix(key, l.bucket.top); inside && allows(path) {
			return nil
		}
	}
	return l.outside(key)
}

func (l *lender) mayRead(path string) bool {
	return l.scope.has(path) || (path == l.marker.name && path != "")
}

func (l *lender) mayWrite(path string) bool { return l.scope.Writable && l.scope.has(path) }

func (l *lender) Get(ctx context.Context, key string, wanted s3.Range) (s3.Part, error) {
	if err := l.permit(key, l.mayRead); err != nil {
		return s3.Part{}, err
	}
	return l.bucket.client.Get(ctx, key, wanted)
}

func (l *lender) Stat(ctx context.Context, key string) (s3.Object, error) {
	if err := l.permit(key, l.mayRead); err != nil {
		return s3.Object{}, err
	}
	return l.bucket.client.Stat(ctx, key)
}

func (l *lender) LockedUntil(ctx context.Context, key string) (time.Time, error) {
	if err := l.permit(key, l.mayRead); err != nil {
		return time.Time{}, err
	}
	return l.bucket.client.LockedUntil(ctx, key)
}

func (l *lender) Walk(ctx context.Context, prefix, after string, each func(s3.Object)) error {
	mayList := func(path string) bool {
		dir, isDir := strings.CutSuffix(path, "/") // or it would match longer names too
		return isDir && l.scope.mayList(dir)
	}
	if err := l.permit(prefix, mayList); err != nil {
		return err
	}
	if after != "" && (!strings.HasPrefix(after, prefix) || !isPlainPath(strings.TrimSuffix(after, "/"))) {
		return l.outside(after)
	}
	return l.bucket.client.Walk(ctx, prefix, after, each)
}

func (l *lender) Put(ctx context.Context, u s3.Upload, content io.Reader) error {
	if err := l.permit(u.Key, l.mayWrite); err != nil {
		return err
	}
	return l.bucket.client.Put(ctx, u, content)
}

func (l *lender) Delete(ctx context.Context, key string) error {
	if err := l.permit(key, l.mayWrite); err != nil {
		return err
	}
	return l.bucket.client.Delete(ctx, key)
}

func (l *lender) Configuration(ctx context.Context, part s3.Configuration) ([]byte, error) {
	if l.bucket == nil || (part != s3.Lifecycle && part != s3.ObjectLock) {
		return nil, l.outside(string(part))
	}
	return l.bucket.client.Configuration(ctx, part)
}

func (l *lender) RenewMarker(context.Context) (model.RuleConflict, error) {
	if !l.scope.Writable || l.marker.bucket == nil {
		return model.RuleConflict{}, l.outside(l.marker.name)
	}

	// Without the caller's context: a cluster could otherwise interrupt bucket.recreate while the marker is missing.
	err := l.marker.renew(l.marker.bucket.rules(), time.Now())
	if stale, ok := errors.AsType[staleFileError](err); ok {
		return stale.conflict, nil
	}
	return model.RuleConflict{}, err
}

// Wrap also proves the origin of the file, so it needs the right to write.
func (l *lender) Wrap(_ context.Context, file relay.KeyedFile, fileKey []byte) ([]*age.Stanza, error) {
	k, known := l.keys[file.KeyID]
	switch {
	case !l.mayWrite(file.Path):
		return nil, l.outside(file.Path)
	case !known:
		return nil, &s3.Failure{Message: "the key " + file.KeyID + " has been withdrawn"}
	}
	return k.at(file.Path).Wrap(fileKey)
}

// Unwrap yields the key of no other cluster's file, wherever the caller has got that from: the header names the path at
// which the file was written. See originStanza.
func (l *lender) Unwrap(_ context.Context, file relay.KeyedFile, stanzas []*age.Stanza) (relay.Unwrapped, error) {
	if !l.scope.has(file.Path) {
		return relay.Unwrapped{}, l.outside(file.Path)
	}
	k, known := l.keys[file.KeyID]
	if !known {
		return relay.Unwrapped{}, nil
	}

	fileKey, err := k.at(file.Path).Unwrap(stanzas)
	if err != nil && !errors.Is(err, age.ErrIncorrectIdentity) {
		return relay.Unwrapped{Damage: err.Error()}, nil
	}
	return relay.Unwrapped{FileKey: fileKey}, nil
}
