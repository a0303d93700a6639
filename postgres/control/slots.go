package control

import (
	"context"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// EnsureSlots creates a physical slot for each incarnation, reserving WAL immediately, and recreates slots
// invalidated by max_slot_wal_keep_size. It leaves other slots alone; see DropSlot. It stops at the first failure,
// which is model.CodeInvalid for an invalid incarnation.
func (i *Instance) EnsureSlots(ctx context.Context, incarnations []model.Incarnation) error {
	for _, incarnation := range incarnations {
		if !incarnation.Valid() {
			return model.Errorf(model.CodeInvalid, "invalid incarnation %q", incarnation)
		}

		err := i.exec(ctx, `select pg_drop_replication_slot(slot_name) from pg_replication_slots
			where slot_name = $1 and wal_status = 'lost' and active_pid is null`, incarnation.Slot())
		if err != nil {
			return err
		}

		err = i.exec(ctx, `select pg_create_physical_replication_slot($1, true)
			where not exists (select from pg_replication_slots where slot_name = $1)`, incarnation.Slot())
		if err != nil {
			return err
		}
	}
	return nil
}

// Slots returns the restart_lsn of each member's slot, or 0 for an invalidated slot.
func (i *Instance) Slots(ctx context.Context) (map[model.Incarnation]model.LSN, error) {
	rows, err := i.queryStrings(ctx, `select slot_name || ' ' || coalesce(restart_lsn, '0/0') from pg_replication_slots
		where slot_type = 'physical' and slot_name ~ '^pgctl_[a-z0-9]{8}$'`)
	if err != nil {
		return nil, err
	}

	slots := map[model.Incarnation]model.LSN{}
	for _, row := range rows {
		name, text, _ := strings.Cut(strings.TrimPrefix(row, "pgctl_"), " ")
		lsn, err := model.ParseLSN(text)
		if err != nil {
			return nil, err
		}
		slots[model.Incarnation(name)] = lsn
	}
	return slots, nil
}

// AdvanceSlot advances a member's slot, at most to this instance's flush position, or replay position on a
// standby. It does nothing if the slot is missing, active, invalidated or already further ahead.
func (i *Instance) AdvanceSlot(ctx context.Context, incarnation model.Incarnation, to model.LSN) error {
	return i.exec(ctx, `select pg_replication_slot_advance(slot_name, least($2::pg_lsn, e)) from pg_replication_slots,
		(select case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end e) x
		where slot_name = $1 and active_pid is null and wal_status <> 'lost' and restart_lsn < least($2::pg_lsn, e)`,
		incarnation.Slot(), to.String())
}

// DropSlot drops a member's slot if it exists, terminating any WAL sender that holds it. It fails if the slot is still
// in use after 100 attempts.
func (i *Instance) DropSlot(ctx context.Context, incarnation model.Incarnation) error {
	return i.exec(ctx, dropSlotSQL(incarnation.Slot()))
}

// dropSlotSQL fills in dropSQL, since DO takes no parameters. The name of a slot needs no escaping.
func dropSlotSQL(name string) string { return strings.ReplaceAll(dropSQL, "$slot", "'"+name+"'") }

// dropSQL retries inside PostgreSQL in order to drop the slot before the standby reconnects.
const dropSQL = `do $$ begin
	for n in 1..100 loop
		perform pg_terminate_backend(active_pid) from pg_replication_slots
			where slot_name = $slot and active_pid is not null;
		begin
			perform pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $slot;
			return;
		exception when object_in_use then
			perform pg_sleep(0.002);
		end;
	end loop;
	raise 'replication slot % is still active', $slot;
end $$`

// SlotBlockingVacuum returns the slot with the oldest xmin or catalog_xmin if its age exceeds the given
// number of transactions, and "" otherwise.
func (i *Instance) SlotBlockingVacuum(ctx context.Context, transactions int) (string, error) {
	slots, err := i.queryStrings(ctx, `select slot_name::text
		from pg_replication_slots, greatest(age(xmin), age(catalog_xmin)) old
		where old > $1 order by old desc limit 1`, transactions)
	return strings.Join(slots, ""), err
}
