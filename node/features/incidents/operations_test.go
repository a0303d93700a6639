package incidents

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// by makes a caller's request the source of the event that s records.
func (s step) by(caller string) step {
	return func(f *facts) {
		s(f)
		index := uint64(len(f.events))
		f.events[index-1].Index = index
		entry := model.AuditEntry{Index: index, Caller: model.Caller{Name: caller}, Outcome: model.AuditDone}
		f.audit = append(f.audit, entry)
	}
}

func asks(at int, caller, path, outcome string, changes ...string) step {
	return func(f *facts) {
		f.audit = append(f.audit, model.AuditEntry{
			At: second(at), Caller: model.Caller{Name: caller}, Request: "POST /v1/clusters/shop" + path, Outcome: outcome,
			Changes: changes,
		})
	}
}

func TestOperationsAreTold(t *testing.T) {
	request := warning(10, model.EventRestoreRequested, "", "requested")
	restore := request.with(model.EventDetails{BackupOf: "shop", Reached: "a time"}).by("ada")
	repair := request.with(model.EventDetails{BackupOf: "shop"}).by("ada")
	restored := warning(20, model.EventBackupRestored, "", "").with(model.EventDetails{Reached: "11:25"})
	replaced := warning(30, model.EventRestoreReplaced, "", "the previous data is kept")
	opened := warning(33, model.EventClusterCreated, "shop-0", "")
	compared := warning(31, model.EventComparisonStarted, "shop-0", "its host has restarted")
	resumed := warning(33, model.EventPrimaryResumed, "shop-0", "")
	switched := warning(100, model.EventSwitchoverStarted, "shop-0", "asked")
	chosen := func(severity model.Severity) step {
		return event(99, severity, model.EventFailoverManual, "shop-1", "")
	}

	for name, c := range map[string]struct {
		steps []step
		want  string // a line of title/caller/cause/loss: reason for each incident
	}{
		"restore": {
			[]step{restore, restored, replaced, opened, ended(35, 4000)},
			`restore in place/ada/requested/possible: any commits after 11:25 have left.*`,
		},
		"without a target": {[]step{repair, restored, replaced, opened}, `restore in place/ada/requested/none: .*`},
		"undone": {
			[]step{request.by("bo"), replaced, compared, resumed}, `return to .*/bo/requested/possible: .*`,
		},
		"failed": {
			[]step{restore, warning(20, model.EventRestoreCanceled, "", "no room")},
			`failed restore in place/ada/requested/none: .*`,
		},
		"canceled":        {[]step{restore}, ``},
		"request is gone": {[]step{replaced, compared, resumed}, `replacement of the data//.*/unknown: .*`},
		"upgrade": {
			[]step{warning(5, model.EventUpgradeStarted, "", "to 17"), warning(9, model.EventUpgradeOpened, "", "")},
			`major upgrade//to 17/none: .*`,
		},
		"stop":  {[]step{asks(5, "bo", "", model.AuditDone, "spec.numberOfInstances: 2 -> 0")}, `stop/bo/.*`},
		"scale": {[]step{asks(5, "bo", "", model.AuditDone, "spec.numberOfInstances: 2 -> 10")}, ``},
		"switchover": {
			[]step{asks(99, "bo", "/switchover", model.AuditRequested), switched, elected, clean}, `switch.*/bo/.*`,
		},
		"refused request": {
			[]step{
				asks(98, "bo", "/switchover", model.AuditRequested), asks(99, "bo", "/switchover", "refused"),
				switched, elected, clean,
			},
			`switchover from shop-0 to shop-1//.*`,
		},
		"consent":    {[]step{chosen(model.SeverityError), elected, forced}, `.*/possible: .* accepted a loss`},
		"no consent": {[]step{chosen(model.SeverityWarning), elected, forced}, `.*/none: all instances answered.*`},
	} {
		f := steadyFacts()
		for _, apply := range c.steps {
			apply(&f)
		}

		var lines []string
		for _, i := range f.incidents(defaultLimit) {
			lines = append(lines, fmt.Sprintf("%s/%s/%s/%s: %s", i.Title, i.RequestedBy, i.Cause, i.Loss, i.LossReason))
		}
		if got := strings.Join(lines, "\n"); !regexp.MustCompile("^" + c.want + "$").MatchString(got) {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, c.want)
		}
	}
}

func TestRefreshesNameTheirSourceAndTheirStop(t *testing.T) {
	f := steadyFacts()
	for n, draft := range []string{"stg-refresh-a", "stg-refresh-b"} {
		at := 100 * (n + 1)
		warning(at, model.EventRestoreRequested, "", "a copy of "+draft).with(model.EventDetails{BackupOf: draft})(&f)
		warning(at+10, model.EventRestoreReplaced, "", "kept for --revert")(&f)
		warning(at+16, model.EventClusterCreated, "shop-0", "")(&f)
		f.operations = append(f.operations,
			model.Operation{ID: model.OperationID(n + 1), Kind: model.OpRefresh, Target: draft, Result: "data of shop"})
	}

	var got []string
	for _, i := range f.incidents(defaultLimit) {
		got = append(got, fmt.Sprintf("%s/%s/%d/%s", i.Title, i.Cause, i.WaitMs, strings.Join(i.Actions, "; ")))
	}
	want := []string{"refresh/operation 1/6000/data of shop", "refresh/operation 2/6000/data of shop; kept for --revert"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The console cannot read the JSON value null as a history.
func TestEmptyHistoryIsAList(t *testing.T) {
	f := steadyFacts()
	if all := f.incidents(defaultLimit); all == nil || len(all) > 0 {
		t.Errorf("got %#v", all)
	}
}
