package raftstore

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/node/model"
)

// Keyring says which keys hosts use for gossip and heartbeats, by number; 0 is the one in their files. A rotation has three
// steps, each taken when all hosts that live have taken the one before: accept the new key, send with it, accept no other.
type Keyring struct {
	Step   uint64   `json:"step"` // grows with every change; hosts say which one they have taken
	Accept []uint64 `json:"accept"`
	Use    uint64   `json:"use"`
}

// next is the step that follows, or false when the newest key is the only one.
func (k Keyring) next() (Keyring, bool) {
	newest := k.Accept[len(k.Accept)-1]
	switch {
	case k.Use != newest:
		return Keyring{k.Step + 1, k.Accept, newest}, true
	case len(k.Accept) > 1:
		return Keyring{k.Step + 1, []uint64{newest}, newest}, true
	}
	return k, false
}

// Turning says whether a rotation is under way.
func (k Keyring) Turning() bool { _, more := k.next(); return more }

// SealedKey is a key of the keyring, encrypted as secrets are. Agents do not get it with the state: they ask a server.
type SealedKey struct {
	Number uint64 `json:"number"`
	Sealed []byte `json:"sealed"`
}

var (
	keyringTable    = newTable("keyring", func(*Keyring) string { return "gossip" })
	sealedKeysTable = newTable("sealedkeys", func(k *SealedKey) string { return fmt.Sprintf("%020d", k.Number) })
)

// Keyring is the one in force.
func (s *State) Keyring() Keyring { return keyringOf(get[Keyring](s.txn, keyringTable, "gossip")) }

func keyringOf(row *Keyring) Keyring {
	if row == nil {
		return Keyring{Accept: []uint64{0}}
	}
	return *row
}

// SealedKey finds a key by its number; none on agents.
func (s *State) SealedKey(number uint64) (SealedKey, bool) {
	return value[SealedKey](s.txn, sealedKeysTable, fmt.Sprintf("%020d", number))
}

// RotateKeys begins a rotation to a new key. One that is under way goes on to this key.
type RotateKeys struct {
	Sealed []byte `json:"sealed"`
}

func (RotateKeys) kind() string { return "keyring.rotate" }

func (c RotateKeys) check() error {
	if len(c.Sealed) == 0 || len(c.Sealed) > maxSecret {
		return model.Errorf(model.CodeInvalid, "a key has 1 to %d bytes, not %d", maxSecret, len(c.Sealed)).At("sealed")
	}
	return nil
}

func (c RotateKeys) apply(t *tx) error {
	now := keyringOf(find[Keyring](t, keyringTable, "gossip"))
	number := now.Step + 1 // no other key has it: steps only grow
	t.put(sealedKeysTable, &SealedKey{number, c.Sealed})
	t.setKeyring(Keyring{now.Step + 1, append(slices.Clone(now.Accept), number), now.Use})
	return nil
}

// TurnKeys takes the step after the one that all hosts have taken.
type TurnKeys struct {
	Step uint64 `json:"step"`
}

func (TurnKeys) kind() string { return "keyring.turn" }

func (TurnKeys) check() error { return nil }

func (c TurnKeys) apply(t *tx) error {
	now := keyringOf(find[Keyring](t, keyringTable, "gossip"))
	next, more := now.next()
	if now.Step != c.Step || !more {
		return model.Errorf(model.CodeConflict, "the keyring is at step %d, not %d", now.Step, c.Step)
	}
	for _, number := range now.Accept {
		if old := find[SealedKey](t, sealedKeysTable, fmt.Sprintf("%020d", number)); old != nil && !slices.Contains(next.Accept, number) {
			t.drop(sealedKeysTable, old)
		}
	}
	t.setKeyring(next)
	return nil
}

func (t *tx) setKeyring(next Keyring) {
	t.put(keyringTable, &next)
	t.touch(KeyringTopic)
}
