package raftstore

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/pgctl/pgctl/model"
)

// SecretKeys are the keys of a server. The first encrypts; the others are kept to read what earlier snapshots hold.
// They travel between servers by TLS and never enter the Raft log, so a stolen key does not yield its successor.
type SecretKeys []*age.X25519Identity

// ParseSecretKeys parses age identities (AGE-SECRET-KEY-1…) that are separated by white space. It fails with
// CodeInvalid if one is malformed. Empty text yields no keys.
func ParseSecretKeys(text string) (keys SecretKeys, err error) {
	for field := range strings.FieldsSeq(text) {
		key, err := age.ParseX25519Identity(field)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "invalid secret key: %w", err).At("secretKey")
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// Text returns the input of ParseSecretKeys, with one key on each line.
func (k SecretKeys) Text() (text string) {
	for _, key := range k {
		text += key.String() + "\n"
	}
	return text
}

// IDs returns the public keys.
func (k SecretKeys) IDs() (ids []string) {
	for _, key := range k {
		ids = append(ids, key.Recipient().String())
	}
	return ids
}

// Merge returns k followed by what only more has. The key with the ID first, if there is one, moves to the front.
func (k SecretKeys) Merge(more SecretKeys, first string) SecretKeys {
	all := slices.Clone(k)
	for i, id := range more.IDs() {
		if !slices.Contains(all.IDs(), id) {
			all = append(all, more[i])
		}
	}
	if at := slices.Index(all.IDs(), first); at > 0 {
		return slices.Concat(all[at:at+1], all[:at], all[at+1:])
	}
	return all
}

// SecretKeys returns the keys of this server, or none on an agent.
func (s *Store) SecretKeys() SecretKeys {
	if keys := s.secretKeys.Load(); keys != nil {
		return *keys
	}
	return nil
}

// UseSecretKeys replaces the keys of this server. The caller must have saved them for Config.SecretKey.
func (s *Store) UseSecretKeys(keys SecretKeys) { s.secretKeys.Store(&keys) }

var errNoKey = model.Errorf(model.CodeRefused, "this daemon does not have the secret key").
	WithHint("only servers hold the key; connect to a server")

// keyStanza is the type of an age stanza that names the key, so that Outdated need not decrypt. age ignores it.
const keyStanza = "pgctl-key"

type namedRecipient struct{ *age.X25519Recipient }

func (r namedRecipient) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	stanzas, err := r.X25519Recipient.Wrap(fileKey)
	return append(stanzas, &age.Stanza{Type: keyStanza, Args: []string{r.String()}}), err
}

// Encrypt encrypts plain with the first of SecretKeys, in age format. It fails with CodeRefused if there is no key,
// as on agents.
func (s *Store) Encrypt(plain []byte) ([]byte, error) {
	keys := s.SecretKeys()
	if len(keys) == 0 {
		return nil, errNoKey
	}

	var cipher bytes.Buffer
	w, err := age.Encrypt(&cipher, namedRecipient{keys[0].Recipient()})
	if err != nil {
		return nil, fmt.Errorf("encrypting a secret: %w", err)
	}
	_, err = w.Write(plain)
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, fmt.Errorf("encrypting a secret: %w", err)
	}
	return cipher.Bytes(), nil
}

// Decrypt decrypts the output of Encrypt. It fails with CodeRefused if the key is missing or does not match.
func (s *Store) Decrypt(cipher []byte) ([]byte, error) {
	var identities []age.Identity
	for _, key := range s.SecretKeys() {
		identities = append(identities, key)
	}
	if len(identities) == 0 {
		return nil, errNoKey
	}

	r, err := age.Decrypt(bytes.NewReader(cipher), identities...)
	if err != nil {
		return nil, model.Errorf(model.CodeRefused, "cannot decrypt secret: %w", err).
			WithHint("all servers need the secret key that the secret was encrypted with")
	}
	plain, err := io.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("decrypting a secret: %w", err)
	}
	return plain, nil
}

// secretKeyTable has a single row once the secret key has been rotated.
var secretKeyTable = newTable("secretkey", func(*SetSecretKey) string { return "current" })

// SetSecretKey names the key with which all secrets are to be encrypted. A majority of the servers must have it.
type SetSecretKey struct {
	ID string `json:"id"` // see SecretKeys.IDs
}

