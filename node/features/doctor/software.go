package doctor

import (
	"fmt"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// reviewSoftware returns a failed check for each program of a host with which a feature cannot work.
func reviewSoftware(host *model.Host) (checks []api.Check) {
	add := func(fix, format string, args ...any) {
		checks = append(checks, api.Check{Name: "software", Message: fmt.Sprintf(format, args...), Fix: fix})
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
