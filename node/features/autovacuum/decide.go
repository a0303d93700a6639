package autovacuum

import "time"

// A stage goes through all databases before the next begins.
type stage int

const (
	analyzeChanged stage = iota // where wrong estimates and dead rows are most likely
	analyzeOthers
	vacuumUncounted // last, since it can take hours, and needs the row counts of ANALYZE
)

const (
	// minChangedPages keeps thousands of small tables from delaying a large one.
	minChangedPages = 128
	// minCatalogPages spares the catalogs of a database that has seen little DDL.
	minCatalogPages = 16
	// maxThinPages is the largest table that is read in a thin clone, where each hint bit unshares a page.
	maxThinPages = 1024
	// dormantAfter is ample time for autovacuum to analyze a table that was due when it was last vacuumed.
	dormantAfter = 7 * 24 * time.Hour
	// chunksPerPage is the number of full rows in a page of a TOAST table.
	chunksPerPage = 4
)

// A table is one that autovacuum looks after, or a materialized view or TOAST table.
type table struct {
	oid           int64
	name          string // qualified and quoted, in the encoding of its database
	path          string // relative to the data directory
	catalog       bool
	analyzable    bool // all but TOAST tables and pg_statistic
	hasStatistics bool
	analyzed      bool    // since the loss
	vacuumed      bool    // likewise
	rowsPerPage   float64 // 0 if unknown
	// Autovacuum is due at threshold + scaleFactor * rows: for inserts if it is analyzable, and else for dead rows. A
	// negative threshold means never.
	threshold, scaleFactor float64

	visibility
}

// visibility is what the files of a table show about the changes since its last VACUUM, on whichever instance.
type visibility struct {
	pages    int64
	changed  int64         // pages that are not all-visible
	appended int64         // those of them after the last that is
	mapAge   time.Duration // from the last write of the visibility map to the loss
}

// isDue reports whether a stage has work to do on t.
func (t table) isDue(s stage, thin bool) bool {
	if t.pages == 0 || (t.catalog && t.changed < minCatalogPages) || (thin && t.pages > maxThinPages) {
		return false
	}
	if s == vacuumUncounted {
		return t.needsVacuum()
	}

	muchChanged := t.changed >= max(minChangedPages, t.pages/10)
	return t.needsAnalyze() && muchChanged == (s == analyzeChanged)
}

// needsAnalyze does not trust the visibility map alone: the loss may have come between a VACUUM and an ANALYZE.
func (t table) needsAnalyze() bool {
	dormant := t.changed == 0 && t.mapAge > dormantAfter && t.hasStatistics
	return t.analyzable && !t.analyzed && !dormant
}

// needsVacuum applies autovacuum's rule to an estimate of the rows that ANALYZE does not count.
func (t table) needsVacuum() bool {
	pages := t.appended // a few scattered updates change most pages, but are no reason to read all indexes
	density := t.rowsPerPage
	if !t.analyzable {
		pages = t.changed
		density = max(density, chunksPerPage)
	}

	limit := t.threshold + t.scaleFactor*float64(t.pages)*density
	return !t.vacuumed && t.threshold >= 0 && float64(pages)*density > limit
}