func (c SetSecretKey) check() error {
	if _, err := age.ParseX25519Recipient(c.ID); err != nil {
		return model.Invalid("id", "%.80q is not a public age key", c.ID)
	}
	return nil
}

func (c SetSecretKey) apply(t *tx) error {
	t.put(secretKeyTable, &c)
	t.touch(KeyringTopic)
	return nil
}

// SecretKeyID returns the ID of the last SetSecretKey, or "".
func (s *State) SecretKeyID() string {
	row, _ := value[SetSecretKey](s.txn, secretKeyTable, "current")
	return row.ID
}

// embeddedCiphertext matches the output of Encrypt as a JSON string in a setting.
var embeddedCiphertext = regexp.MustCompile(`"YWdlLWVuY3J5cHRpb24ub3JnL3Yx[A-Za-z0-9+/=]*"`)

// mapCiphertexts passes every output of Encrypt in s through change, and calls put with each row that it has changed.
func (s *State) mapCiphertexts(change func([]byte) []byte, put func(*table, any)) {
	mapColumn(s, secretsTable, func(r *model.Secret) *[]byte { return &r.Ciphertext }, change, put)
	mapColumn(s, namedSecretsTable, func(r *NamedSecret) *[]byte { return &r.Ciphertext }, change, put)
	mapColumn(s, caTable, func(r *CA) *[]byte { return &r.Key }, change, put)
	mapColumn(s, sealedKeysTable, func(r *SealedKey) *[]byte { return &r.Sealed }, change, put)

	for setting := range s.Settings() {
		next := setting
		next.Value = embeddedCiphertext.ReplaceAllStringFunc(setting.Value, func(quoted string) string {
			cipher, err := base64.StdEncoding.DecodeString(strings.Trim(quoted, `"`))
			if err != nil || !bytes.Contains(cipher, []byte(keyStanza)) { // a user's own
				return quoted
			}
			return `"` + base64.StdEncoding.EncodeToString(change(cipher)) + `"`
		})
		if next != setting {
			put(settingsTable, &next)
		}
	}
}

func mapColumn[T any](s *State, tb *table, column func(*T) *[]byte, change func([]byte) []byte, put func(*table, any)) {
	for row := range values(rows[T](s.txn, tb, "id_prefix", "")) {
		if next := change(*column(&row)); !bytes.Equal(next, *column(&row)) {
			*column(&row) = next
			put(tb, &row)
		}
	}
}

// Outdated returns the distinct ciphertexts that are not encrypted with the key of SecretKeyID.
func (s *State) Outdated() (all [][]byte) {
	if s.SecretKeyID() == "" {
		return nil
	}

	mark := []byte("\n-> " + keyStanza + " " + s.SecretKeyID() + "\n")
	seen := map[string]bool{}
	s.mapCiphertexts(func(cipher []byte) []byte {
		if !bytes.Contains(cipher, mark) && !seen[string(cipher)] {
			all = append(all, cipher)
			seen[string(cipher)] = true
		}
		return cipher
	}, nil)
	return all
}

// Undecryptable counts the stored ciphertexts that no key of this server opens.
func (s *Store) Undecryptable() (n int) {
	s.State().mapCiphertexts(func(cipher []byte) []byte {
		if _, err := s.Decrypt(cipher); err != nil {
			n++
		}
		return cipher
	}, nil)
	return n
}

// Reencrypt replaces each of Old, wherever it is still stored, with the element of New at its index. No content
// changes, and so no revision does.
type Reencrypt struct {
	Old [][]byte `json:"old"`
	New [][]byte `json:"new"`
}

func (c Reencrypt) check() error {
	if len(c.Old) != len(c.New) || slices.ContainsFunc(c.New, func(b []byte) bool { return len(b) == 0 }) {
		return model.Invalid("new", "must have a ciphertext for each old one")
	}
	return nil
}

func (c Reencrypt) apply(t *tx) error {
	replacements := map[string][]byte{}
	for i, old := range c.Old {
		replacements[string(old)] = c.New[i]
	}

	(&State{txn: t.txn}).mapCiphertexts(func(cipher []byte) []byte {
		if next, ok := replacements[string(cipher)]; ok {
			return next
		}
		return cipher
	}, t.put)
	return nil
}
