package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

const (
	// A transaction or a vacuum takes long after longRunning. Slots and standbys have no time, only an age.
	longRunning = time.Hour
	oldHorizon  = 1_000_000 // transaction IDs

	scheduledWithin = 2 * day // a table without autovacuum that was vacuumed since then has a schedule

	fewIDs = 1_000_000_000 // left; five times the age at which autovacuum freezes by default has then passed

	maxCostLimit = 10_000 // of autovacuum_vacuum_cost_limit
)

func (r *report) checkWraparound(db database) {
	age := db.XIDAge
	what := "transaction"
	if db.MultiXactAge > age {
		age = db.MultiXactAge
		what = "multixact"
	}
	left := model.IDsLeft(age)
	if left >= fewIDs {
		return
	}

	a := api.Advice{
		Kind:     api.AdviceWraparound,
		Database: db.Name,
		Action:   "Vacuum the database as a superuser.",
		SQL:      "VACUUM;",
		Summary:  fmt.Sprintf("%d million %s IDs are left until PostgreSQL refuses writes", left/1e6, what),
		Evidence: []string{fmt.Sprintf("its oldest unfrozen %s ID has the age %d", what, age)},
	}
	if left == 0 {
		a.Summary = "no " + what + " IDs are left, so PostgreSQL refuses writes"
	} else if left < 1e6 {
		a.Summary = fmt.Sprintf("%d %s IDs are left until PostgreSQL refuses writes", left, what)
	}
	if !db.Examine {
		a.Action = "Vacuum the database as a superuser, or let autovacuum finish if it accepts no connections."
	}

	if h, ok := r.oldestHolder(db, func(h holder) bool { return h.Age > db.XIDAge/2 }); ok && age == db.XIDAge {
		fact, action, sql := r.describe(h)
		a.Evidence = append(a.Evidence, fact)
		a.Action = action + " Then vacuum the database as a superuser."
		a.SQL = strings.TrimSpace(sql + "\n" + a.SQL)
	}
	r.add(a)
}

// isOld reports whether h is known to have held its horizon for long. The snapshot of a young transaction is as old as
// any transaction that was running, and an old one in READ COMMITTED takes a new snapshot for each statement.
func (h holder) isOld(now time.Time) bool {
	if h.Since.IsZero() {
		return h.Age >= oldHorizon
	}
	return now.Sub(h.Since) >= longRunning && (now.Sub(h.Statement) >= longRunning || h.Age >= oldHorizon)
}

func (r *report) oldestHolder(db database, match func(holder) bool) (holder, bool) {
	all := slices.DeleteFunc(slices.Clone(r.primary.Holders), func(h holder) bool {
		return (h.Database != "" && h.Database != db.Name) || !match(h) || !h.isOld(r.primary.Now)
	})
	if len(all) == 0 {
		return holder{}, false
	}
	oldestFirst := func(a, b holder) int { return cmp.Or(cmp.Compare(b.Age, a.Age), a.Since.Compare(b.Since)) }
	return slices.MinFunc(all, oldestFirst), true
}

// describe says what h holds, and how to end that.
func (r *report) describe(h holder) (fact, action, sql string) {
	holds := fmt.Sprintf("holds back vacuum by %d transactions", h.Age)
	open := span(r.primary.Now.Sub(h.Since))
	switch standby := r.memberOf(h.Name); {
	case h.Kind == heldBySession:
		return fmt.Sprintf("session %s of user %s has had a transaction open for %s, and %s", h.Name, h.User, open, holds),
			"End that transaction. This rolls it back:",
			fmt.Sprintf("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = %s AND xact_start = '%s';",
				h.Name, h.Since.UTC().Format(time.RFC3339Nano))
	case h.Kind == heldByPrepared:
		name := session.Literal(h.Name)
		return fmt.Sprintf("transaction %s of user %s was prepared %s ago, and %s", name, h.User, open, holds),
			"Have its coordinator finish it. Roll it back only if no other participant has committed.",
			"ROLLBACK PREPARED " + name + ";"
	case standby != "" || h.Kind == heldByStandby:
		standby = cmp.Or(standby, h.Name)
		return "standby " + standby + " " + holds,
			"End the long queries on " + standby + ", or start or remove it if it is down.", ""
	}

	if _, declared := r.spec.Slots[h.Name]; declared { // pgctl would create it again
		return "replication slot " + h.Name + " " + holds,
			"Let its consumer catch up. If that is gone for good, remove the slot from spec.patroni.slots.", ""
	}
	return "replication slot " + h.Name + " " + holds,
		"Let its consumer catch up. Drop the slot only if that is gone for good.",
		"SELECT pg_drop_replication_slot(" + session.Literal(h.Name) + ");"
}

