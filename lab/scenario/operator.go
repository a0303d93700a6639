package scenario

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

// createTablespace crashes all standbys by making them replay CREATE TABLESPACE for a directory that exists
// only on the primary's host.
func createTablespace(ctx context.Context, r *run) error {
	dir := fmt.Sprintf("/mnt/spaces-%d/space", r.before.detail.Index)
	for _, h := range append(r.standbyHosts(), r.primaryHost()) {
		if err := r.exec(ctx, h, "install", "-d", "-o", r.osUser(), filepath.Dir(dir)); err != nil {
			return err
		}
	}
	if err := r.exec(ctx, r.primaryHost(), "install", "-d", "-o", r.osUser(), dir); err != nil {
		return err
	}

	if _, err := r.sql(ctx, r.before.primary, "create tablespace space location '"+dir+"'"); err != nil {
		return err
	}
	err := errors.Join(r.waitForEvent(ctx, model.EventTablespaceCreated, dir), r.waitForWrites(ctx), r.WaitHealthy(ctx))
	if err != nil {
		return err
	}

	_, err = r.sql(ctx, r.before.primary, "drop tablespace space")
	return err
}

// reinitWithTablespace reinitializes a standby that has a table in a tablespace. The copy must take the tablespace's
// location, and the old files must be kept.
func reinitWithTablespace(ctx context.Context, r *run) error {
	dir := fmt.Sprintf("/mnt/quick-%d", r.before.detail.Index)
	m := r.before.standbys()[0]
	for _, h := range append(r.standbyHosts(), r.primaryHost()) {
		if err := r.exec(ctx, h, "install", "-d", "-o", r.osUser(), dir); err != nil {
			return err
		}
	}
	_, err := r.sql(ctx, r.before.primary, "create tablespace quick location '"+dir+"'",
		"create table public.box tablespace quick as select 7 as n")
	if err != nil {
		return err
	}

	hasTable := func(ctx context.Context) error {
		out, err := r.sql(ctx, m,
			"select n || pg_tablespace_location(oid) from public.box, pg_tablespace where spcname = 'quick'")
		if err == nil && out != "7"+dir {
			err = fmt.Errorf("row and location are %q", out)
		}
		return err
	}
	if err := harness.Poll(ctx, time.Minute, "the standby has the table", hasTable); err != nil {
		return err
	}

	request := api.MaintenanceRequest{Action: api.MaintenanceReinit, Instance: m.name}
	if _, err := r.api.RequestMaintenance(ctx, r.cluster, request); err != nil {
		return err
	}
	err = errors.Join(r.waitForEvent(ctx, model.EventInstanceKept, dir+"/pgctl-"), r.WaitHealthy(ctx), hasTable(ctx),
		r.exec(ctx, m.host, "sh", "-c", "ls "+dir+"/pgctl-*/PG_*/*/*"))
	if err != nil {
		return err
	}

	_, err = r.sql(ctx, r.before.primary, "drop table public.box", "drop tablespace quick")
	return err
}

// pauseReplay pauses WAL replay on one standby and powers off the primary. The new primary must not wait for
// that standby.
func pauseReplay(ctx context.Context, r *run) error {
	m := r.before.standbys()[0]
	if _, err := r.sql(ctx, m, "select pg_wal_replay_pause()"); err != nil {
		return err
	}
	err := errors.Join(r.waitForEvent(ctx, model.EventStandbyImpaired, "paused"),
		r.waitForEvent(ctx, model.EventStandbyRemoved, m.name))
	if err != nil {
		return err
	}

	if err := losePrimary(ctx, r); err != nil {
		return err
	}
	_, err = r.sql(ctx, m, "select pg_wal_replay_resume() where pg_is_in_recovery()") // it may have been promoted
	return err
}

// sendInvalidRequests checks that invalid maintenance requests are refused and that an event gives the
// reason.
func sendInvalidRequests(ctx context.Context, r *run) error {
	past := time.Now().Add(-time.Hour)
	_, unknown := r.api.Switchover(ctx, r.cluster, api.PromotionRequest{To: "unknown"})
	_, healthy := r.api.Failover(ctx, r.cluster, api.PromotionRequest{To: r.before.standbys()[0].name})
	_, late := r.api.RequestMaintenance(ctx, r.cluster, api.MaintenanceRequest{
		Action: api.MaintenanceSwitchover, At: &past,
	})

	refusals := map[string]error{
		"has no instance": unknown, "is not known to have failed": healthy, "is in the past": late,
	}
	for reason, refusal := range refusals {
		if refusal == nil {
			return fmt.Errorf("request succeeded, want refusal %q", reason)
		}
		if err := r.waitForEvent(ctx, model.EventRequestRefused, reason); err != nil {
			return err
		}
	}
	return nil
}
