package raftstore

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

func print64(c string) string { return strings.Repeat(c, 64) }

// TestCertificatesEnd: by removal of their host, by the second renewal after them, or because somebody revokes them.
func TestCertificatesEnd(t *testing.T) {
	m := newMachine(t)
	revoked := func(c string) bool { found, _ := m.state().Certificate(print64(c)); return found.Revoked }
	show := func(host, c string, renewed bool) KnowCertificate {
		return KnowCertificate{Host: host, Fingerprint: print64(c), Renewed: renewed}
	}
	m.must(PutHost{Host: model.Host{Name: "db-1"}}, PutHost{Host: model.Host{Name: "db-2"}})
	m.must(show("db-1", "a", false), show("db-2", "d", false))
	m.must(show("db-1", "a", true)) // it gets b
	m.must(show("db-1", "b", false))
	if revoked("a") || revoked("b") {
		t.Fatal("a certificate is barred before its successor has proved to work")
	}
	m.must(show("db-1", "a", true)) // a connection from before
	if revoked("b") {
		t.Fatal("an old certificate bars a newer one")
	}
	m.must(show("db-1", "b", true)) // it gets c
	if !revoked("a") || revoked("b") || revoked("d") {
		t.Fatal("the second renewal does not end the certificate before it, or ends others")
	}
	m.fails(model.CodeUnauthorized, "", show("db-1", "a", true))
	m.must(show("db-1", "c", false))
	m.must(RemoveHost{Name: "db-1"})
	if !revoked("b") || !revoked("c") || revoked("d") {
		t.Error("the certificates of a removed host open something, or those of another one nothing")
	}
	m.must(PutHost{Host: model.Host{Name: "db-1"}}, show("db-1", "e", false))
	if revoked("e") {
		t.Error("a new machine of an old name is kept out")
	}
	m.must(BarCertificate{Fingerprint: print64("f")})
	if !revoked("f") {
		t.Error("a person's certificate is not revoked")
	}
	m.fails(model.CodeInvalid, "fingerprint", BarCertificate{Fingerprint: "me.pem"})
}

// TestKeysTurn: a rotation takes its steps in order, also when another one begins in its middle.
func TestKeysTurn(t *testing.T) {
	m := newMachine(t)
	want := func(use uint64, accept ...uint64) {
		t.Helper()
		ring := m.state().Keyring()
		if ring.Use != use || len(ring.Accept) != len(accept) || ring.Accept[len(accept)-1] != accept[len(accept)-1] {
			t.Fatalf("%+v, want %d of %v", ring, use, accept)
		}
	}
	want(0, 0)
	m.fails(model.CodeConflict, "", TurnKeys{})
	m.must(RotateKeys{Sealed: []byte("x")})
	want(0, 0, 1)
	m.fails(model.CodeConflict, "", TurnKeys{Step: 0})
	m.must(TurnKeys{Step: 1})
	want(1, 0, 1)
	m.must(RotateKeys{Sealed: []byte("y")})
	want(1, 0, 1, 3)
	m.must(TurnKeys{Step: 3})
	want(3, 0, 1, 3)
	m.must(TurnKeys{Step: 4})
	want(3, 3)
	if m.state().Keyring().Turning() {
		t.Error("it does not end")
	}
	if _, ok := m.state().SealedKey(1); ok {
		t.Error("a key that nobody accepts is kept")
	}
	if k, _ := m.state().SealedKey(3); string(k.Sealed) != "y" {
		t.Errorf("the key in use is %q", k.Sealed)
	}
}

// TestBarredConnectionsEnd: an agent whose certificate is revoked hears nothing more, although it was connected, and does
// not get in again.
func TestBarredConnectionsEnd(t *testing.T) {
	var opened atomic.Pointer[Store]
	g := newGroup(t, 1, func(c *Config) {
		c.Judge = func(_ string, state tls.ConnectionState) error {
			sum := sha256.Sum256(state.PeerCertificates[0].Raw)
			if s := opened.Load(); s != nil {
				if known, _ := s.State().Certificate(hex.EncodeToString(sum[:])); known.Revoked {
					return errors.New("revoked")
				}
			}
			return nil
		}
	})
	s := g.stores[g.leader()]
	opened.Store(s)
	all := g.addresses()
	config := g.ca.config(t, "agent", time.Now().Add(time.Hour))
	agent, err := Follow(FollowConfig{Name: "agent", Addresses: func() []string { return all }, TLS: config})
	must(t, err)
	t.Cleanup(func() { must(t, agent.Close()) })
	first := apply(t, s, PutSetting{Key: "first"})
	_, err = agent.Wait(t.Context(), first-1, Everything)
	must(t, err)
	sum := sha256.Sum256(config.Certificates[0].Certificate[0])
	apply(t, s, BarCertificate{Fingerprint: hex.EncodeToString(sum[:])})
	eventually(t, "end of what the agent hears", func() bool { return agent.Age() > 2*time.Second })
	last := apply(t, s, PutSetting{Key: "last"})
	if agent.State().Index() >= last {
		t.Error("the agent is still told of changes")
	}
}
