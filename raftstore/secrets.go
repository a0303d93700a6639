package raftstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/pgctl/pgctl/model"
)

const (
	maxUserName = 63
	maxSecret   = 64 << 10 // bytes of ciphertext
)

var secretsTable = newTable("secrets", func(s *model.Secret) string { return secretKey(s.Cluster, s.User) })

func secretKey(cluster, user string) string { return cluster + "\x00" + user }

// PutSecrets stores encrypted role passwords.
type PutSecrets struct {
	Secrets []model.Secret `json:"secrets"`
	Replace bool           `json:"replace,omitempty"` // overwrite existing secrets
	// IfUnchanged also overwrites, but fails with CodeConflict unless each secret is still at its Revision.
	IfUnchanged bool `json:"ifUnchanged,omitempty"`
}

func (c PutSecrets) check() error {
	for _, s := range c.Secrets {
		if err := checkName("cluster", s.Cluster, maxClusterName); err != nil {
			return err
		}
		if s.User == "" || len(s.User) > maxUserName {
			return model.Errorf(model.CodeInvalid, "role name must have 1 to %d bytes, not %d",
				maxUserName, len(s.User)).
				At("user")
		}
		if len(s.Ciphertext) == 0 || len(s.Ciphertext) > maxSecret {
			return model.Errorf(model.CodeInvalid, "secret must have 1 to %d bytes, not %d",
				maxSecret, len(s.Ciphertext)).
				At("ciphertext")
		}
	}
	return nil
}

func (c PutSecrets) apply(t *tx) error {
	for _, s := range c.Secrets {
		cluster, err := findCluster(t, s.Cluster)
		if err != nil {
			return err
		}
		old := cmp.Or(find[model.Secret](t, secretsTable, secretKey(s.Cluster, s.User)), &model.Secret{})
		if c.IfUnchanged {
			if err := expectRevision("the password of role "+s.User, &s.Revision, old.Revision); err != nil {
				return err
			}
		} else if !c.Replace && old.Ciphertext != nil {
			continue
		}
		// The replication role's previous password is kept under a name that is no role's.
		_, isLogin := model.ParseLogin(s.User)
		if (c.Replace || c.IfUnchanged) && !bytes.Equal(s.Ciphertext, old.Ciphertext) &&
			(isLogin || !strings.Contains(s.User, "/")) {
			t.recordRotation(s)
		}
		s.Revision = t.index
		t.put(secretsTable, &s)
		t.touchCluster(s.Cluster)
		t.sharePassword(cluster, *old, s)
	}
	return nil
}

// DeleteSecrets forgets the password of a role that has been dropped, and those of its logins. It ignores roles that
// have none. Role is the name in PostgreSQL, and may be that of a model.Login.
type DeleteSecrets struct {
	Cluster string `json:"cluster"`
	Role    string `json:"role"`
}

func (c DeleteSecrets) check() error { return checkName("cluster", c.Cluster, maxClusterName) }

// allowedFor admits the cluster's hosts, which drop its roles.
func (c DeleteSecrets) allowedFor(state *State, host string) bool {
	return SetBackups{Cluster: c.Cluster}.allowedFor(state, host)
}

func (c DeleteSecrets) apply(t *tx) error {
	cluster, err := findCluster(t, c.Cluster)
	if err != nil {
		return err
	}
	pooler := cluster.Spec.Pooler
	if _, declared := cluster.Spec.Roles()[c.Role]; declared || pooler.Enabled() && c.Role == pooler.User ||
		c.Role == "postgres" || strings.HasPrefix(c.Role, "pgctl_") {
		return model.Errorf(model.CodeConflict, "cluster %s needs the password of role %s", c.Cluster, c.Role)
	}
	for _, s := range slices.Collect(rows[model.Secret](t.txn, secretsTable, "id_prefix", c.Cluster+"\x00")) {
		login, isLogin := model.ParseLogin(s.User)
		if s.User == c.Role || isLogin && (login.Role == c.Role || login.Name() == c.Role) {
			t.drop(secretsTable, s)
			t.touchCluster(c.Cluster)
		}
	}
	return nil
}

var errNoKey = model.Errorf(model.CodeRefused, "this daemon does not have the secret key").
	WithHint("only servers hold the key; connect to a server")

// Encrypt encrypts plain with Config.SecretKey, in age format. It fails with CodeRefused if there is no key,
// as on agents.
func (s *Store) Encrypt(plain []byte) ([]byte, error) {
	if s.secretKey == nil {
		return nil, errNoKey
	}
	var cipher bytes.Buffer
	w, err := age.Encrypt(&cipher, s.secretKey.Recipient())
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
	if s.secretKey == nil {
		return nil, errNoKey
	}
	r, err := age.Decrypt(bytes.NewReader(cipher), s.secretKey)
	if err != nil {
		return nil, model.Errorf(model.CodeRefused, "cannot decrypt secret: %v", err).
			WithHint("all servers need the secret key that the secret was encrypted with")
	}
	plain, err := io.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("decrypting a secret: %w", err)
	}
	return plain, nil
}
