package datacopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/session"
)

// catchUpTime is how long a peer gets to replay a truncation that would explain why the instance lacks a page.
const catchUpTime = 30 * time.Second

// relation is what the catalog of the scrubbed instance says about a file.
type relation struct {
	name string // with that of its database
	// vacuumed is true if it has the size that VACUUM or ANALYZE has last noted, so that VACUUM may have cut it there.
	vacuumed bool
}

// difference is a page of which a peer has a later version, with other content, than the instance.
type difference struct {
	offset    int64
	own       pageVersion
	beyondEnd bool
}

// conclude judges the suspects, and completes f.
func (c *comparison) conclude(ctx context.Context, f *Findings) {
	for _, p := range c.peers {
		for _, name := range slices.Sorted(maps.Keys(p.suspects)) {
			if p.err != nil || f.Damage != "" {
				break
			}
			damage, dispute, err := c.judge(ctx, p, name)
			f.Damage = damage
			f.Dispute = cmp.Or(f.Dispute, dispute)
			if err != nil { // such as a lock on this relation, so the others still get their turn
				f.Unchecked = cmp.Or(f.Unchecked, fmt.Sprintf("%s was not compared with %s: %.200v", name, p.name, err))
			}
		}

		if p.err != nil {
			f.Unchecked = cmp.Or(f.Unchecked, fmt.Sprintf("it was not compared with %s: %.200v", p.name, p.err))
		} else {
			f.Compared = append(f.Compared, p.name)
		}
	}
}

var errPeerLags = errors.New("that has not replayed enough WAL")

// judge looks at the suspects in a file again. The order of its steps rules out the harmless ways in which a page can
// be absent. It is read first. If the catalog has the file afterwards, no DROP explains that. Once the relation can be
// locked, a truncation has ended on the primary too, and once the peer has caught up, also there.
func (c *comparison) judge(ctx context.Context, p *side, name string) (damage, dispute string, err error) {
	db, exists, err := c.databaseOf(ctx, name)
	if !exists {
		return "", "", err
	}
	differences, err := c.readSuspects(name, p.suspects[name])
	if len(differences) == 0 || err != nil {
		return "", "", err
	}
	r, exists, err := c.relationOf(ctx, db, name)
	if !exists {
		return "", "", err
	}

	patience := catchUpTime
	if p.lags {
		patience = 0
	}
	var caughtUp bool
	caughtUp, p.err = c.awaitPeer(ctx, p, patience)
	p.lags = !caughtUp
	if p.err == nil {
		differences, p.err = c.keepDiffering(ctx, p, name, differences)
	}
	if p.err != nil || len(differences) == 0 {
		return "", "", nil //nolint:nilerr // the peer has dropped out
	}

	if now, _, err := c.databaseOf(ctx, name); now != db { // the files of a database move without a lock on a relation
		return "", "", err
	}

	d, certain := weigh(differences, r, p.behind[pgdata.FirstSegment(name)])
	switch text := d.describe(name, r, p.name); {
	case d.own.lsn == 0 && !caughtUp:
		return "", "", errPeerLags
	case certain:
		return text, "", nil
	default:
		return "", text, nil
	}
}

// weigh returns the most telling of the differences in a file, and whether it proves the instance wrong. An older
// version of a page always does. An absent page does not if the peer may hold an old file from before a truncation:
// that ends beyond the size that VACUUM has noted, or lacks the changes since.
func weigh(differences []difference, r relation, peerIsBehind bool) (_ difference, certain bool) {
	if i := slices.IndexFunc(differences, func(d difference) bool { return d.own.lsn != 0 }); i >= 0 {
		return differences[i], true
	}
	first := differences[0]
	mayBeTruncated := peerIsBehind || (first.beyondEnd && r.vacuumed)
	return first, !mayBeTruncated
}

func (d difference) describe(name string, r relation, peer string) string {
	page := fmt.Sprintf("page %d of %s (%s)", d.offset/pgdata.PageSize, name, r.name)
	switch {
	case d.beyondEnd:
		return page + " is missing, but " + peer + " has it"
	case d.own.lsn == 0:
		return page + " is blank, but has data on " + peer
	default:
		return page + " is older than on " + peer
	}
}

// databaseOf returns the database in whose catalog a file is listed.
func (c *comparison) databaseOf(ctx context.Context, name string) (_ database, exists bool, _ error) {
	all, err := listDatabases(ctx, c.self.session.conn)
	dir := path.Base(path.Dir(name))
	for _, db := range all {
		if db.oid == dir || (dir == pgdata.GlobalDir && db.name == "postgres") {
			return db, true, nil
		}
	}
	return database{}, false, err
}

// relationOf returns the permanent relation that has a file, after waiting for the locks on it. A file without one, as
// a crash leaves behind, may be missing.
func (c *comparison) relationOf(ctx context.Context, db database, name string) (_ relation, exists bool, _ error) {
	if db.closed { // only autovacuum and old sessions change it, and a pause stands in for their locks
		err := clock.Sleep(ctx, tornTime)
		return relation{name: "in database " + db.name}, err == nil && path.Dir(name) == db.dir, err
	}

	// pg_relation_size takes the lock, and returns null if the relation is gone by then.
	rows, err := queryIn(ctx, c.Conninfo, db.name, fmt.Sprintf(`select oid::regclass, pg_relation_size(oid),
			relpages * %d::bigint, relkind in ('r', 'm', 't') and reltuples >= 0
		from pg_class where relpersistence = 'p' and pg_relation_filepath(oid) = %s`,
		pgdata.PageSize, session.Literal(pgdata.FirstSegment(name))))
	if len(rows) == 0 || rows[0][1] == "" {
		return relation{}, false, err
	}
	row := rows[0]
	return relation{name: row[0] + " in database " + db.name, vacuumed: row[3] == "t" && row[1] == row[2]}, true, nil
}

// readSuspects returns the instance's versions of pages, without those that are malformed or have just been written.
func (c *comparison) readSuspects(name string, offsets []int64) (all []difference, err error) {
	buffer := chunks.Get().(*[chunkSize]byte)
	defer chunks.Put(buffer)

	for _, offset := range slices.Sorted(slices.Values(offsets)) {
		page, err := c.reader.readPage(name, offset, buffer)
		if err != nil {
			return nil, err
		}
		if own, ok := versionOf(page); ok && own.lsn < c.self.flushed {
			all = append(all, difference{offset: offset, own: own, beyondEnd: len(page) < pgdata.PageSize})
		}
	}
	return all, nil
}

// keepDiffering returns those of the pages of which the peer has an intact version that the instance should have too.
// The LSN alone proves nothing: a standby takes that of an image for hint bits, which its primary need not.
func (c *comparison) keepDiffering(
	ctx context.Context, p *side, name string, suspects []difference,
) (differences []difference, err error) {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()

	for _, d := range suspects {
		page, err := p.session.ReadFile(ctx, name, d.offset, pgdata.PageSize)
		if err != nil {
			return nil, err
		}

		var verifier Verifier
		if p.session.Verifier != nil {
			verifier.Check(name, d.offset, page)
		}
		theirs, ok := versionOf(page)
		isLater := c.mustHave(theirs.lsn) && theirs.lsn > d.own.lsn
		if ok && len(verifier.suspects) == 0 && isLater && theirs.content != d.own.content {
			differences = append(differences, d)
		}
	}
	return differences, nil
}
