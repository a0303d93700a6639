package scenario

import (
	"context"
	"errors"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
)

// ordinaryScenarios returns work that is no fault, and must raise no alarm.
func ordinaryScenarios() []Scenario {
	return []Scenario{
		{Name: "no fault: idle, 30 s", faultless: true, NoFailover: true, MaxGap: steadyGap, fault: doNothing},
		{Name: "no fault: DDL", faultless: true, NoFailover: true, MaxGap: steadyGap, fault: changeSchema},
		{Name: "no fault: backup and drill", faultless: true, NoFailover: true, MaxGap: steadyGap, fault: backUpAndVerify},
		{Name: "no fault: 30 switchovers", faultless: true, MaxGap: failoverGap, fault: switchovers(30)},
		{Name: "no fault: rolling restart and scaling", faultless: true, MaxGap: failoverGap, fault: changeManifest},
	}
}

func doNothing(ctx context.Context, _ *run) error { return harness.Sleep(ctx, 30*time.Second) }

// changeSchema repeats DDL for long enough that pgctl's periodic checks meet its passing states.
func changeSchema(ctx context.Context, r *run) error {
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
		_, err := r.app(ctx,
			"create table draft as select generate_series(1, 1000) as n",
			"create index concurrently on draft (n)",
			"alter table draft alter n type bigint",
			"vacuum full draft",
			"truncate draft",
			"drop table draft")
		if err != nil {
			return err
		}

		_, err = r.sql(ctx, r.before.primary,
			"create role visitor", "create database draft owner visitor", "drop database draft", "drop role visitor")
		if err != nil {
			return err
		}
		if err := harness.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}

// changeManifest changes a parameter that needs a restart, removes a standby, and returns to the first manifest.
func changeManifest(ctx context.Context, r *run) error {
	const (
		restart = "spec: {postgresql: {parameters: {max_files_per_process: 900}}}"
		scaleIn = "spec: {postgresql: {parameters: {max_files_per_process: 900}}, numberOfInstances: 2}"
	)
	for _, patch := range []string{restart, scaleIn, restart, "{}"} {
		edited, err := harness.PatchYAML([]byte(r.manifest()), []byte(patch))
		if err != nil {
			return err
		}
		if _, err := r.api.Apply(ctx, "lab", edited, false); err != nil {
			return err
		}
		if err := r.waitUntilSettled(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) waitUntilSettled(ctx context.Context) error {
	return r.poll(ctx, "the change to be in effect", func(ctx context.Context) error {
		status, err := r.status(ctx)
		if err == nil && !status.Settled() {
			return errors.New(status.Summary)
		}
		return err
	})
}

func backUpAndVerify(ctx context.Context, r *run) error {
	if _, err := r.pgctl(ctx, "backup", "create", r.cluster); err != nil {
		return err
	}
	_, err := r.pgctl(ctx, "backup", "verify", r.cluster)
	return err
}
