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
	"github.com/pgctl/pgctl/model"
)

// runFault measures f once.
func (p *playground) runFault(ctx context.Context, f fault) (r result, err error) {
	if err := p.ensureHealthy(ctx, f.fresh); err != nil {
		return r, err
	}
	if f.prepare != nil {
		if err := f.prepare(ctx, p); err != nil {
			return r, err
		}
		if err := p.ensureHealthy(ctx, false); err != nil {
			return r, err
		}
	}

	config := writerConfig
	if f.longWriteTimeout {
		config.WriteTimeout = waitTimeout
	}
	config.DSN, err = p.dsn(ctx)
	if err != nil {
		return r, err
	}
	before, err := p.observe(ctx)
	if err != nil {
		return r, err
	}

	timeoutCtx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	client, err := writer.Start(timeoutCtx, config)
	if err != nil {
		return r, err
	}
	err = p.injectAndRepair(ctx, f, before, client)
	report := client.Stop()
	if err != nil {
		return r, errors.Join(err, client.Failure())
	}

	missing, err := client.Missing(timeoutCtx)
	if err != nil || len(missing) > 0 || len(report.SplitBrain) > 0 {
		return r, fmt.Errorf("%d acknowledged rows are lost; split brain: %v; %w", len(missing), report.SplitBrain, err)
	}
	return p.analyze(ctx, before, report)
}

// injectAndRepair injects f while the writer runs and repairs it once writes resume.
func (p *playground) injectAndRepair(ctx context.Context, f fault, before topology, client *writer.Writer) error {
	if err := errors.Join(p.setRepositoryMode(0), waitForSteadyWrites(ctx, client)); err != nil {
		return err
	}

	if err := f.inject(ctx, p, before); err != nil {
		return err
	}
	if err := errors.Join(waitForSteadyWrites(ctx, client), p.setRepositoryMode(sharedDirMode)); err != nil {
		return err
	}

	if f.repair == nil {
		return nil
	}
	if err := f.repair(ctx, p, before); err != nil {
		return err
	}
	return p.ensureHealthy(ctx, false)
}

// waitForSteadyWrites waits until rows have been acknowledged without a pause for settleTime.
func waitForSteadyWrites(ctx context.Context, client *writer.Writer) error {
	var since time.Time
	return harness.Poll(ctx, waitTimeout, "steady writes", func(context.Context) error {
		if client.Report().SinceLast > harness.PollInterval {
			since = time.Time{}
		} else if since.IsZero() {
			since = time.Now()
		}
		if since.IsZero() || time.Since(since) < settleTime {
			return errors.New("writes paused recently")
		}
		return nil
	})
}

// analyze splits the write gap into failover phases.
func (p *playground) analyze(ctx context.Context, before topology, report writer.Report) (result, error) {
	r := result{gap: report.LongestGap, began: report.GapBegan, rows: report.Acknowledged}
	now, err := p.observe(ctx)
	if err != nil {
		return r, err
	}

	r.primary = now.primary
	if last := now.history[len(now.history)-1]; last.Epoch > before.epoch {
		r.phases = last.Durations
	}
	r.rest = r.gap - r.phases.Total()
	return r, nil
}

var (
	logLine      = regexp.MustCompile(`^time=(\S+) level=\S+ msg=("[^"]*"|\S+) (.*)$`)
	stepMessages = []string{`"step started"`, `"step finished"`, `"became Raft leader; starting failover controller"`}
)

// steps returns the events and agent steps around the write gap, one per line in chronological order.
func (p *playground) steps(r result) string {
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
	if err := p.getJSON(context.Background(), &events, "events", p.cluster); err == nil {
		for _, e := range events {
			add(e.At, "%s: %s", e.Kind, e.Message)
		}
	}

	files, _ := filepath.Glob(filepath.Join(p.dir, "*", "daemon.log")) // fails only for a malformed pattern
	for _, file := range files {
		log, err := os.Open(file)
		if err != nil {
			continue
		}
		for lines := bufio.NewScanner(log); lines.Scan(); {
			found := logLine.FindStringSubmatch(lines.Text())
			if found == nil || !slices.Contains(stepMessages, found[2]) {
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
