package objectcopy

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/postgres/dump"
	"github.com/pgctl/pgctl/postgres/session"
)

// copier carries out steps in the cluster, and remembers those that it has skipped.
type copier struct {
	DumpRestore
	Result
	database      string // its name on both sides
	scratch, live side
	regionSQL     string // applies the session.Regional settings of clients to a transaction
	absent        map[dump.Key]omission
}

func (c *copier) skip(o omission) {
	c.omissions = append(c.omissions, o)
	if !o.IsAnnotation() {
		c.absent[o.Key()] = o
	}
}

// carryOut tries steps phase by phase. It returns an error only if no further step could succeed.
func (c *copier) carryOut(ctx context.Context, steps []step) error {
	for p := range phaseLast + 1 {
		due, _ := partition(steps, func(s step) bool { return s.phase == p })
		if err := c.settle(ctx, due); err != nil {
			return err
		}
	}
	return nil
}

// settle repeats the steps that fail as long as later ones succeed. A dump does not know what a function reads: PostGIS
// needs a row in its table to create a column with that SRID, and a materialized view needs another to be populated.
func (c *copier) settle(ctx context.Context, steps []step) error {
	earlier := len(c.omissions)
	for {
		progressed := false
		for _, s := range steps {
			done, err := c.try(ctx, s)
			if err != nil {
				return fmt.Errorf("failed to restore %s: %w", s, err)
			}
			progressed = progressed || (done && len(c.omissions) > earlier)
		}

		if !progressed {
			return nil
		}
		steps = c.takeOmissions(earlier)
	}
}

// takeOmissions forgets the omissions from an index on, and returns their steps.
func (c *copier) takeOmissions(from int) (steps []step) {
	for _, o := range c.omissions[from:] {
		steps = append(steps, o.step)
		delete(c.absent, o.Key())
	}
	c.omissions = c.omissions[:from]
	return steps
}

func (c *copier) try(ctx context.Context, s step) (done bool, err error) {
	for _, key := range slices.Concat([]dump.Key{s.relation.Key()}, s.Requires) {
		if needed, isAbsent := c.absent[key]; isAbsent {
			implied := key == s.relation.Key() || s.IsAnnotation() || s.Is(kindValidation)
			c.skip(omission{step: s, reason: "it needs " + needed.String(), implied: implied})
			return false, nil
		}
	}

	err = c.live.Atomically(ctx, func() error { return c.apply(ctx, s) })
	if reason, refused := refusal(err); refused && ctx.Err() == nil {
		c.skip(omission{step: s, reason: reason, failed: true})
		return false, nil
	}
	return err == nil, err
}

func (c *copier) apply(ctx context.Context, s step) (err error) {
	switch {
	case s.Is("EXTENSION"):
		return c.createExtension(ctx, s)
	case s.builder == "":
		err = c.live.Run(ctx, unquoted(s.Create+s.SetOwner()))
	default:
		err = c.applyAsOwner(ctx, s)
	}

	if err == nil && (dump.IsRelation(s.Entry) || s.Is(kindMembership)) {
		return c.live.ResetPrivileges(ctx, s.Quoted())
	}
	return err
}

func (c *copier) applyAsOwner(ctx context.Context, s step) error {
	var relation string
	if s.relation.Kind != "" && !dump.IsRelation(s.Entry) {
		relation = s.relation.Quoted()
	}
	owner, err := c.live.OwnerOf(ctx, relation, s.builder)
	if err != nil {
		return err
	}

	settings := storageSQL(s.Entry)
	if s.Is(kindRows, kindValidation, kindRefresh) && !owner.Superuser { // functions often name no schemas
		settings = "set search_path = pg_catalog, public, " + session.Quote(s.Schema) + ", pg_temp;"
	}
	if s.Is(kindRefresh, kindValidation) && s.phase >= phaseKeys { // it has a transaction of its own
		settings += c.regionSQL + "set local row_security = on;"
	}
	const reset = "; reset default_table_access_method"
	run := func(sql string) error { return c.live.RunWithLoans(ctx, owner, s.loans, unquoted(settings+sql+reset)) }

	if s.Is(kindRows) {
		return c.copyRows(ctx, relation, owner, run)
	}
	if len(s.joined) > 0 {
		return c.applyForeignKey(ctx, s, owner, run)
	}
	// The session's own role stands in for any superuser.
	if err := run(s.Create); err != nil || (!s.Is("STATISTICS") && !owner.Superuser) {
		return err
	}
	return c.live.Run(ctx, s.SetOwner())
}

// storageSQL returns the settings that e.Create relies on.
func storageSQL(e dump.Entry) string {
	return "SET default_tablespace = " + session.Literal(e.Tablespace) +
		"; SET default_table_access_method = " + session.Literal(cmp.Or(e.AccessMethod, "heap")) + ";\n"
}

// applyForeignKey adds or validates one, and bounds the time for which that holds up tables that are in use. Policies
// that are forced on the owner would hide rows from the validation.
func (c *copier) applyForeignKey(ctx context.Context, s step, owner session.Role, asOwner func(string) error) error {
	joined := s.joined
	if owner.Superuser {
		joined = nil
	}
	forced, err := c.live.ForcingPolicies(ctx, joined)
	if err != nil {
		return err
	}

	if c.Table != "" && (s.Is("FK CONSTRAINT") || len(forced) > 0) {
		if err := c.live.Run(ctx, "set local lock_timeout = '2s'; set local statement_timeout = '10s'"); err != nil {
			return err
		}
	}
	return c.live.WithoutForcedPolicies(ctx, forced, func() error { return asOwner(s.Create) })
}
