package control

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// SlotStatus describes a replication slot that is not a member's.
type SlotStatus struct {
	model.Slot
	Name     string
	Restart  string // restart_lsn; empty if the slot retains no WAL
	Active   bool
	Lost     bool // invalidated
	HasXmin  bool
	Failover bool
	Synced   bool
}

// otherSlots reads failover and synced through JSON, because they exist only from PostgreSQL 17 on.
func otherSlots(ctx context.Context, conn *pgx.Conn) (map[string]SlotStatus, error) {
	rows, _ := conn.Query(ctx, `select coalesce(database, ''), coalesce(plugin, ''), slot_name,
		coalesce(restart_lsn::text, ''), active, wal_status is not distinct from 'lost',
		xmin is not null or catalog_xmin is not null, j @> '{"failover": true}', j @> '{"synced": true}'
		from pg_replication_slots s, to_jsonb(s) j where slot_name !~ '^pgctl_'`) // rows has the error
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[SlotStatus])

	slots := map[string]SlotStatus{}
	for _, s := range list {
		slots[s.Name] = s
	}
	return slots, err
}

// PermanentSlots maintains the slots that a spec declares, on a connection of its own. Call Close when done. Its
// methods return the errors of pgx, and have no timeout other than ctx.
type PermanentSlots struct {
	Existing map[string]SlotStatus // by name, as of OpenPermanentSlots

	pg   *Instance
	conn *pgx.Conn
}

// OpenPermanentSlots connects and reads the existing slots.
func (i *Instance) OpenPermanentSlots(ctx context.Context) (*PermanentSlots, error) {
	conn, err := i.Connect(ctx, "postgres")
	if err != nil {
		return nil, err
	}
	existing, err := otherSlots(ctx, conn)
	if err != nil {
		return nil, errors.Join(err, closeConn(conn))
	}
	return &PermanentSlots{Existing: existing, pg: i, conn: conn}, nil
}

// Close closes the connection.
func (p *PermanentSlots) Close() error { return closeConn(p.conn) }

// Drop drops a slot and disconnects its consumer. It leaves a synchronized slot to the slot sync worker. It fails if
// the slot is still in use after 100 attempts.
func (p *PermanentSlots) Drop(ctx context.Context, name string) error {
	if s, ok := p.Existing[name]; !ok || s.Synced {
		return nil
	}

	if _, err := p.conn.Exec(ctx, dropSlotSQL(name)); err != nil {
		return err
	}
	delete(p.Existing, name)
	return nil
}

// Ensure creates a slot that is missing, and replaces an invalidated physical one. It reports whether it did. A
// logical slot needs a primary, and is left for a later call while its database or logical decoding is missing.
//
// It fails without a change for a reserved name, and for an existing slot that differs from slot, or is logical and
// invalidated or without failover.
func (p *PermanentSlots) Ensure(ctx context.Context, name string, slot model.Slot) (created bool, err error) {
	s, exists := p.Existing[name]
	failover := p.pg.Version.Major >= config.FailoverSlotsMajor
	switch {
	case strings.HasPrefix(name, "pgctl_"):
		return false, errors.New("the prefix pgctl_ is reserved")
	case !exists:
	case s.Slot != slot:
		return false, errors.New("a slot of that name exists with another type, database or plugin")
	case slot.Logical() && s.Lost:
		return false, errors.New("the slot is invalidated; drop it with SQL and resynchronize its consumer")
	case slot.Logical() && failover && !s.Failover:
		return false, errors.New("the slot was created without failover, and would not follow the primary")
	case !s.Lost:
		return false, nil
	}

	if !slot.Logical() {
		if err := p.Drop(ctx, name); err != nil {
			return false, err
		}
		_, err = p.conn.Exec(ctx, "select pg_create_physical_replication_slot($1, true)", name)
		return err == nil, err
	}

	var ready bool
	err = p.conn.QueryRow(ctx, `select current_setting('wal_level') = 'logical'
		and exists (select from pg_database where datname = $1)`, slot.Database).Scan(&ready)
	if !ready {
		return false, err
	}

	conn, err := p.pg.Connect(ctx, slot.Database)
	if err != nil {
		return false, err
	}
	sql := "select pg_create_logical_replication_slot($1, $2)"
	if failover {
		sql = "select pg_create_logical_replication_slot($1, $2, failover => true)"
	}
	_, err = conn.Exec(ctx, sql, name, slot.Plugin) // waits for running transactions to end
	return err == nil, errors.Join(err, closeConn(conn))
}

// Follow advances a standby's unused physical slots to their positions on upstream, so that it retains the WAL that
// their consumers need after a promotion, and no more. It stops at the first slot that fails, and names it in the
// error.
func (p *PermanentSlots) Follow(ctx context.Context, upstream config.Upstream, names []string) error {
	conn, err := dialMember(ctx, upstream)
	if err != nil {
		return err
	}
	remote, err := otherSlots(ctx, conn)
	if err := errors.Join(err, closeConn(conn)); err != nil {
		return err
	}

	for _, name := range names {
		local, exists := p.Existing[name]
		if !exists || local.Logical() || local.Active || remote[name].Restart == "" {
			continue
		}

		_, err := p.conn.Exec(ctx, `select pg_replication_slot_advance(slot_name, target)
			from pg_replication_slots, least($2::pg_lsn, pg_last_wal_replay_lsn()) target
			where slot_name = $1 and active_pid is null and restart_lsn < target and pg_is_in_recovery()`,
			name, remote[name].Restart)
		if err == nil && local.HasXmin { // left from this instance's time as the primary
			err = p.pg.clearSlotXmin(ctx, name)
		}
		if err != nil {
			return fmt.Errorf("slot %s: %w", name, err)
		}
	}
	return nil
}
