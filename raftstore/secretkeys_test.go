package raftstore

import (
	"bytes"
	"encoding/json"
	"testing"

	"filippo.io/age"

	"github.com/pgctl/pgctl/model"
)

// After a rotation, the old key opens nothing in the store, and a password that was changed meanwhile stays changed.
func TestReencrypt(t *testing.T) {
	newKey := func() SecretKeys {
		key, err := age.GenerateX25519Identity()
		must(t, err)
		return SecretKeys{key}
	}
	m := newTestFSM(t)
	s := &Store{}
	old := newKey()
	next := newKey()
	seal := func(plain string) []byte {
		cipher, err := s.Encrypt([]byte(plain))
		must(t, err)
		return cipher
	}
	password := func(user, plain string) PutSecrets {
		return PutSecrets{Secrets: []model.Secret{{Cluster: "shop", User: user, Ciphertext: seal(plain)}}, Replace: true}
	}
	s.UseSecretKeys(old)
	setting, _ := json.Marshal(map[string][]byte{"key": seal("tsig")})
	m.must(putCluster("shop"), password("app", "first"), password("other", "first"),
		PutSetting{Key: "embedding", Value: string(setting)}, RotateKeys{Sealed: seal("gossip")})

	s.UseSecretKeys(old.Merge(next, next.IDs()[0]))
	m.must(SetSecretKey{ID: next.IDs()[0]})
	command := Reencrypt{Old: m.state().Outdated()}
	for _, cipher := range command.Old {
		plain, err := s.Decrypt(cipher)
		must(t, err)
		command.New = append(command.New, seal(string(plain)))
	}
	m.must(password("app", "second"))
	if m.must(command); len(command.Old) != 4 || len(m.state().Outdated()) > 0 {
		t.Fatalf("%d ciphertexts were outdated, and %d are", len(command.Old), len(m.state().Outdated()))
	}
	s.UseSecretKeys(next)
	for user, want := range map[string]string{"app": "second", "other": "first"} {
		row, _ := m.state().Secret("shop", user)
		if plain, err := s.Decrypt(row.Ciphertext); string(plain) != want {
			t.Errorf("password of %s: %q, %v", user, plain, err)
		}
	}
	// Searching the saved form also finds a table that mapCiphertexts has missed.
	s.UseSecretKeys(old)
	found := embeddedCiphertext.FindAll(bytes.ReplaceAll(plainSnapshot(t, m.state()), []byte(`\"`), []byte(`"`)), -1)
	for _, quoted := range found {
		var cipher []byte
		must(t, json.Unmarshal(quoted, &cipher))
		if plain, err := s.Decrypt(cipher); err == nil {
			t.Errorf("the old key still opens %q", plain)
		}
	}
	if len(found) != 4 {
		t.Errorf("found %d ciphertexts", len(found))
	}
}

// plainSnapshot returns all rows as JSON.
func plainSnapshot(t *testing.T, s *State) []byte {
	var all bytes.Buffer
	_, err := readSnapshot(bytes.NewReader(snapshotBytes(t, s)), unmarshalStrict, func(_ *table, row any) error {
		return json.NewEncoder(&all).Encode(row)
	})
	must(t, err)
	return all.Bytes()
}
