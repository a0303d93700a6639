package logview

import (
	"testing"

	"github.com/pgctl/pgctl/api"
)

func TestFormatEscapesTerminalControls(t *testing.T) {
	got := Format(api.LogEntry{
		Instance: "shop-0", PID: 7, Session: "\x1b]0;x\a@shop", Severity: "ERROR",
		Message: "a\r\u009b2J\u202eb\nforged entry", Details: "HINT:  é",
	})
	want := `- shop-0 [7] \u001b]0;x\u0007@shop ERROR:  a\u000d\u009b2J\u202eb` + "\n    forged entry\n    HINT:  é\n"
	if got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
