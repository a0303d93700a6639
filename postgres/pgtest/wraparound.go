package pgtest

import (
	"path/filepath"
	"testing"
)

// UseUpXIDsSQL takes the transaction IDs that SkipXIDs has left, and so ends with an error.
const UseUpXIDsSQL = `do $$ begin
	perform set_config('client_min_messages', 'error', false), set_config('log_min_messages', 'error', false);
	commit;
	for n in 1..100000 loop perform pg_current_xact_id(); rollback; end loop;
	end $$`

// FrozenToSlotSQL tells whether autovacuum has freed all the IDs that it can while the only logical slot exists.
const FrozenToSlotSQL = `select bool_and(datfrozenxid = catalog_xmin) from pg_database, pg_replication_slots
	where slot_type = 'logical'`

// SkipXIDs leaves a young data directory, which was shut down cleanly, about 15,000 transaction IDs. It needs something
// that holds the horizon, such as a logical slot, or else autovacuum frees the others.
func SkipXIDs(t testing.TB, bin, data string) {
	t.Helper()
	Output(t, Command(t, filepath.Join(bin, "pg_resetwal"), "-x", "2144468992", data))
	Output(t, Command(t, "truncate", "-s", "256K", filepath.Join(data, "pg_xact", "07FD")))
	// pg_resetwal has recorded wal_level=minimal in pg_control.
	Output(t, Command(t, filepath.Join(bin, "postgres"), "--single", "-D", data, "postgres"))
}
