package control

import (
	"strings"
	"testing"
)

const (
	readyLine  = "2026-03-01 14:05:00.000 UTC [7] LOG:  database system is ready to accept connections\n"
	killedLine = "2026-03-01 14:06:00.000 UTC [7] LOG:  server process (PID 9) was terminated by signal 9: Killed\n"
	queryLines = "2026-03-01 14:06:00.000 UTC [7] DETAIL:  Failed process was running: select 1\n\tfrom t\n"
)

func TestParseKilledProcess(t *testing.T) {
	const name = "server process (PID 9)"
	for log, want := range map[string]KilledProcess{
		readyLine + killedLine + queryLines:                    {name, "select 1\n\tfrom t"},
		killedLine:                                             {Name: name},
		killedLine + queryLines + readyLine:                    {},
		readyLine + "\t" + killedLine:                          {},
		strings.Replace(killedLine, "signal 9", "signal 6", 1): {},
	} {
		if got, ok := parseKilledProcess(log); got != want || ok != (want.Name != "") {
			t.Errorf("%q: got %+v, %t", log, got, ok)
		}
	}
}

func FuzzParseKilledProcess(f *testing.F) {
	f.Add(readyLine + killedLine + queryLines)
	f.Fuzz(func(t *testing.T, log string) {
		if got, _ := parseKilledProcess(log); strings.ContainsAny(got.Name, "'\n") || !strings.Contains(log, got.Query) {
			t.Errorf("got %+v", got)
		}
	})
}
