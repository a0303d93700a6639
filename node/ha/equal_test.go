package ha_test

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// Every field of Report must be compared or be listed here as volatile.
func TestSameState(t *testing.T) {
	var r ha.Report
	ages := []any{
		&r.HealthCheckAge, &r.StarvedFor, &r.ReplayLag, &r.UnackedFor, &r.Writing, &r.Probe, &r.FailsafeAge, &r.Overloaded,
	}
	volatile := append([]any{&r.Replayed, &r.PrimaryEnd, &r.Progress, &r.CommitWait}, ages...)
	for i := range reflect.TypeFor[ha.Report]().NumField() {
		name := reflect.TypeFor[ha.Report]().Field(i).Name
		field := reflect.ValueOf(&r).Elem().Field(i).Addr().Interface()
		var before, after ha.Report
		setNonZero(t, reflect.ValueOf(&after).Elem().Field(i))
		if same := before.SameState(&after); same != slices.Contains(volatile, field) {
			t.Errorf("%s: SameState = %v", name, same)
		}
		if !after.SameState(&after) || !after.SameStateAndProgress(&after) {
			t.Errorf("%s: not the same as itself", name)
		}
		if same := before.SameStateAndProgress(&after); same != slices.Contains(ages, field) {
			t.Errorf("%s: SameStateAndProgress = %v", name, same)
		}
	}
	before := ha.Report{
		Senders: []ha.WALSender{{Incarnation: "b", Flushed: 1}},
		Promise: &ha.Promise{Epoch: 1},
		End:     model.Position{Timeline: 1, LSN: 1},
	}
	after := before
	after.Senders = []ha.WALSender{{Incarnation: "b", Flushed: 2}}
	after.Promise = &ha.Promise{Epoch: 1}
	after.End.LSN = 2
	if !before.SameState(&after) || before.SameStateAndProgress(&after) {
		t.Error("LSNs must affect SameStateAndProgress only")
	}
}

// Every detail must be compared, either as state or as progress.
func TestDetailsAreCompared(t *testing.T) {
	for field := range reflect.TypeFor[model.InstanceDetails]().Fields() {
		var before, after ha.Report
		setNonZero(t, reflect.ValueOf(&after.Details).Elem().FieldByIndex(field.Index))

		isState := !before.SameState(&after)
		isProgress := !before.Details.SameProgress(&after.Details)
		if isState == isProgress || before.SameStateAndProgress(&after) {
			t.Errorf("%s: compared as state: %t, as progress: %t", field.Name, isState, isProgress)
		}
	}
}

func setNonZero(t *testing.T, f reflect.Value) {
	t.Helper()
	if f.Type() == reflect.TypeFor[time.Time]() {
		f.Set(reflect.ValueOf(time.Unix(1, 0)))
		return
	}

	switch f.Kind() {
	case reflect.String:
		f.SetString("x")
	case reflect.Bool:
		f.SetBool(true)
	case reflect.Int:
		f.SetInt(1)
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
		t.Fatalf("unsupported kind %s", f.Kind())
	}
}
