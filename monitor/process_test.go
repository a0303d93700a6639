package monitor

import (
	"os"
	"testing"
	"time"
)

func TestWhichWorkNeedsSQL(t *testing.T) {
	tests := map[string]struct {
		used             time.Duration
		wait, state      string
		client, thorough bool
		want             bool
	}{
		"a few commits on a slow standby": {used: 5 * backgroundWork, wait: "Activity", state: "S"},
		"while someone watches":           {used: backgroundWork, wait: "Activity", state: "S", thorough: true, want: true},
		"notable work":                    {used: notableWork, wait: "Activity", state: "S", want: true},
		"waiting for the disk":            {used: backgroundWork, wait: "Activity", state: "D", want: true},
		"outside the main loop":           {used: backgroundWork, wait: "IO", state: "S", want: true},
		"a client":                        {used: backgroundWork, wait: "Client", state: "S", client: true, want: true},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			p := newProcess(os.Getpid())
			p.texts[colType] = "startup"
			p.texts[colWaitType] = test.wait
			p.texts[colOSState] = test.state
			p.client = test.client
			p.working = true
			p.cpu = test.used
			p.cpuDelta = test.used

			proc := newProcReader(t.TempDir())
			if !p.sample(proc, Interval, test.thorough) {
				t.Fatal("the process is taken for gone")
			}
			if p.stale != test.want {
				t.Errorf("needs SQL: %t, want %t", p.stale, test.want)
			}
		})
	}
}
