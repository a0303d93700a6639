package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api/client"
)

// Summary formats r as one line.
func Summary(r Result) string {
	moved := "stayed"
	if r.Moved {
		moved = "moved"
	}
	splitBrain := "never"
	if len(r.SplitBrain) > 0 {
		splitBrain = "YES"
	}
	verdict := "ok"
	if r.Failure != nil {
		verdict = "FAILED"
	}

	return fmt.Sprintf("%-6s %s: gap %.2f s, new clients %.1f s, reported %.1f s, %d rows, lost %d, unknown %d, "+
		"split brain %s, primary %s, took %.0f s",
		verdict, r.Name, r.Gap.Seconds(), r.Outage.Seconds(), r.Reported.Seconds(), r.Acknowledged, r.Lost, r.Unknown,
		splitBrain, moved, r.Duration.Seconds())
}

// collectDiagnostics saves events, cluster state, and the daemon and PostgreSQL logs of every host in dir.
func (env *Env) collectDiagnostics(ctx context.Context, dir string) error {
	failures := []error{os.MkdirAll(dir, 0o755)}
	keep := func(name string, text []byte, err error) {
		if err != nil {
			text = append(text, err.Error()...)
		}
		failures = append(failures, os.WriteFile(filepath.Join(dir, name), text, 0o644))
	}

	timeoutCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
	events, err := env.api.Events(timeoutCtx, env.cluster, 0)
	var lines strings.Builder
	for _, e := range events.Events {
		line, _ := json.Marshal(e)
		lines.Write(append(line, '\n'))
	}
	keep("events", []byte(lines.String()), err)

	view, err := env.api.View(timeoutCtx, env.cluster)
	keep("view.json", view, err)
	status, err := env.api.Status(timeoutCtx, env.cluster, client.ReadOptions{})
	text, _ := json.MarshalIndent(status, "", "  ")
	keep("status.json", text, err)
	cancel()

	for _, h := range env.Lab.Hosts() {
		if !env.Lab.Running(h) {
			keep(h.Name+".log", nil, errors.New("host is powered off"))
			continue
		}
		timeoutCtx, cancel := context.WithTimeout(ctx, 20*time.Second)
		output, err := env.Lab.Exec(timeoutCtx, h, "sh", "-c",
			"journalctl -u pgctl -u 'pgctl-*guard' -o short-precise --no-pager -n 3000 | grep -v 'raft: '; "+
				"tail -n 300 /var/lib/pgctl/instances/"+env.cluster+"-*/*/log/*.log; "+
				"ps axf; ip -4 address; df -m /var/lib/pgctl; df -i /var/lib/pgctl")
		cancel()
		keep(h.Name+".log", []byte(output), err)
	}
	return errors.Join(failures...)
}
