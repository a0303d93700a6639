package roles

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

// A ledger lists what pgctl has set because the manifest said so, in order to take back that and nothing else.
//
// It is stored as the comment of config.AgentRole. There, it follows the roles through failovers, restores and
// upgrades, is in no database's dump, and can be changed only by a superuser. The keys must remain stable.
type ledger struct {
	Cluster string  `json:"cluster"`
	Entries []entry `json:"entries"`
}

// An entry is written before the change that it describes.
type entry struct {
	fact
	Made   string `json:"made"`
	Before string `json:"before,omitempty"`
	// Lasting means that the fact stays if its role leaves the manifest, as the roles of a prepared database do.
	Lasting bool `json:"lasting,omitempty"`
}

// parseLedger returns an empty ledger for any other comment.
func parseLedger(comment string) (l ledger) {
	if json.Unmarshal([]byte(comment), &l) != nil {
		return ledger{}
	}
	return l
}

// settle returns the entries that are needed once s is in effect, and those that are to be taken back.
func (c *catalog) settle(s Spec) (needed, obsolete []entry) {
	recorded := map[fact]entry{}
	for _, e := range c.ledger.Entries {
		recorded[e.fact] = e
	}

	wanted := map[fact]bool{}
	for _, a := range s.assignments() {
		current := c.valueOf(a.fact)
		e, isRecorded := recorded[a.fact]
		if !isRecorded {
			e = entry{fact: a.fact, Before: current}
		}
		if a.Kind == settingFact && redact.Parameter(a.Name, e.Before) != e.Before { // every role can read the ledger
			e.Before = ""
		}
		if !a.holdsFor(current) {
			e.Made = a.value
		}
		e.Lasting = !s.revocable[a.fact]

		if e.Made != "" && !wanted[a.fact] {
			needed = append(needed, e)
		}
		wanted[a.fact] = true
	}

	for _, e := range c.ledger.Entries {
		_, isDeclared := s.Users[e.Role]
		switch {
		case wanted[e.fact]:
		case c.valueOf(e.fact) != e.Made: // somebody else has changed it since
		case c.ledger.Cluster != s.Cluster: // a clone keeps what it has inherited
		case e.Lasting && !isDeclared:
			needed = append(needed, e)
		default:
			obsolete = append(obsolete, e)
		}
	}
	return needed, obsolete
}

// record reports whether the stored ledger has these entries. It writes it only if they differ.
func (e *editor) record(ctx context.Context, cluster string, entries []entry) bool {
	if slices.Equal(entries, e.ledger.Entries) && (len(entries) == 0 || cluster == e.ledger.Cluster) {
		return true
	}

	next := ledger{Cluster: cluster, Entries: entries}
	text, _ := json.Marshal(next) // it has only strings and booleans
	sql := "comment on role " + config.AgentRole + " is " + session.Literal(string(text))
	if !e.exec(ctx, "role "+config.AgentRole, sql) {
		return false
	}
	e.ledger = next
	return true
}

// takeBack restores the former values, and returns the entries for which that has failed. It leaves groups to the end,
// when they have lost their members.
func (e *editor) takeBack(ctx context.Context, obsolete []entry) (left []entry) {
	for _, o := range obsolete {
		if o.Kind == groupFact || !e.set(ctx, assignment{o.fact, o.Before}) {
			left = append(left, o)
		}
	}
	return left
}
