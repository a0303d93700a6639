package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/scenario"
)

// Failed runs count towards lost rows and split brain, but not towards the gaps.
func TestTable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "runs")
	for _, r := range []result{
		{System: pgctlName, Fault: "power", Gap: 3 * time.Second},
		{System: pgctlName, Fault: "power", Gap: time.Second},
		{System: pgctlName, Fault: "power", Gap: 2 * time.Second, Blocked: true},
		{System: "patroni-default", Fault: "power", Gap: 30 * time.Second, Lost: 4},
		{System: "patroni-default", Fault: "power", Lost: 3, SplitBrain: []string{"both"}, Failure: "unhealthy"},
		{System: "autofailover-tuned", Fault: "power", Failure: "no hosts"},
	} {
		if err := appendResult(file, r); err != nil {
			t.Fatal(err)
		}
	}
	results, err := scenario.Records[result](file)
	if err != nil {
		t.Fatal(err)
	}
	text := table(results)
	for _, line := range []string{
		"| power loss of the primary | pgctl | 3 | 2.00 s | 3.00 s | 0 | never | 1 blocked until the fault ended |",
		"| power loss of the primary | patroni-default | 1 | 30.00 s | 30.00 s | 7 | in 1 runs | 1 more failed |",
		"| power loss of the primary | autofailover-tuned | 0 |  |  | 0 | never | 1 more failed |",
	} {
		if !strings.Contains(text, line+"\n") {
			t.Errorf("missing line\n%s\nin\n%s", line, text)
		}
	}
	if n := strings.Count(text, "\n| ") - 1; n != 3 {
		t.Errorf("%d lines instead of 3 in\n%s", n, text)
	}
}

func TestRecordsRejectsInvalidFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "runs")
	if err := os.WriteFile(file, []byte("| a table |\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := scenario.Records[result](file); err == nil {
		t.Error("Records accepted a file that is not JSON")
	}
}

func TestEvenMedian(t *testing.T) {
	runs := []result{{Gap: time.Second}, {Gap: 2 * time.Second}, {Gap: 3 * time.Second}, {Gap: 9 * time.Second}}
	if got := cells(runs)[1]; got != "2.50 s" {
		t.Errorf("the median of four runs is %s instead of 2.50 s", got)
	}
}

// A single bad run misses the target.
func TestVerdicts(t *testing.T) {
	good := result{System: pgctlName, Fault: "cut", Gap: 20 * ms}
	if text := verdicts([]result{good, good}); !strings.Contains(text, "| 2 | 100 / 500 | 20 / 20 | met |") {
		t.Errorf("good runs:\n%s", text)
	}
	for _, bad := range []result{
		{Gap: 501 * ms}, {Lost: 1}, {SplitBrain: []string{"both"}}, {Moved: true}, {Failure: "unhealthy"},
	} {
		bad.System = good.System
		bad.Fault = good.Fault
		if text := verdicts([]result{good, bad, good}); !strings.Contains(text, "missed") {
			t.Errorf("with %#v:\n%s", bad, text)
		}
	}
}
