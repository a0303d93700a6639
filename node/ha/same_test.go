package ha_test

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestSameState: whatever a report says is news when it changes, but for what changes all the time.
func TestSameState(t *testing.T) {
	volatile := []string{"Replayed", "LeaderEnd", "ProofAge", "Progress", "Waiting", "Unacked", "Busy", "Probe", "Vouched", "Archived", "Unarchived"}
	for i := range reflect.TypeFor[ha.Report]().NumField() {
		name := reflect.TypeFor[ha.Report]().Field(i).Name
		var before, after ha.Report
		setNonZero(t, reflect.ValueOf(&after).Elem().Field(i))
		if same := before.Same(&after); same != slices.Contains(volatile, name) {
			t.Errorf("%s: the same is %v", name, same)
		}
		if !after.Same(&after) || !after.SameAll(&after) {
			t.Errorf("%s: not the same as itself", name)
		}
		if age := slices.Contains([]string{"ProofAge", "Unacked", "Busy", "Probe", "Vouched"}, name); before.SameAll(&after) != age {
			t.Errorf("%s: not noticed by SameAll, or an age", name)
		}
	}
	before := ha.Report{Senders: []ha.Sender{{Incarnation: "b", Flushed: 1}}, Promise: &ha.Promise{Epoch: 1}, End: model.Position{Timeline: 1, LSN: 1}}
	after := before
	after.Senders, after.Promise, after.End.LSN = []ha.Sender{{Incarnation: "b", Flushed: 2}}, &ha.Promise{Epoch: 1}, 2
	if !before.Same(&after) || before.SameAll(&after) {
		t.Error("positions move all the time")
	}
}

// setNonZero gives a field another value than its zero.
func setNonZero(t *testing.T, f reflect.Value) {
	t.Helper()
	switch f.Kind() {
	case reflect.String:
		f.SetString("x")
	case reflect.Bool:
		f.SetBool(true)
	case reflect.Int64:
		f.SetInt(int64(time.Hour))
	case reflect.Uint64, reflect.Uint32:
		f.SetUint(7)
	case reflect.Pointer:
		f.Set(reflect.New(f.Type().Elem()))
	case reflect.Slice:
		f.Set(reflect.MakeSlice(f.Type(), 1, 1))
	case reflect.Struct:
		setNonZero(t, f.Field(0))
	default:
		t.Fatalf("no other value is known of a %s", f.Kind())
	}
}
