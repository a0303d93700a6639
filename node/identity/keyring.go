package identity

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/gossip"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/raftstore"
)

const methodKeyring = "keyring"

var errStaleState = model.Errorf(model.CodeUnavailable, "the replicated state has not caught up yet")

// KeySet holds the keys that encrypt gossip and heartbeats at one step of a key rotation.
type KeySet struct {
	Step uint64   `json:"step"`
	Keys [][]byte `json:"keys"` // the first encrypts, all are accepted

	// Retired are the keys that this host had before, latest first. They are accepted for neither, and never sent.
	Retired [][]byte `json:"retired,omitempty"`
}

// maxRetiredKeys is the number of rotations that a virtual IP guard may miss.
const maxRetiredKeys = 8

// retiredBy returns the keys that are retired once next is installed.
func (s KeySet) retiredBy(next [][]byte) [][]byte {
	retired := slices.DeleteFunc(slices.Concat(s.Keys, s.Retired), func(old []byte) bool {
		return slices.ContainsFunc(next, func(key []byte) bool { return bytes.Equal(key, old) })
	})
	return retired[:min(len(retired), maxRetiredKeys)]
}

func keyringFile(cfg config.Daemon) string { return filepath.Join(cfg.DataDir, "keyring.json") }

// LoadKeys returns the keys that this host installed last. If there is no usable record of them, it returns the
// initial key from the configuration, and [Keyring.Sync] fetches the current ones later. It fails if
// cluster.gossip_key_file cannot be read, and with CodeInvalid if that holds no key, even if later keys are installed.
func LoadKeys(cfg config.Daemon) (KeySet, error) {
	initial, err := readInitialKey(cfg.Cluster.GossipKeyFile)
	if err != nil {
		return KeySet{}, err
	}

	var set KeySet
	data, err := os.ReadFile(keyringFile(cfg))
	if err == nil && json.Unmarshal(data, &set) == nil && len(set.Keys) > 0 && len(set.Keys[0]) == gossip.KeySize {
		return set, nil
	}
	return KeySet{Keys: [][]byte{initial}}, nil
}

func readInitialKey(path string) ([]byte, error) {
	const field = "cluster.gossip_key_file"
	encoded, err := config.ReadKeyFile(path, field)
	if err != nil {
		return nil, err
	}

	key, err := base64.StdEncoding.DecodeString(string(encoded))
	if err != nil || len(key) != gossip.KeySize {
		return nil, model.Invalid(field, "%s must contain %d bytes in base64", path, gossip.KeySize).
			WithHint("generate a key with openssl rand -base64 %d", gossip.KeySize)
	}
	return key, nil
}

// Keyring keeps the host's gossip and heartbeat keys in step with the store. Keys are fetched over mutual TLS, so a
// host that missed an entire rotation can still rejoin.
type Keyring struct {
	Config     config.Daemon
	Store      *raftstore.Store
	Servers    *membership.Client
	Gossip     *gossip.Gossip
	Heartbeats *peer.Heartbeats
	CaughtUp   func() bool // reports whether the local state has caught up since startup
	Log        *slog.Logger

	installed atomic.Pointer[KeySet]
}

// Resume sets the keys that are installed at first, which are those from LoadKeys. It must precede Sync and Installed.
func (k *Keyring) Resume(set KeySet) { k.installed.Store(&set) }

// Installed returns the keys of the KeySet that is in effect. The caller must not modify them.
func (k *Keyring) Installed() (current, retired [][]byte) {
	set := k.installed.Load()
	return set.Keys, set.Retired
}

// Methods returns the peer RPC with which agents fetch the keys from a server.
func (k *Keyring) Methods() map[string]peer.Method {
	return map[string]peer.Method{
		methodKeyring: peer.Handle(peer.AnyHost, func(ctx context.Context, _ string, _ struct{}) (KeySet, error) {
			return k.fetch(ctx)
		}),
	}
}

// Sync installs the keys of the store's current rotation step. It returns the step in effect on this host, even if it
// fails. It must not be called concurrently.
func (k *Keyring) Sync(ctx context.Context) (uint64, error) {
	step := k.installed.Load().Step
	if !k.CaughtUp() {
		return step, errStaleState
	}
	want := k.Store.State().Keyring().Step
	if want == step {
		return step, nil
	}

	set, err := k.fetch(ctx)
	if err != nil {
		return step, err
	}
	if set.Step < want { // the responding server lags behind
		return step, errStaleState
	}

	if err := k.install(set); err != nil {
		return step, err
	}
	k.Log.Info("installed gossip and heartbeat keys", "step", set.Step, "keys", len(set.Keys))
	return set.Step, nil
}

// install saves the keys and then starts using them.
func (k *Keyring) install(set KeySet) (err error) {
	for i, key := range set.Keys {
		if len(key) == 0 {
			set.Keys[i], err = readInitialKey(k.Config.Cluster.GossipKeyFile)
			if err != nil {
				return err
			}
		}
	}

	set.Retired = k.installed.Load().retiredBy(set.Keys)
	data, err := json.Marshal(set)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(keyringFile(k.Config), data); err != nil {
		return err
	}

	if err := k.Gossip.SetKeys(set.Keys); err != nil {
		return err
	}
	if err := k.Heartbeats.SetKeys(set.Keys); err != nil {
		return err
	}
	k.installed.Store(&set)
	return nil
}

// fetch returns the current keys. An empty key stands for the initial one, which is not in the store.
func (k *Keyring) fetch(ctx context.Context) (set KeySet, err error) {
	if !k.Config.Cluster.Server {
		err = k.Servers.CallAny(ctx, methodKeyring, nil, &set)
		return set, err
	}

	state := k.Store.State()
	ring := state.Keyring()
	set.Step = ring.Step
	for _, number := range ring.Accept {
		var key []byte
		if sealed, ok := state.SealedKey(number); ok {
			key, err = k.Store.Decrypt(sealed.Sealed)
			if err != nil {
				return set, err
			}
		}
		if number == ring.Use {
			set.Keys = slices.Insert(set.Keys, 0, key)
		} else {
			set.Keys = append(set.Keys, key)
		}
	}
	return set, nil
}
