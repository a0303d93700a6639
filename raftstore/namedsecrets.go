package raftstore

import (
	"cmp"
	"iter"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

const (
	maxSecretName       = 253 // as in Kubernetes
	maxNamedSecret      = 256 << 10
	maxSecretsOfOneTeam = 2000
)

// NamedSecret is a set of keys and values, like a Kubernetes Secret. It is not replicated to agents.
type NamedSecret struct {
	Team       string    `json:"team,omitempty"` // empty for a secret of the installation
	Name       string    `json:"name"`           // unique within the team
	Keys       []string  `json:"keys"`           // sorted
	Ciphertext []byte    `json:"ciphertext"`     // a JSON object, encrypted with Store.Encrypt
	Updated    time.Time `json:"updated"`
	Revision   uint64    `json:"revision"`
}

var namedSecretsTable = newTable("namedsecrets", func(s *NamedSecret) string { return secretKey(s.Team, s.Name) })

// NamedSecret looks up a secret. It always returns false on agents.
func (s *State) NamedSecret(team, name string) (NamedSecret, bool) {
	return value[NamedSecret](s.txn, namedSecretsTable, secretKey(team, name))
}

// NamedSecrets returns all secrets, ordered by team and name. It yields nothing on agents.
func (s *State) NamedSecrets() iter.Seq[NamedSecret] {
	return values(rows[NamedSecret](s.txn, namedSecretsTable, "id_prefix", ""))
}

// CheckSecretName returns an error with CodeInvalid unless team and name can identify a NamedSecret.
func CheckSecretName(team, name string) error {
	if len(team) > maxSecretName || strings.Contains(team, "\x00") {
		return model.Invalid("team", "invalid team %.80q", team)
	}
	return checkName("name", name, maxSecretName)
}

// PutNamedSecret creates or replaces a secret. The store assigns Updated and Revision.
type PutNamedSecret struct {
	Secret NamedSecret `json:"secret"`
	Expect *uint64     `json:"expect,omitempty"` // revision; 0: must not exist; nil: any
}

func (c PutNamedSecret) check() error {
	if size := len(c.Secret.Ciphertext); size == 0 || size > maxNamedSecret {
		return model.Invalid("data", "an encrypted secret must have 1 to %d bytes, not %d", maxNamedSecret, size)
	}
	return CheckSecretName(c.Secret.Team, c.Secret.Name)
}

func (c PutNamedSecret) apply(t *tx) error {
	next := c.Secret
	revision := cmp.Or(find[NamedSecret](t, namedSecretsTable, secretKey(next.Team, next.Name)), &NamedSecret{}).Revision
	if err := expectRevision("secret "+next.Name, c.Expect, revision); err != nil {
		return err
	}
	if revision == 0 {
		if n := count(t.txn, namedSecretsTable, next.Team+"\x00"); n >= maxSecretsOfOneTeam {
			return model.Errorf(model.CodeRefused, "limit of %d secrets per team reached", n).WithHint("delete unused secrets")
		}
	}
	next.Updated, next.Revision = t.at, t.index
	t.put(namedSecretsTable, &next)
	t.touch(SecretsTopic)
	return nil
}

// DeleteNamedSecret deletes a secret.
type DeleteNamedSecret struct {
	Team string `json:"team,omitempty"`
	Name string `json:"name"`
}

func (c DeleteNamedSecret) check() error { return CheckSecretName(c.Team, c.Name) }

func (c DeleteNamedSecret) apply(t *tx) error {
	old := find[NamedSecret](t, namedSecretsTable, secretKey(c.Team, c.Name))
	if old == nil {
		return model.Errorf(model.CodeNotFound, "secret %s does not exist", c.Name)
	}
	t.drop(namedSecretsTable, old)
	t.touch(SecretsTopic)
	return nil
}
