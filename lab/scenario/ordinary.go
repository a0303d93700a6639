package scenario

import (
	"context"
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

func backUpAndVerify(ctx context.Context, r *run) error {
	if _, err := r.pgctl(ctx, "backup", "create", r.cluster, "--wait"); err != nil {
		return err
	}
	_, err := r.pgctl(ctx, "backup", "verify", r.cluster, "--wait")
	return err
}