// checkCounters says where no advice does not mean that there are no dead rows.
func (r *report) checkCounters(db database) {
	p := r.primary
	if p.Loss.Recounting {
		r.skip("dead rows", "%s has not finished counting them again after its promotion or crash", p.name)
	}
	if db.Uncounted > 0 {
		r.skip("tables without autovacuum in database "+db.Name,
			"the dead rows of %d of them are unknown since %s was promoted or crashed; run ANALYZE", db.Uncounted, p.name)
	}
}

// checkVacuum reports a table only with a cause. Without one, autovacuum is merely due, as after any large DELETE.
func (r *report) checkVacuum(db database) {
	p := r.primary
	long := slices.DeleteFunc(slices.Clone(p.Vacuums), func(v vacuum) bool { return p.Now.Sub(v.Since) < longRunning })
	h, held := r.oldestHolder(db, func(h holder) bool { return h.Kind != heldByCatalog })

	var blocked, neglected, waiting []string
	for _, t := range db.Tables {
		fact := fmt.Sprintf("%s has about %d dead and %d live rows, and autovacuum is due at %d", t.Name, t.Dead, t.Live,
			t.Threshold)
		a := api.Advice{Kind: api.AdviceVacuum, Database: db.Name, Evidence: []string{fact}}
		running := slices.IndexFunc(long, func(v vacuum) bool { return v.Database == db.Name && v.Table == t.OID })
		switch {
		case !t.Counted.IsZero() && t.Counted.Before(p.Loss.At):
			r.skip("dead rows of "+t.Name+" in database "+db.Name,
				"their count is from an earlier term of %s as the primary; run ANALYZE", p.name)
		case held && t.Vacuumed.After(h.Since) && p.Now.Sub(t.Vacuumed) < day:
			blocked = append(blocked, fact+"; it was vacuumed "+span(p.Now.Sub(t.Vacuumed))+" ago")
		case (t.Off || t.AllOff) && p.Now.Sub(t.Vacuumed) < scheduledWithin:
		case (t.Off || t.AllOff) && min(p.Now.Sub(p.PrimarySince), p.Now.Sub(db.Reset)) < scheduledWithin:
			r.skip("tables without autovacuum in database "+db.Name,
				"%s started, was promoted or had its statistics reset less than %s ago", p.name, span(scheduledWithin))
		case t.AllOff:
			neglected = append(neglected, fact)
		case t.Off:
			a.Summary = "autovacuum is turned off for " + t.Name
			a.Action = "Turn it on."
			a.SQL = "ALTER TABLE " + t.Name + " RESET (autovacuum_enabled);"
			r.add(a)
		case running >= 0:
			a.Summary = "autovacuum has been working on " + t.Name + " for " + span(p.Now.Sub(long[running].Since))
			a.Action = "If the disks have I/O to spare, let its next runs work without pauses."
			a.SQL = "ALTER TABLE " + t.Name + " SET (autovacuum_vacuum_cost_delay = 0);"
			r.add(a)
		case len(long) > 0 && len(long) >= p.Workers:
			waiting = append(waiting, fact)
		}
	}

	group := func(tables []string, a api.Advice) {
		a.Kind = api.AdviceVacuum
		a.Database = db.Name
		a.Evidence = append(tables, a.Evidence...)
		if len(tables) > 0 {
			r.add(a)
		}
	}
	fact, action, sql := r.describe(h)
	group(blocked, api.Advice{
		Summary: "vacuum cannot remove dead rows", Evidence: []string{fact}, Action: action, SQL: sql,
	})
	group(neglected, api.Advice{
		Summary: "autovacuum is turned off", Action: "Turn it on.", Manifest: `spec.postgresql.parameters.autovacuum: "on"`,
	})
	group(waiting, api.Advice{
		Summary:  "tables are waiting for an autovacuum worker",
		Evidence: []string{fmt.Sprintf("each of the %d workers has been on one table for over an hour", len(long))},
		Action:   "If the disks have I/O to spare, let the workers go faster.",
		Manifest: fmt.Sprintf(`spec.postgresql.parameters.autovacuum_vacuum_cost_limit: "%d"`,
			min(4*p.CostLimit, maxCostLimit)),
	})
}
