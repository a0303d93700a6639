package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/node/model"
)

// runFault measures f once.
func (w *world) play(ctx context.Context, f fault) (r result, err error) {
	if err := w.ready(ctx, f.fresh); err != nil {
		return r, err
	}
	if f.before != nil {
		if err := f.before(ctx, w); err != nil {
			return r, err
		}
		if err := w.ready(ctx, false); err != nil {
			return r, err
		}
	}
	config := client
	if f.waits {
		config.WriteTimeout = patience
	}
	if config.DSN, err = w.dsn(ctx); err != nil {
		return r, err
	}
	before, err := w.look(ctx)
	if err != nil {
		return r, err
	}
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	running, err := writer.Start(limited, config)
	if err != nil {
		return r, err
	}
	err = w.suffer(ctx, f, before, running)
	report := running.Stop()
	if err != nil {
		return r, errors.Join(err, running.Failure())
	}
	missing, err := running.Missing(limited)
	if err != nil || len(missing) > 0 || len(report.SplitBrain) > 0 {
		return r, fmt.Errorf("%d acknowledged rows are lost; split brain: %v; %w", len(missing), report.SplitBrain, err)
	}
	return w.judge(ctx, before, report)
}

// injectAndRepair injects f while the writer runs and repairs it once writes resume.
func (w *world) suffer(ctx context.Context, f fault, before situation, running *writer.Writer) error {
	if err := writes(ctx, running); err != nil {
		return err
	}
	if err := f.strike(ctx, w, before); err != nil {
		return err
	}
	if err := writes(ctx, running); err != nil {
		return err
	}
	if f.repair == nil {
		return nil
	}
	if err := f.repair(ctx, w, before); err != nil {
		return err
	}
	return w.ready(ctx, false)
}

// waitForSteadyWrites waits until rows have been acknowledged without a pause for settleTime.
func writes(ctx context.Context, running *writer.Writer) error {
	var since time.Time
	return harness.Poll(ctx, patience, "steady writes", func(context.Context) error {
		if running.Report().SinceLast > harness.PollInterval {
			since = time.Time{}
		} else if since.IsZero() {
			since = time.Now()
		}
		if since.IsZero() || time.Since(since) < settled {
			return errors.New("writes paused recently")
		}
		return nil
	})
}

// analyze splits the write gap into failover phases.
func (w *world) judge(ctx context.Context, before situation, report writer.Report) (result, error) {
	r := result{gap: report.LongestGap, began: report.GapBegan, rows: report.Acknowledged}
	now, err := w.look(ctx)
	if err != nil {
		return r, err
	}
	r.leader = now.leader
	if last := now.history[len(now.history)-1]; last.Epoch > before.epoch {
		r.took = last.Durations
	}
	r.rest = r.gap - r.took.Total()
	return r, nil
}

var (
	logged  = regexp.MustCompile(`^time=(\S+) level=\S+ msg=("[^"]*"|\S+) (.*)$`)
	telling = []string{`"step started"`, `"step finished"`, `"became Raft leader; starting failover controller"`}
)

// steps returns the events and agent steps around the write gap, one per line in chronological order.
func (w *world) steps(r result) string {
	type line struct {
		at   time.Time
		text string
	}
	var all []line
	add := func(at time.Time, format string, args ...any) {
		if since := at.Sub(r.began); since > -300*time.Millisecond && since < r.gap+200*time.Millisecond {
			all = append(all, line{at, fmt.Sprintf("%8s  ", ms(since)) + fmt.Sprintf(format, args...)})
		}
	}
	var events []model.Event
	if err := w.ask(context.Background(), &events, "events", w.cluster); err == nil {
		for _, e := range events {
			add(e.At, "%s: %s", e.Kind, e.Message)
		}
	}
	files, _ := filepath.Glob(filepath.Join(w.dir, "*", "daemon.log")) // fails only for a malformed pattern
	for _, file := range files {
		log, err := os.Open(file)
		if err != nil {
			continue
		}
		for lines := bufio.NewScanner(log); lines.Scan(); {
			found := logged.FindStringSubmatch(lines.Text())
			if found == nil || !slices.Contains(telling, found[2]) {
				continue
			}
			if at, err := time.Parse(time.RFC3339Nano, found[1]); err == nil {
				add(at, "%s %s: %s", filepath.Base(filepath.Dir(file)), strings.Trim(found[2], `"`), found[3])
			}
		}
		_ = log.Close() // read-only
	}
	slices.SortStableFunc(all, func(a, b line) int { return a.at.Compare(b.at) })
	var text strings.Builder
	for _, l := range all {
		fmt.Fprintln(&text, l.text)
	}
	return text.String()
}
