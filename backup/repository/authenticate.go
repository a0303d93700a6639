package repository

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"filippo.io/age"
)

// Anyone who knows a public key can encrypt to it, and a file can be copied to another name. So the header of each age
// file has a further stanza, which age itself ignores:
//
//	-> pgctl-origin
//	HKDF-SHA256(secret: the identity as text, salt: the file key, info: "pgctl-origin " + NAME/UID/FILE)
//
// age authenticates the content with the file key (https://age-encryption.org/v1), which only a holder of the identity
// can read. The stanza thus proves that such a holder wrote this content for this cluster and name.
const originStanza = "pgctl-origin"

var errOrigin = errors.New("it was not written under this name, for this cluster, with its key")

// placedKey is a key of the repository for the file at one path. It implements age.Recipient and age.Identity.
type placedKey struct {
	identity age.Identity
	path     string
}

func (k placedKey) origin(fileKey []byte) ([]byte, error) {
	return hkdf.Key(sha256.New, []byte(k.identity.(fmt.Stringer).String()), fileKey, originStanza+" "+k.path, sha256.Size)
}

func (k placedKey) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	stanzas, err := recipientFor(k.identity).Wrap(fileKey)
	origin, originErr := k.origin(fileKey)
	return append(stanzas, &age.Stanza{Type: originStanza, Body: origin}), errors.Join(err, originErr)
}

func (k placedKey) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	fileKey, err := k.identity.Unwrap(stanzas)
	if err != nil {
		return nil, err
	}

	want, err := k.origin(fileKey)
	isOrigin := func(s *age.Stanza) bool { return s.Type == originStanza && hmac.Equal(s.Body, want) }
	if err != nil || !slices.ContainsFunc(stanzas, isOrigin) {
		return nil, errOrigin
	}
	return fileKey, nil
}

// publicKey is the recipient of an identity.
type publicKey interface {
	age.Recipient
	fmt.Stringer
}

// recipientFor returns nil for a kind of identity that age.ParseIdentities did not have when this was written.
func recipientFor(identity age.Identity) publicKey {
	switch key := identity.(type) {
	case *age.X25519Identity:
		return key.Recipient()
	case *age.HybridIdentity:
		return key.Recipient()
	}
	return nil
}
