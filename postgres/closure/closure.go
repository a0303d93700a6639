// Package closure records what the cutover of a logical import has changed to close a database of its source.
//
// The record is a line in the comment of that database. It is written in the transaction that revokes the grants, so no
// crash can part the two, and it is still there when the import and its cluster are gone.
package closure

import (
	"encoding/json"
	"slices"
	"strings"
)

// marker begins the line of a record.
const marker = "closed by pgctl: "

// IsClosedSQL is true in a database that has a record.
const IsClosedSQL = `exists (select from pg_database where datname = current_database()
	and strpos(shobj_description(oid, 'pg_database'), '` + marker + `') > 0)`

// Grant is one grant of CONNECT on a database.
type Grant struct {
	To        string `json:"to"`           // a role, or Public
	By        string `json:"by,omitempty"` // empty for the owner of the database
	Grantable bool   `json:"grantable,omitempty"`
}

// Public is the Grant.To of everybody. No role can have this name.
const Public = "public"

// Closer identifies an import at one moment.
type Closer struct {
	Import   string `json:"import"`   // the prefix of its links
	Revision uint64 `json:"revision"` // of its migration
}

// Record is what one cutover has changed in a database.
type Record struct {
	Closer
	Revoked  []Grant  `json:"revoked"`
	Kept     []string `json:"kept,omitempty"`     // the roles that got CONNECT instead
	ReadOnly bool     `json:"readOnly,omitempty"` // default_transaction_read_only was turned on
}

// State is what closing changes in a database.
type State struct {
	Comment string   // without the records
	Connect []Grant  // in the order of the catalog
	Records []Record // oldest first; several imports may have the same source
}

// Parse returns the state of a database. A line that is no valid record stays a part of the comment.
func Parse(comment string, connect []Grant) State {
	s := State{Connect: connect}
	lines := strings.Split(comment, "\n")
	for len(lines) > 0 {
		var r Record
		text, marked := strings.CutPrefix(lines[len(lines)-1], marker)
		if !marked || json.Unmarshal([]byte(text), &r) != nil {
			break
		}
		s.Records = slices.Insert(s.Records, 0, r)
		lines = lines[:len(lines)-1]
	}

	s.Comment = strings.Join(lines, "\n")
	return s
}

// FullComment returns the comment with the records, from which [Parse] reads them.
func (s State) FullComment() string {
	var lines []string
	if s.Comment != "" {
		lines = []string{s.Comment}
	}
	for _, r := range s.Records {
		text, _ := json.Marshal(r) // it has only strings and numbers
		lines = append(lines, marker+string(text))
	}
	return strings.Join(lines, "\n")
}

// Close returns the state in which only the kept roles may connect.
func (s State) Close(by Closer, kept []string, readOnly bool) State {
	r := Record{Closer: by, Revoked: s.Connect, Kept: kept, ReadOnly: readOnly}
	s.Records = append(slices.Clone(s.Records), r)
	s.Connect = nil
	for _, role := range kept {
		s.Connect = append(s.Connect, Grant{To: role})
	}
	return s
}

// Find returns the position of an import's record, or -1. It ignores one of a later revision, so that a host with an
// outdated view cannot undo a cutover that it does not know of.
func (s State) Find(by Closer) int {
	return slices.IndexFunc(s.Records, func(r Record) bool { return r.Import == by.Import && r.Revision <= by.Revision })
}

// Undo returns the state without the changes of a record, and whether the database is to take writes again. If another
// import has closed it since, it stays closed, and that import inherits what there is to undo.
func (s State) Undo(at int) (next State, writable bool) {
	r := s.Records[at]
	s.Records = slices.Delete(slices.Clone(s.Records), at, at+1)
	if at == len(s.Records) {
		s.Connect = r.restore(s.Connect)
		return s, r.ReadOnly
	}

	heir := &s.Records[at]
	heir.Revoked = r.restore(heir.Revoked)
	heir.ReadOnly = heir.ReadOnly || r.ReadOnly
	return s, false
}

// restore keeps what somebody has granted while the database was closed.
func (r Record) restore(current []Grant) []Grant {
	all := slices.Clone(r.Revoked)
	for _, g := range current {
		isKept := g == Grant{To: g.To} && slices.Contains(r.Kept, g.To)
		if !isKept && !slices.Contains(all, g) {
			all = append(all, g)
		}
	}
	return all
}

// Original returns the state without the changes of any record.
func (s State) Original() State {
	for len(s.Records) > 0 {
		s, _ = s.Undo(len(s.Records) - 1)
	}
	return s
}

// InGrantOrder returns the grants to the roles that exist, each after the one that entitles its grantor. The owner
// takes the place of a grantor that is gone or not entitled.
func InGrantOrder(grants []Grant, exists func(role string) bool) (ordered []Grant) {
	left := slices.DeleteFunc(slices.Clone(grants), func(g Grant) bool { return g.To != Public && !exists(g.To) })
	entitled := map[string]bool{"": true}
	for len(left) > 0 {
		at := slices.IndexFunc(left, func(g Grant) bool { return entitled[g.By] })
		if at < 0 {
			at = 0
			left[at].By = ""
		}

		g := left[at]
		entitled[g.To] = entitled[g.To] || g.Grantable
		ordered = append(ordered, g)
		left = slices.Delete(left, at, at+1)
	}
	return ordered
}
