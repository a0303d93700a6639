package control

import (
	"strings"
	"testing"
)

func TestParseExitReason(t *testing.T) {
	const (
		prefix = "2026-01-01 00:00:00.000 UTC [7] "
		ready  = prefix + "LOG:  database system is ready to accept connections\n"
		full   = prefix + "PANIC:  could not write to file\n"
		died   = "WAL writer process (PID 8) was terminated by signal 6: Aborted"
	)
	for log, want := range map[string]string{
		ready + full + prefix + "LOG:  " + died:                                  "PANIC: could not write to file",
		full + ready + prefix + "LOG:  " + died:                                  died,
		ready + prefix + "STATEMENT:  select 'PANIC:  secret\n\tPANIC:  secret'": "",
	} {
		if got, requested := parseExitReason(log); got != want || requested {
			t.Errorf("%q: got %q, %v; want %q", log, got, requested, want)
		}
	}
}

func FuzzParseExitReason(f *testing.F) {
	f.Add("[7] PANIC:  could not write to file\n[7] LOG:  received fast shutdown request")
	f.Fuzz(func(t *testing.T, log string) {
		reason, requested := parseExitReason(log)
		if strings.Contains(reason, "\n") || (requested && reason != "") {
			t.Errorf("got %q, %v", reason, requested)
		}
	})
}
