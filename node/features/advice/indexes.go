package advice

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// checkIndexes gives at most one piece of advice per index, and all of them can be followed together.
func (r *report) checkIndexes(db database) {
	indexes := slices.SortedFunc(slices.Values(db.Indexes), func(a, b index) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.OID, b.OID))
	})
	for _, i := range indexes {
		twins := slices.DeleteFunc(slices.Clone(indexes), func(o index) bool { return o.Shape != i.Shape || !o.Valid })
		slices.SortFunc(twins, byNeed)
		// Only an index that is needed more can stand in for i, so the most needed one stays.
		at := slices.IndexFunc(twins, func(o index) bool {
			return !i.Pinned && (!i.Valid || byNeed(o, i) < 0) && (i.Unique == "" || i.Unique == o.Unique)
		})

		drop := "DROP INDEX CONCURRENTLY " + i.Name + ";"
		switch {
		case !i.Valid && !i.Abandoned:
			r.skip("index "+i.Name+" in database "+db.Name, "it is invalid, but a command may still be working on it")
		case !i.Valid:
			a := api.Advice{
				Kind:     api.AdviceInvalidIndex,
				Database: db.Name,
				Summary:  "index " + i.Name + " is invalid",
				Evidence: []string{"no query can use it, and no command is building it on " + i.Table},
				Action:   "Rebuild it, or drop it if no query needs it. A unique index first needs unique rows.",
				SQL:      "REINDEX INDEX CONCURRENTLY " + i.Name + ";",
			}
			if at >= 0 {
				a.Evidence = append(a.Evidence, twins[at].Name+" is valid and does the same")
				a.Action = "Drop it."
				a.SQL = drop
			}
			r.add(a)
		case at >= 0:
			r.add(api.Advice{
				Kind:     api.AdviceDuplicateIndex,
				Database: db.Name,
				Summary:  "index " + i.Name + " duplicates " + twins[at].Name,
				Evidence: []string{"both have the same method, columns, order, operator classes and predicate", cost(i)},
				Action:   "Drop it.",
				SQL:      drop,
			})
		case i.Idle && len(twins) == 1: // queries choose any of several twins
			r.checkUnused(db, i, drop)
		}
	}
}

// byNeed puts unique indexes first, then pinned ones, and then the oldest.
func byNeed(a, b index) int {
	need := func(i index) (n int) {
		if i.Unique != "" {
			n += 2
		}
		if i.Pinned {
			n++
		}
		return n
	}
	return cmp.Or(need(b)-need(a), cmp.Compare(a.OID, b.OID))
}

func cost(i index) string {
	if i.Bytes < 1<<20 {
		return "it slows down writes to " + i.Table
	}
	return fmt.Sprintf("it takes about %s, and slows down writes to %s", model.FormatBytes(i.Bytes), i.Table)
}

// checkUnused needs the word of every instance, since each counts only its own scans.
func (r *report) checkUnused(db database, i index, drop string) {
	if r.unusedAfter == 0 {
		return
	}

	var evidence []string
	var doubt string
	for _, m := range r.members {
		idle, why := r.idleFor(m, db.Name, i.OID)
		if idle == 0 && why == "" {
			return
		}
		doubt = cmp.Or(doubt, why)
		evidence = append(evidence, m.name+" has counted no scan in "+span(idle))
	}

	if r.removed != "" && r.sinceRemoval < r.unusedAfter {
		doubt = cmp.Or(doubt, r.removed+" was removed "+span(r.sinceRemoval)+" ago, and its statistics with it")
	} else if r.logged < r.unusedAfter {
		doubt = cmp.Or(doubt, "the event log reaches back only "+span(r.logged)+
			", and an instance that used them may have been removed before")
	}
	if doubt != "" {
		r.skip("unused indexes in database "+db.Name, "%s", doubt)
		return
	}

	r.add(api.Advice{
		Kind:     api.AdviceUnusedIndex,
		Database: db.Name,
		Summary:  "index " + i.Name + " is unused on every instance",
		Evidence: append(evidence, cost(i)),
		SQL:      drop,
		Action:   "Drop it, unless a rarer job, or a standby cluster that reads the backups, needs it. Save its definition.",
	})
}

// idleFor returns for how long m has counted no scan of an index, or else why that proves nothing. It returns neither
// if m has used the index or does not have it.
func (r *report) idleFor(m member, name string, oid int64) (idle time.Duration, doubt string) {
	at := slices.IndexFunc(m.Databases, func(db database) bool { return db.Name == name })
	if at < 0 {
		return 0, m.name + ": " + cmp.Or(m.Error, "it has not reported on that database")
	}

	db := m.Databases[at]
	at = slices.IndexFunc(db.Indexes, func(i index) bool { return i.OID == oid && i.Idle })
	switch {
	case at < 0 && db.Problems[partIndexes] != "":
		return 0, m.name + ": " + db.Problems[partIndexes]
	case at < 0:
		return 0, ""
	case !db.Counting:
		return 0, "track_counts is off on " + m.name + ", or is set for a role or database"
	case slices.ContainsFunc(m.Standbys, func(name string) bool { return r.memberOf(name) == "" }):
		return 0, "a standby outside the cluster streams from " + m.name + ", and may use them"
	case db.Indexes[at].Created.IsZero():
		return 0, "the file system of " + m.name + " does not tell when an index was created"
	}

	since := m.CountingSince
	cause := m.name + " started, crashed or had its statistics reset"
	if db.Reset.After(since) {
		since = db.Reset
		cause = "statistics on " + m.name + " were reset"
	}
	if created := db.Indexes[at].Created; created.After(since) {
		if m.Now.Sub(since) >= r.unusedAfter {
			cause = "some were created or rebuilt"
		}
		since = created
	}

	idle = m.Now.Sub(since)
	if idle < r.unusedAfter {
		return 0, cause + " less than " + span(r.unusedAfter) + " ago"
	}
	return idle, ""
}

// memberOf returns the instance that streams under an application name or has a slot of that name, or "".
func (r *report) memberOf(name string) string {
	incarnation, _, streams := model.ParseMemberName(name)
	for _, m := range r.members {
		if (streams && m.incarnation == incarnation) || m.incarnation.Slot() == name {
			return m.name
		}
	}
	return ""
}
