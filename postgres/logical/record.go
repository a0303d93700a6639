package logical

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"time"

	"github.com/pgctl/pgctl/postgres/dump"
	"github.com/pgctl/pgctl/postgres/session"
)

// record is what a database of To has received. It is kept in that database, so that a crash sets both back alike. It
// is the comment of an empty publication, since a table would reach the consumers of a publication FOR ALL TABLES.
type record struct {
	Schema   string             // the fingerprint of From up to which all DDL has been followed
	Entries  map[string]string  // the versions of the entries of From's dump, by their IDs
	Absent   map[string]bool    // the IDs of those that To lacked when it became the subscriber, and goes without
	Tables   map[string]string  // the stamps that published tables had when they were copied
	Compared map[string]bool    // the fully replicated ones that have been found equal since
	Trials   map[string]measure // of the tables that a cutover may have to copy
}

// measure is how long the copy of a table has taken.
type measure struct {
	Rows int64
	Took time.Duration
}

func newRecord() *record {
	return &record{
		Entries:  map[string]string{},
		Absent:   map[string]bool{},
		Tables:   map[string]string{},
		Compared: map[string]bool{},
		Trials:   map[string]measure{},
	}
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

func idOf(e dump.Entry) string { return shortHash(string(e.Key())) }

// versionOf changes with the definition. A constraint that was dropped and added again has a new version too, since
// the changes in between may violate it.
func versionOf(e dump.Entry) string {
	if e.Is("CONSTRAINT", "EXTENSION") {
		return shortHash(e.Create + e.OID)
	}
	return shortHash(e.Create + e.Owner + e.AccessMethod)
}

func (r *record) knows(e dump.Entry) bool { return r.Entries[idOf(e)] != "" }

func (r *record) isOutdated(e dump.Entry) bool {
	return r.knows(e) && r.Entries[idOf(e)] != versionOf(e)
}

func (r *record) learn(entries ...dump.Entry) {
	for _, e := range entries {
		r.Entries[idOf(e)] = versionOf(e)
	}
}

// isStale reports whether t should be published, but To may lack some of its changes.
func (r *record) isStale(t table) bool {
	return t.Replication != t.Published || (t.Replication != noChanges && r.Tables[t.Name] != t.stamp())
}

func (l Link) recordName() string { return l.Name + "_record" }

// recordSQL is the record whose name is $1, as JSON.
const recordSQL = "(select obj_description(oid, 'pg_publication')::json from pg_publication where pubname = $1)"

var errNoRecord = errors.New("the subscriber has no record of what it has received")

func (l Link) loadRecord(ctx context.Context, to *client) (*record, error) {
	r, err := scalar[*record](ctx, to, "select "+recordSQL, l.recordName())
	if err == nil && r == nil {
		return nil, errNoRecord
	}
	return r, err
}

// followedSchema returns only record.Schema, since the whole record may be too large for the daemon.
func (l Link) followedSchema(ctx context.Context, to *client) (string, error) {
	schema, err := scalar[*string](ctx, to, "select "+recordSQL+"->>'Schema'", l.recordName())
	if err != nil {
		return "", err
	}
	if schema == nil {
		return "", errNoRecord
	}
	return *schema, nil
}

// saveRecord writes nothing if To has the same one.
func (l Link) saveRecord(ctx context.Context, to *client, r *record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	stored, err := scalar[string](ctx, to, "select coalesce("+recordSQL+"::text, '')", l.recordName())
	if err != nil || stored == string(text) {
		return err
	}

	sql := "comment on publication " + l.recordName() + " is " + session.Literal(string(text))
	if stored == "" {
		sql = "create publication " + l.recordName() + " with (publish = ''); " + sql
	}
	return to.wrap(to.exec(ctx, sql))
}
