package dev

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/examples"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/model"
)

const (
	demoTimeout  = 2 * time.Minute // several times the usual duration
	demoRows     = 300             // acknowledged before and after the failure
	demoCluster  = "shop"          // must match examples.Shop
	demoUser     = "shop_owner"
	demoDatabase = "shop"
)

type demo struct {
	p        *Playground
	command  []string // see DaemonCommand
	progress ProgressFunc
	api      *client.Client
}

// Demo creates a cluster, kills the primary's host under write load and verifies that no acknowledged row was
// lost. It then drops a table and gets it back. It replaces any playground in dir, and removes
// its own even if it fails or is canceled.
func Demo(ctx context.Context, dir string, progress ProgressFunc) (err error) {
	command, err := DaemonCommand()
	if err != nil {
		return err
	}
	if old, err := Open(dir); err == nil { // left over from an earlier demo
		if err := old.destroy(ctx); err != nil {
			return err
		}
	}

	p, err := Prepare(dir, 3, time.Now(), progress)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil && !errors.Is(err, context.Canceled) {
			p.saveLogs(progress)
		}
		progress("cleaning up")
		err = errors.Join(err, p.destroy(ctx))
	}()
	if err := p.CreateRepository(progress); err != nil {
		return err
	}

	limited, cancel := context.WithTimeout(ctx, demoTimeout)
	defer cancel()
	if err := p.Up(limited, command, progress); err != nil {
		return err
	}

	connection, err := client.New(p.ClientConfig())
	if err != nil {
		return err
	}
	defer connection.Close()
	d := &demo{p: p, command: command, progress: progress, api: connection}
	return d.run(limited)
}

// destroy kills all hosts and removes the playground, even if ctx is done.
func (p *Playground) destroy(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*killTimeout)
	defer cancel()

	var errs []error
	for _, h := range p.Hosts() {
		errs = append(errs, h.Kill(ctx))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return p.Remove()
}

func (d *demo) run(ctx context.Context) error {
	began := time.Now()
	after, err := d.createCluster(ctx)
	if err != nil {
		return err
	}

	stopEvents := d.showEvents(ctx, after)
	defer stopEvents()
	if err := d.await(ctx, "the cluster is healthy", func(ctx context.Context) (bool, string, error) {
		s, err := d.api.Status(ctx, demoCluster, client.ReadOptions{})
		return s.Index >= after && s.Settled(), s.Summary, err
	}); err != nil {
		return err
	}
	d.progress("==> cluster created in %s", seconds(time.Since(began)))

	dsn, err := d.dsn(ctx)
	if err != nil {
		return err
	}
	d.progress("==> writing rows; each commit is acknowledged by two of the three instances")
	w, err := writer.Start(ctx, writer.Config{DSN: dsn, Connections: 2, Interval: 5 * time.Millisecond})
	if err != nil {
		return err
	}

	report, host, err := d.killPrimary(ctx, w)
	if err != nil {
		w.Stop()
		if last := w.Failure(); last != nil {
			d.progress("last write error: %v", last)
		}
		return err
	}

	missing, err := w.Missing(ctx)
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return model.Errorf(model.CodeInternal, "%d of %d acknowledged rows are missing, starting with row %d",
			len(missing), report.Acknowledged, missing[0])
	}
	d.progress("==> all %d acknowledged rows are present", report.Acknowledged)

	if err := d.restartHost(ctx, host); err != nil {
		return err
	}
	if err := d.undoDrop(ctx, dsn); err != nil {
		return err
	}

	d.progress("\nThe primary's host was killed. Writes paused for %s, %d rows were acknowledged, none was lost;\n"+
		"the host is back as a standby. A table was dropped, and is back. Total time: %s.",
		seconds(report.LongestGap), report.Acknowledged, seconds(time.Since(began)))
	return nil
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }

// createCluster applies the example manifest and returns a store index that precedes the cluster's events.
func (d *demo) createCluster(ctx context.Context) (uint64, error) {
	hosts, err := d.api.Hosts(ctx, client.ReadOptions{})
	if err != nil {
		return 0, err
	}

	d.progress("\n==> pgctl apply -f examples/shop.yaml")
	result, err := d.api.Apply(ctx, "shop.yaml", examples.Shop, false)
	if err != nil {
		return 0, err
	}
	for _, c := range result.Clusters {
		d.progress("%s: %s", c.Name, c.Action)
	}
	return hosts.Index, nil
}

// showEvents prints the cluster's events until the function it returns is called.
func (d *demo) showEvents(ctx context.Context, after uint64) func() {
	ctx, cancel := context.WithCancel(ctx)
	var following sync.WaitGroup
	following.Go(func() {
		_ = d.api.FollowEvents(ctx, demoCluster, after, func(e model.Event) error { // ends with ctx
			d.progress("    %s  %s", e.At.Local().Format("15:04:05.000"), wait.FormatEvent(e))
			return nil
		})
	})
	return func() {
		cancel()
		following.Wait()
	}
}

