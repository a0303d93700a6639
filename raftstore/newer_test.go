package raftstore

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pgctl/pgctl/node/model"
)

// A server must halt at an entry from a newer version and keep it in its log. A leader must not propose a
// unit that it does not support.
func TestWhatIsNewerStopsAServer(t *testing.T) {
	m := newMachine(t)
	m.must(named("shop"))
	var stopped error
	m.stop = func(err error) { stopped = err }
	unit, err := encodeUnit(testTime, []Command{named("bank")})
	must(t, err)
	next := bytes.Replace(unit, []byte("cluster.put"), []byte("cluster.new"), 1)
	must(t, foreign(unit))
	wantError(t, foreign(next), model.CodeUnavailable, "")
	for _, u := range [][]byte{next, unit} { // later entries are not applied either
		m.index++
		results := m.Apply(&raft.Log{Index: m.index, Data: encodeEntry([]*pending{{unit: u}})}).([]error)
		wantError(t, results[0], model.CodeUnavailable, "")
	}
	if _, ok := m.state().Cluster("bank"); ok || stopped == nil {
		t.Errorf("the server did not halt: %v", stopped)
	}
	if _, err := m.Snapshot(); err == nil {
		t.Error("a halted FSM took a snapshot")
	}
}

// Servers treat an unknown field in a command or snapshot like an unknown command, since dropping it would
// make their states diverge. Agents ignore unknown fields.
func TestNewerFieldsStopAServer(t *testing.T) {
	unit, err := encodeUnit(testTime, []Command{PutHost{Host: model.Host{Name: "a", Pools: []string{"nvme"}}}})
	must(t, err)
	must(t, foreign(unit))
	next := bytes.Replace(unit, []byte(`"pools"`), []byte(`"walls"`), 1)
	wantError(t, foreign(next), model.CodeUnavailable, "")
	m := newMachine(t)
	m.must(PutHost{Host: model.Host{Name: "a", Pools: []string{"nvme"}}})
	rows := bytes.Replace(bytesOf(t, m.state()), []byte(`"pools"`), []byte(`"walls"`), 1)
	_, _, _, err = loadSnapshot(bytes.NewReader(rows), decodeStrictly)
	wantError(t, err, model.CodeUnavailable, "")
	_, _, _, err = loadSnapshot(bytes.NewReader(rows), json.Unmarshal)
	if err == nil || model.CodeOf(err) == model.CodeUnavailable {
		t.Errorf("lenient decoding should fail only at the checksum: %v", err)
	}
}

// A command above any host's feature level is refused before it can halt a server.
func TestWhatSomeDoNotKnowIsRefused(t *testing.T) {
	m := newMachine(t)
	m.must(PutHost{Host: model.Host{Name: "a", Level: Level}}, PutHost{Host: model.Host{Name: "b", Version: "0.9"}})
	pooled := named("shop")
	pooled.Cluster.Spec.Pool = "nvme"
	wantError(t, m.state().tooNew([]Command{pooled}), model.CodeUnavailable, "")
	must(t, m.state().tooNew([]Command{named("shop")}))
	m.must(PutHost{Host: model.Host{Name: "b", Level: Level}})
	must(t, m.state().tooNew([]Command{pooled}))
	if m.state().Level() != Level {
		t.Errorf("Level() = %d", m.state().Level())
	}
}

// A server must also halt at the restore of a snapshot that only a newer version can read.
func TestNewerSnapshotStopsAServer(t *testing.T) {
	m := newMachine(t)
	m.must(named("shop"))
	var stopped error
	m.stop = func(err error) { stopped = err }
	kinds["cluster.strange"] = func() Command { return new(strange) }
	defer delete(kinds, "cluster.strange")
	unit, err := encodeUnit(testTime, []Command{named("bank"), strange{}})
	must(t, err)
	m.index++
	results := m.Apply(&raft.Log{Index: m.index, Data: encodeEntry([]*pending{{unit: unit}})}).([]error)
	wantError(t, results[0], model.CodeUnavailable, "")
	if _, ok := m.state().Cluster("bank"); ok || stopped == nil {
		t.Errorf("the server did not halt: %v", stopped)
	}
}

// unsupportedCommand fails as if it had read data from a newer version.
type strange struct{}

func (strange) kind() string    { return "cluster.strange" }
func (strange) check() error    { return nil }
func (strange) apply(*tx) error { return newer("field %s", "walls") }
