package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func startOperation(cluster string, kind model.OperationKind) Command {
	return StartOperation{model.Operation{Cluster: cluster, Kind: kind}}
}

func (m *testFSM) operation(id model.OperationID) model.Operation {
	op, _ := m.state().Operation(id)
	return op
}

// wantedAdmission states the rules in words, independently of the table in package model.
func wantedAdmission(requested, active model.OperationKind) model.Admission {
	is := func(kind model.OperationKind, list string) bool {
		return slices.Contains(strings.Fields(list), string(kind))
	}
	both := func(requestedIn, activeIn string) bool { return is(requested, requestedIn) && is(active, activeIn) }
	const repository = "backup drill dump delete-backup"
	switch {
	case both("delete", "delete refresh"): // a refresh then ends by itself, and deletes its temporary cluster
		return model.AdmitAlongside
	case requested == model.OpDelete, both("release", repository+" scrub"):
		return model.AdmitReplacing
	case requested == model.OpRelease, both("adoption", "adoption release"):
		return model.AdmitNever
	case active == model.OpDelete, both("delete-backup clone move", "restore clone"), both("restore", "cutover"),
		both("clone move cutover", "upgrade move cutover"), both("cutover restart switchover scrub", "restore"),
		both("restore-object", "restore clone cutover"), both("delete-backup", "restore-object"),
		both("copy", "restore clone"), both("refresh", "refresh restore clone upgrade cutover copy"):
		return model.AdmitNever
	case both("restore", repository+" restore clone move restart reinit switchover scrub restore-object"),
		both("restore upgrade", "upgrade"):
		return model.AdmitReplacing
	case both(repository, repository+" restore clone"), both("upgrade", "restore clone move cutover reinit"),
		both("upgrade restore-object", "restore-object"), both("restore-object", "delete-backup"):
		return model.AdmitQueued
	}
	return model.AdmitAlongside
}

func TestEveryPairOfOperations(t *testing.T) {
	for _, active := range model.OperationKinds() {
		for _, requested := range model.OperationKinds() {
			m := newTestFSM(t)
			m.must(putCluster("a"), putCluster("b"), startOperation("a", active))
			m.must(UpdateOperation{m.operation(1).Run("working")})
			err := m.do(startOperation("a", requested))
			got := model.AdmitAlongside
			switch {
			case model.CodeOf(err) == model.CodeConflict && !m.operation(2).Active():
				got = model.AdmitNever
			case m.operation(1).Phase == model.OpCanceled:
				got = model.AdmitReplacing
			case m.operation(2).Queued():
				got = model.AdmitQueued
			}
			if want := wantedAdmission(requested, active); got != want {
				t.Errorf("%s during %s: got %s (%v), want %s", requested, active, got, err, want)
			}
			if m.must(startOperation("b", requested)); m.state().LastOperation("b", requested).Wait != nil {
				t.Errorf("%s waits for the %s of another cluster", requested, active)
			}
		}
	}
}

func TestQueuedOperations(t *testing.T) {
	m := newTestFSM(t)
	m.must(putCluster("a"), startOperation("a", model.OpDump))
	m.must(UpdateOperation{m.operation(1).Run("dumping")})
	// A request never shares work that has begun, but does share work that has not.
	m.must(startOperation("a", model.OpDump), startOperation("a", model.OpDump), startOperation("a", model.OpBackup))
	if all := m.state().ActiveOperations(); len(all) != 3 || all[2].Kind != model.OpBackup {
		t.Fatalf("%+v", all)
	}
	m.fails(model.CodeConflict, "", UpdateOperation{m.operation(2).Run("too early")})
	stale := m.operation(1)
	m.must(CancelOperation{ID: 1, Reason: "by a test"})
	m.fails(model.CodeConflict, "", UpdateOperation{stale.Succeed("too late")})
	if m.operation(2).Wait != nil || m.operation(3).Describe() != "waits for operation 2 (dump)" {
		t.Errorf("%+v", m.state().ActiveOperations())
	}
}

func TestOperationsOutliveTheirClusterOnlyByID(t *testing.T) {
	m := newTestFSM(t)
	m.must(putCluster("a"))
	for id := range model.OperationID(maxActiveOperations + 2) { // all within keptAtLeast
		m.must(startOperation("a", model.OpBackup), CancelOperation{ID: id + 1})
	}
	if all := m.state().Operations("a"); len(all) != maxActiveOperations || all[0].ID != 3 {
		t.Fatalf("%+v", all)
	}
	m.must(DeleteCluster{Name: "a"})
	id := m.state().LastOperation("a", model.OpDelete).ID
	m.must(PurgeCluster{Name: "a"}, putCluster("a"))
	if m.operation(id).Phase != model.OpSucceeded || len(m.state().Operations("a")) > 0 {
		t.Errorf("%+v", m.state().Operations(""))
	}
}

func TestProgressReportIsSmall(t *testing.T) {
	m := newTestFSM(t)
	name := strings.Repeat("c", maxClusterName)
	m.must(putCluster(name), startOperation(name, model.OpBackup))
	op := m.operation(1).Run("copying the data directory")
	op.Instance = name + "-10"
	op.Target = "20261225T010000Z"
	op.Progress = model.Progress{Done: 1 << 42, Total: 1 << 43, Rate: 1 << 30, SecondsLeft: 4096, At: testTime}
	unit, err := EncodeUnit(testTime, []Command{UpdateOperation{op}})
	if err != nil || len(unit) >= 1000 {
		t.Errorf("%d bytes, %v", len(unit), err)
	}
	m.must(UpdateOperation{op})
	changed := m.state().Changed(OperationsTopic)
	op = m.operation(1)
	op.Progress.Done++
	if m.must(UpdateOperation{op}); m.state().Changed(OperationsTopic) != changed {
		t.Error("a progress report woke the controllers")
	}
}

func TestReplacedOperationsDoNotHappenLater(t *testing.T) {
	m := newTestFSM(t)
	m.must(PutHost{model.Host{Name: "h"}}, putCluster("a"), SetInstances{Cluster: "a", Put: []model.Instance{
		{Name: "a-0", Cluster: "a", Host: "h", Incarnation: "aaaaaaaa", Desired: model.DesiredRunning},
	}})
	for _, request := range []func(*model.Instance){
		func(i *model.Instance) { i.PendingRestart = model.RestartInPlace }, func(i *model.Instance) { i.Reinit = true },
	} {
		i, _ := m.state().Instance("a-0")
		request(&i)
		m.must(SetInstances{Cluster: "a", Put: []model.Instance{i}})
	}
	if active := m.state().ActiveOperations(); len(active) != 2 {
		t.Fatalf("%+v", active)
	}
	m.must(DeleteCluster{Name: "a", Keep: time.Hour}, UndeleteCluster{Name: "a"})
	if i, _ := m.state().Instance("a-0"); i.PendingRestart != "" || i.Reinit || len(m.state().ActiveOperations()) > 0 {
		t.Errorf("%+v remains with %+v", i, m.state().ActiveOperations())
	}
}
