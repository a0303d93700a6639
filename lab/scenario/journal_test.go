package scenario_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/scenario"
)

func TestTableIncludesAllRecords(t *testing.T) {
	journal := filepath.Join(t.TempDir(), "results")
	note := func(load scenario.Load, r scenario.Result) {
		t.Helper()
		r.Name = "isolation of the primary"
		if err := scenario.AppendResult(journal, load, r); err != nil {
			t.Fatal(err)
		}
	}
	note(scenario.Idle, scenario.Result{
		Gap: 1640 * time.Millisecond, Outage: 1500 * time.Millisecond, Reported: time.Second, Moved: true,
	})
	note(scenario.Idle, scenario.Result{Gap: 70 * time.Millisecond})
	note(scenario.Pgbench, scenario.Result{
		Gap: 2 * time.Second, Moved: true, Lost: 3, Failure: errors.New("3 acknowledged rows are lost"),
	})
	all, err := scenario.Records[scenario.Record](journal)
	if err != nil {
		t.Fatal(err)
	}
	got := scenario.Table(all)
	for _, want := range []string{
		"| isolation of the primary | 1.6; 0.07 | 2.0 (!) |  | moved 2 of 3 | 1.5 (1.0); 0.0 (0.0); 0.0 (0.0) |\n",
		"3 runs, 3 acknowledged rows lost, 0 split brains.\n",
		"- isolation of the primary, pgbench: 3 acknowledged rows are lost\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in\n%s", want, got)
		}
	}
}
