package daemon

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/gossip"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/raftstore"
)

// The keys of gossip and heartbeats are rotated when a host is removed, since it had them. Hosts fetch them from a server,
// with their certificates: a host that was away meanwhile gets in again the same way.

const (
	turnEvery = time.Second      // that the leader looks whether all hosts have taken a step
	lostAfter = 10 * time.Second // of silence a host is not waited for
)

// errBehind says that a state, ours or that of the server that was asked, is from before the newest step.
var errBehind = model.Errorf(model.CodeUnavailable, "the state is not the newest")

// heldKeys are those that this host has taken, the one to send with first.
type heldKeys struct {
	Step uint64   `json:"step"`
	Keys [][]byte `json:"keys"`
}

func (d *daemon) keyringFile() string { return filepath.Join(d.config.DataDir, "keyring.json") }

// loadKeys reads the keys that were taken last; without any, the one of the configuration counts.
func (d *daemon) loadKeys() error {
	first, err := readGossipKey(d.config.Cluster.GossipKeyFile)
	if err != nil {
		return err
	}
	d.held = heldKeys{Keys: [][]byte{first}}
	text, err := os.ReadFile(d.keyringFile())
	var held heldKeys
	if err != nil || json.Unmarshal(text, &held) != nil || len(held.Keys) == 0 || len(held.Keys[0]) != gossip.KeySize {
		return nil // the servers say it again
	}
	d.held = held
	return nil
}

// takeKeys takes the step that the state is at.
func (d *daemon) takeKeys(ctx context.Context) error {
	if !d.current.Load() {
		return errBehind
	}
	now := d.store.State().Keyring()
	if now.Step == d.held.Step {
		return nil
	}
	next, err := d.keysNow(ctx)
	if err == nil && next.Step < now.Step {
		err = errBehind
	}
	if err != nil {
		return err
	}
	for i, key := range next.Keys {
		if len(key) == 0 { // the one in the file, which servers need not have
			if next.Keys[i], err = readGossipKey(d.config.Cluster.GossipKeyFile); err != nil {
				return err
			}
		}
	}
	text, err := json.Marshal(next)
	if err == nil {
		_, err = durable.WriteFunc(d.keyringFile(), func(w io.Writer) (int64, error) { n, err := w.Write(text); return int64(n), err })
	}
	if err == nil {
		err = d.gossip.SetKeys(next.Keys)
	}
	if err == nil {
		err = d.beats.SetKeys(next.Keys)
	}
	if err == nil {
		d.held = next
		d.log.Info("the keys of gossip and heartbeats are taken", "step", next.Step, "accepted", len(next.Keys))
	}
	return err
}

// keysNow are the keys in force, from the state or from a server.
func (d *daemon) keysNow(ctx context.Context) (held heldKeys, err error) {
	if !d.config.Cluster.Server {
		return held, d.askServer(ctx, "keyring", nil, &held)
	}
	state := d.store.State()
	ring := state.Keyring()
	held.Step = ring.Step
	for _, number := range ring.Accept {
		var key []byte
		if sealed, ok := state.SealedKey(number); ok {
			if key, err = d.store.Decrypt(sealed.Sealed); err != nil {
				return held, err
			}
		}
		if number == ring.Use {
			held.Keys = slices.Insert(held.Keys, 0, key)
		} else {
			held.Keys = append(held.Keys, key)
		}
	}
	return held, nil
}

func (d *daemon) serveKeyring(ctx context.Context, _ string, _ json.RawMessage) (any, error) {
	return d.keysNow(ctx)
}

// turnKeys takes the next step of a rotation when all hosts that live have taken the last one, where the Raft group is led.
func (d *daemon) turnKeys(ctx context.Context) {
	for {
		ring := d.store.State().Keyring()
		if !ring.Turning() {
			if _, err := d.store.Wait(ctx, d.store.State().Index(), raftstore.KeyringTopic); err != nil {
				return
			}
			continue
		}
		if d.store.IsLeader() && d.allHold(ring.Step) {
			if _, err := d.store.Apply(ctx, raftstore.TurnKeys{Step: ring.Step}); err != nil && ctx.Err() == nil {
				d.log.Info("the rotation of keys waits", "error", err)
			}
		}
		if clock.Sleep(ctx, turnEvery) != nil {
			return
		}
	}
}

func (d *daemon) allHold(step uint64) bool {
	heard := d.node.Observer.Hosts()
	for host := range d.store.State().Hosts() {
		age, ok := heard[host.Name]
		if incarnations := ok && age < lostAfter || host.Name == d.config.Name; incarnations && host.Keyring != step {
			return false
		}
	}
	return true
}

// newKeys begin a rotation.
func (a apiDaemon) newKeys(ctx context.Context) (raftstore.Command, error) {
	key := make([]byte, gossip.KeySize)
	_, _ = rand.Read(key) // never fails: documented
	sealed, err := a.seal(ctx, "", "", string(key))
	return raftstore.RotateKeys{Sealed: sealed.Ciphertext}, err
}

// RemoveHost forgets a host that carries nothing. Its certificates are barred, and the keys that it had are replaced.
func (a apiDaemon) RemoveHost(ctx context.Context, name string) (uint64, error) {
	keys, err := a.newKeys(ctx)
	if err != nil {
		return 0, err
	}
	return a.commit(ctx, raftstore.RemoveHost{Name: name}, keys)
}

// ReplaceHost does the same with what the machine had that a host was before: its certificates are those before this one.
func (a apiDaemon) ReplaceHost(ctx context.Context, name, fingerprint string) (uint64, error) {
	keys, err := a.newKeys(ctx)
	if err != nil {
		return 0, err
	}
	return a.commit(ctx, raftstore.KnowCertificate{Host: name, Fingerprint: fingerprint, Renewed: true}, keys)
}
