package raftstore

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pgctl/pgctl/node/model"
)

// A server of an older version must not go on without what a newer one has proposed: it ends, and its log keeps the entry
// for the next version. A leader takes nothing into the log that it does not know itself.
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
	for _, u := range [][]byte{next, unit} { // what follows is not applied, either
		m.index++
		results := m.Apply(&raft.Log{Index: m.index, Data: encodeEntry([]*pending{{unit: u}})}).([]error)
		wantError(t, results[0], model.CodeUnavailable, "")
	}
	if _, ok := m.state().Cluster("bank"); ok || stopped == nil {
		t.Errorf("it goes on: %v", stopped)
	}
	if _, err := m.Snapshot(); err == nil {
		t.Error("a snapshot would take the place of the entry")
	}
}

// A field that only a newer version knows counts like a command that is not known: to leave it out would make the states
// differ for ever. That holds for snapshots, too, but not for agents, which only miss what they cannot do.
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
		t.Errorf("an agent reads until the checksum, which was not changed with the text: %v", err)
	}
}

// What a host does not know yet is refused before it is sent: no server is stopped by it.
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
		t.Errorf("all know %d", m.state().Level())
	}
}

// Nor does a server go on without a snapshot that is restored by an operator, and that only a newer version can read: the others
// have replaced everything.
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
		t.Errorf("it goes on: %v", stopped)
	}
}

// strange is a command that meets what a newer version wrote.
type strange struct{}

func (strange) kind() string    { return "cluster.strange" }
func (strange) check() error    { return nil }
func (strange) apply(*tx) error { return newer("field %s", "walls") }
