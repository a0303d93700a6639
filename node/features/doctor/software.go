package doctor

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// reviewSoftware returns a failed check for each trial or program with which a feature cannot work, or one that passes.
func (v *view) reviewSoftware() []api.Check {
	checks := slices.Clone(v.failedTrials)
	for _, h := range v.hosts {
		checks = append(checks, lackingSoftware(&h)...)
	}
	if checks == nil {
		checks = append(checks, pass("every host runs tasks and its PostgreSQL programs without root"))
	}
	for i := range checks {
		checks[i].Name = "software"
	}
	return checks
}

func lackingSoftware(host *model.Host) (checks []api.Check) {
	add := func(fix, format string, args ...any) {
		checks = append(checks, fail(fmt.Sprintf(format, args...), fix))
	}

	for _, postgres := range host.Postgres {
		if postgres.LacksAmcheck() {
			add(model.AmcheckHint, "PostgreSQL %d on %s lacks amcheck, so its drills fail", postgres.Major, host.Name)
		}
	}
	if model.IsPgBouncerTooOld(host.PgBouncer) {
		add("install PgBouncer "+model.OldestPgBouncer+" or later",
			"PgBouncer %s on %s is too old for a pooler", host.PgBouncer, host.Name)
	}
	return checks
}
