// Package relay keeps the credentials and keys of repositories away from the OS users of clusters.
//
// Each host runs one relay, as a user without privileges. The daemon leaves a [Grant] for it in a file, and gives the
// cluster a [Ticket] that names the grant. With the ticket, the cluster's processes ask the relay for single attempts
// on S3, and to wrap and unwrap the keys of single files. They compress, encrypt and repeat by themselves. The relay
// needs no daemon, so archiving goes on without one.
//
// It relays instead of signing, because a signature does not cover the headers that a client adds, and some services
// obey an unsigned x-amz-copy-source.
//
// The protocol is HTTP on a Unix socket. The body of a request is a line with a call as JSON, followed by the content
// of an upload. The body of a response is a line with an answer, followed by the content of a download. A listing has
// one answer for each object, and then one without.
package relay

import (
	"context"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/backup/s3"
	"github.com/pgctl/pgctl/model"
)

// Ticket lets the OS user of a Grant use it, for as long as the grant exists.
type Ticket struct {
	Socket string `json:"socket"`
	Grant  string `json:"grant"` // the name of its file
	Secret string `json:"secret"`
}

// Target is what a grant gives access to. It refuses whatever lies outside the grant. Its errors are *s3.Failure.
type Target interface {
	s3.Service
	// Wrap encrypts the key of a file, like age.Recipient.
	Wrap(ctx context.Context, file KeyedFile, fileKey []byte) ([]*age.Stanza, error)
	// Unwrap decrypts the key of a file.
	Unwrap(ctx context.Context, file KeyedFile, stanzas []*age.Stanza) (Unwrapped, error)
	// RenewMarker writes the marker of the repository again if a rule of the bucket would reach it. All clusters depend on
	// the marker, so none may write it itself. The result is the zero value unless that has been denied.
	RenewMarker(ctx context.Context) (model.RuleConflict, error)
}

// KeyedFile names a file of a repository, and one of the repository's keys.
type KeyedFile struct {
	Path  string `json:"path"` // NAME/UID/FILE
	KeyID string `json:"keyID"`
}

// Unwrapped is the result of Target.Unwrap. With neither field set, the file was encrypted with another key.
type Unwrapped struct {
	FileKey []byte `json:"fileKey,omitempty"`
	Damage  string `json:"damage,omitempty"` // what is wrong with the header of the file
}

// method names a method of Target.
type method string

const (
	methodGet           method = "get"
	methodPut           method = "put"
	methodStat          method = "stat"
	methodWalk          method = "walk"
	methodDelete        method = "delete"
	methodLockedUntil   method = "locked-until"
	methodConfiguration method = "configuration"
	methodWrap          method = "wrap"
	methodUnwrap        method = "unwrap"
	methodRenewMarker   method = "renew-marker"
)

// maxCallSize has room for the header of a file with several post-quantum recipients.
const maxCallSize = 16 << 10

// call has the arguments of a method.
type call struct {
	Ticket Ticket `json:"ticket"`
	Method method `json:"method"`

	Key           string           `json:"key,omitempty"` // or the prefix of a listing
	After         string           `json:"after,omitempty"`
	Range         s3.Range         `json:"range,omitzero"`
	Upload        s3.Upload        `json:"upload,omitzero"`
	Configuration s3.Configuration `json:"configuration,omitempty"`
	File          KeyedFile        `json:"file,omitzero"`
	FileKey       []byte           `json:"fileKey,omitempty"`
	Stanzas       []*age.Stanza    `json:"stanzas,omitempty"`
}

// usesOnlyKeys reports whether a call needs no connection to S3. It must not wait for the calls that do: a client
// stops reading a download until the key in its header is unwrapped.
func (c call) usesOnlyKeys() bool { return c.Method == methodWrap || c.Method == methodUnwrap }

// answer has the results of a method.
type answer struct {
	Failure *s3.Failure `json:"failure,omitempty"`

	Part      s3.Part            `json:"part,omitzero"`
	Object    s3.Object          `json:"object,omitzero"`
	Until     time.Time          `json:"until,omitzero"`
	Text      []byte             `json:"text,omitempty"`
	Stanzas   []*age.Stanza      `json:"stanzas,omitempty"`
	Unwrapped Unwrapped          `json:"unwrapped,omitzero"`
	Conflict  model.RuleConflict `json:"conflict,omitzero"`
}