// await polls done until it reports true, retrying while the daemons are unavailable.
func (d *demo) await(ctx context.Context, what string, done func(context.Context) (bool, string, error)) error {
	for {
		ok, now, err := done(ctx)
		switch {
		case err != nil && model.CodeOf(err) != model.CodeUnavailable && ctx.Err() == nil:
			return err
		case ok && err == nil:
			return nil
		case err != nil:
			now = model.Message(err)
		}

		select {
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return model.Errorf(model.CodeUnavailable, "timed out waiting until %s: %s", what, now)
			}
			return ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// dsn returns a multi-host read-write connection string that includes the password.
func (d *demo) dsn(ctx context.Context) (string, error) {
	target := api.Target{User: demoUser, Database: demoDatabase}
	var password api.Password
	err := d.await(ctx, "the endpoints are ready", func(ctx context.Context) (ready bool, now string, err error) {
		endpoints, err := d.api.Endpoints(ctx, demoCluster, target, client.ReadOptions{})
		if err != nil {
			return false, "", err
		}
		password, err = d.api.Password(ctx, demoCluster, demoUser)
		return endpoints.Primary != nil && len(endpoints.Standbys) == 2, "not all instances accept connections", err
	})
	if err != nil {
		return "", err
	}

	conn, err := d.api.DSN(ctx, demoCluster, api.DSNRequest{Target: target, Driver: api.DriverPgx, Via: api.ViaHosts})
	if err != nil {
		return "", err
	}

	d.progress("==> pgctl dsn %s: %s", demoCluster, conn.DSN)
	quoted := strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(password.Password)
	return conn.Keywords + " password='" + quoted + "'", nil
}

// killPrimary kills the primary's host under load, waits for writes to resume and stops the writer.
func (d *demo) killPrimary(ctx context.Context, w *writer.Writer) (writer.Report, Host, error) {
	rows := func(from int) func(context.Context) (bool, string, error) {
		return func(context.Context) (bool, string, error) {
			r := w.Report()
			now := fmt.Sprintf("%d rows, the last %s ago", r.Acknowledged, seconds(r.SinceLast))
			return r.Acknowledged >= from+demoRows, now, nil
		}
	}

	if err := d.await(ctx, "rows are written", rows(0)); err != nil {
		return writer.Report{}, Host{}, err
	}

	endpoints, err := d.api.Endpoints(ctx, demoCluster, api.Target{}, client.ReadOptions{Consistent: true})
	if err != nil {
		return writer.Report{}, Host{}, err
	}
	if endpoints.Primary == nil {
		return writer.Report{}, Host{}, model.Errorf(model.CodeUnavailable, "the cluster lost its primary unexpectedly")
	}
	h, err := d.p.Host(endpoints.Primary.Host)
	if err != nil {
		return writer.Report{}, Host{}, err
	}

	before := w.Report()
	d.progress("==> %d rows acknowledged; killing all processes on %s, the host of primary %s",
		before.Acknowledged, h.Name, endpoints.Primary.Instance)
	if err := h.Kill(ctx); err != nil {
		return writer.Report{}, Host{}, err
	}

	if err := d.await(ctx, "rows are written again", rows(w.Report().Acknowledged)); err != nil {
		return writer.Report{}, Host{}, err
	}
	report := w.Stop()
	d.progress("==> writes paused for %s; %d rows acknowledged, %d with unknown outcome",
		seconds(report.LongestGap), report.Acknowledged, report.Unknown)
	return report, h, nil
}

// restartHost starts the killed host and waits until its instance streams from the new primary.
func (d *demo) restartHost(ctx context.Context, h Host) error {
	d.progress("==> starting %s again", h.Name)
	if err := h.Start(d.command); err != nil {
		return err
	}

	return d.await(ctx, "the host is back as a standby", func(ctx context.Context) (bool, string, error) {
		detail, err := d.api.Cluster(ctx, demoCluster, client.ReadOptions{})
		for _, i := range detail.Instances {
			if i.Host == h.Name && i.Live != nil && i.Live.Role == api.RoleStandby && i.Live.Streaming {
				d.progress("==> %s is a streaming standby", i.Name)
				return true, "", nil
			}
		}
		return false, "its instance is not streaming yet", err
	})
}

// undoDrop drops a table, finds that among the changes, and restores it.
func (d *demo) undoDrop(ctx context.Context, dsn string) error {
	if err := d.await(ctx, "there is a backup", func(ctx context.Context) (bool, string, error) {
		list, err := d.api.Backups(ctx, demoCluster, client.ReadOptions{})
		return len(list.Windows) > 0, "it is being taken", err
	}); err != nil {
		return err
	}

	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	for _, sql := range []string{"create table orders as select generate_series(1, 1000) id", "drop table orders"} {
		d.progress("==> %s", sql)
		if _, err := conn.Exec(ctx, sql); err != nil {
			return err
		}
	}

	found, err := d.api.Changes(ctx, demoCluster, "", "orders", func(int64) {})
	if err != nil {
		return err
	}
	if len(found.Changes) == 0 {
		return fmt.Errorf("pgctl undo does not list the drop: %q", found.Problems)
	}
	c := found.Changes[0]
	d.progress("==> pgctl undo %s: %s  %s  %s", demoCluster, c.ID, c.Kind, c.Object)

	d.progress("==> %s", c.UndoCommand(demoCluster))
	plan, err := d.api.Restore(ctx, demoCluster, api.RestoreRequest{
		RecoveryTarget: api.RecoveryTarget{Before: c.ID}, Database: c.Database, Table: c.Object,
	})
	if err != nil {
		return err
	}
	quiet := wait.Waiter{Client: d.api, Timeout: demoTimeout, Progress: func(string, ...any) {}} // the events tell
	if _, err := quiet.Operation(ctx, plan.Operation); err != nil {
		return err
	}

	var rows int
	if err := conn.QueryRow(ctx, "select count(*) from orders").Scan(&rows); err != nil {
		return err
	}
	if rows != 1000 {
		return model.Errorf(model.CodeInternal, "the restored table has %d rows instead of 1000", rows)
	}
	d.progress("==> orders has its %d rows again", rows)
	return nil
}
