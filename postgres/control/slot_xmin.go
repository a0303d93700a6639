package control

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// ClearSlotXmins clears xmin and catalog_xmin of the given members' inactive slots, which go on retaining
// WAL. A former primary keeps these horizons; with hot_standby_feedback it would pass them on and hold back
// VACUUM on the new primary forever. It stops at the first slot that fails.
func (i *Instance) ClearSlotXmins(ctx context.Context, incarnations []model.Incarnation) error {
	var names []string
	for _, incarnation := range incarnations {
		names = append(names, incarnation.Slot())
	}
	idle, err := i.queryStrings(ctx, `select slot_name::text from pg_replication_slots
		where slot_name = any ($1) and slot_type = 'physical' and active_pid is null and wal_status <> 'lost'
		and (xmin is not null or catalog_xmin is not null)`, names)
	if err != nil {
		return err
	}

	for _, slot := range idle {
		if err := i.clearSlotXmin(ctx, slot); err != nil {
			return err
		}
	}
	return nil
}

// clearSlotXmin briefly streams from the slot and sends empty hot standby feedback, because no SQL function
// resets a slot's xmin. See "Streaming Replication Protocol" in the PostgreSQL manual.
func (i *Instance) clearSlotXmin(ctx context.Context, slot string) error {
	ctx, cancel := context.WithTimeout(ctx, i.exchangeTimeout())
	defer cancel()

	conn, err := i.dial(ctx, "postgres", session.Agent("pgctl-agent", i.Version.Major).InWALSender())
	if err != nil {
		return err
	}
	defer func() { _ = closeConn(conn) }()

	var end string
	err = conn.QueryRow(ctx, `select (case when pg_is_in_recovery() then pg_last_wal_replay_lsn()
		else pg_current_wal_flush_lsn() end)::text`).Scan(&end)
	if err != nil {
		return err
	}

	wire := conn.PgConn().Frontend()
	wire.Send(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION SLOT %s PHYSICAL %s", slot, end)})
	if err := wire.Flush(); err != nil {
		return err
	}

	const feedback = 1 + 8 + 4*4 // message type, time, xmin and catalog_xmin with their epochs; 0 means none
	sent := false
	for {
		message, err := conn.PgConn().ReceiveMessage(ctx)
		if err != nil {
			return fmt.Errorf("clear xmin of slot %s: %w", slot, err)
		}

		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return fmt.Errorf("clear xmin of slot %s: %s", slot, m.Message)
		case *pgproto3.CopyBothResponse:
			wire.Send(&pgproto3.CopyData{Data: append([]byte{'h'}, make([]byte, feedback-1)...)})
			wire.Send(&pgproto3.CopyDone{})
			sent = true
			if err := wire.Flush(); err != nil {
				return err
			}
		case *pgproto3.ReadyForQuery:
			if !sent {
				err = errors.New("START_REPLICATION did not start streaming")
			}
			return err
		}
	}
}
