package raftstore

import (
	"crypto/sha256"
	"crypto/subtle"
	"iter"

	"github.com/pgctl/pgctl/node/model"
)

// maxTokens bounds what every daemon keeps in memory.
const maxTokens = 10_000

var tokensTable = newTable("tokens", func(t *model.Token) string { return t.Name },
	index[model.Token]{"hash", func(t *model.Token) string { return string(t.Hash) }})

// CreateToken lets somebody ask the REST API. A name is given once: it stands in the audit log.
type CreateToken struct {
	Token model.Token `json:"token"`
}

func (CreateToken) kind() string { return "token.create" }

func (c CreateToken) check() error {
	if err := checkName("name", c.Token.Name, maxHostName); err != nil {
		return err
	}
	if c.Token.Team != "" {
		if err := checkName("team", c.Token.Team, maxHostName); err != nil {
			return err
		}
	}
	switch {
	case !c.Token.Role.Includes(model.Viewer):
		return model.Errorf(model.CodeInvalid, "%.40q is not a role", c.Token.Role).At("role").WithHint("viewer, operator or admin")
	case len(c.Token.Hash) != sha256.Size:
		return model.Errorf(model.CodeInvalid, "a token's hash has %d bytes, not %d", sha256.Size, len(c.Token.Hash)).At("hash")
	case c.Token.Expires.IsZero():
		return model.Errorf(model.CodeInvalid, "a token ends some day").At("expires")
	}
	return nil
}

func (c CreateToken) apply(t *tx) error {
	if find[model.Token](t, tokensTable, c.Token.Name) != nil {
		return model.Errorf(model.CodeConflict, "there is a token %s already", c.Token.Name).At("name").
			WithHint("revoke it first, or choose another name")
	}
	count := 0
	for range rows[model.Token](t.txn, tokensTable, "id_prefix", "") {
		count++
	}
	if count >= maxTokens {
		return model.Errorf(model.CodeRefused, "there are %d tokens", count).WithHint("revoke those that nobody needs")
	}
	next := c.Token
	next.Created = t.at
	t.put(tokensTable, &next)
	return nil
}

// RevokeToken ends one. It is refused everywhere as soon as a daemon has heard of it.
type RevokeToken struct {
	Name string `json:"name"`
}

func (RevokeToken) kind() string { return "token.revoke" }

func (c RevokeToken) check() error { return checkName("name", c.Name, maxHostName) }

func (c RevokeToken) apply(t *tx) error {
	old := find[model.Token](t, tokensTable, c.Name)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "there is no token %s", c.Name).WithHint("pgctl token list shows all")
	}
	t.drop(tokensTable, old)
	return nil
}

// Tokens are all of them, by name.
func (s *State) Tokens() iter.Seq[model.Token] {
	return values(rows[model.Token](s.txn, tokensTable, "id_prefix", ""))
}

// TokenOf finds a token by the hash of its text. How long the index takes tells something about hashes only, from which
// nobody finds a text.
func (s *State) TokenOf(hash []byte) (model.Token, bool) {
	row, err := s.txn.First(tokensTable.name, "hash", string(hash))
	if err != nil || row == nil {
		return model.Token{}, false
	}
	found := *row.(*model.Token)
	return found, subtle.ConstantTimeCompare(found.Hash, hash) == 1
}
