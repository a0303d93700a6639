package e2e

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
)

// A logical slot's consumer resumes after a switchover and after a failover. It receives every row, and none
// that the failover discards.
func TestLogicalSlotFailover(t *testing.T) {
	rareCase(t, "logical")

	version := installNewest(t)
	logical := `{version: "` + version + `", parameters: {wal_level: logical}}`
	apply(t, strings.NewReplacer("app: []", "app: [replication]", `{version: "15"}`, logical).
		Replace(manifest("feed", 3)))
	waitHealthy(t, "feed", 2)
	r := &slotReader{dsn: dsn(t, "feed"), rows: map[int64]bool{}}
	r.mustExec(t, "select pg_create_logical_replication_slot('feed', 'test_decoding', false, false, true)")
	w := startWriter(t, "feed")
	waitForWrites(t, w)
	ctx, stop := context.WithCancel(t.Context())
	var reading sync.WaitGroup
	reading.Go(func() { r.read(ctx) })
	defer reading.Wait()
	defer stop()

	waitSlotSynced(t, "feed")
	mustRun(t, "switchover", "feed", "--yes")
	waitForWrites(t, w)
	r.waitForRows(t)
	waitSlotSynced(t, "feed") // includes the former primary, which keeps its own slot

	second, _ := primaryOf(t, "feed")
	killPostmaster(t, "feed", second)
	waitForWrites(t, w)
	r.waitForRows(t)
	if third, _ := primaryOf(t, "feed"); third == second {
		t.Errorf("%s is still the primary", second)
	}
	waitHealthy(t, "feed", 2) // exercises the newest pg_rewind
	checkNoDataLoss(t, w)
	r.checkComplete(t)
	stop()
	reading.Wait()
	purgeCluster(t, "feed")
}

// waitSlotSynced waits until every standby has a persistent synchronized slot. The slot sync worker sleeps
// for up to 30 seconds, so each poll wakes it with a reload.
func waitSlotSynced(t *testing.T, cluster string) {
	t.Helper()
	defer waitHealthy(t, cluster, 2)
	primary, _ := primaryOf(t, cluster)
	for _, i := range getJSON[api.ClusterDetail](t, "show", cluster).Instances {
		if i.Name == primary {
			continue
		}
		eventually(t, i.Name+" has synchronized the slot", func() (bool, string) {
			conn := connectAsAgent(t, cluster, i.Name)
			defer conn.Close(t.Context())
			logStandbySnapshot(t, cluster, primary)
			var slots string
			err := conn.QueryRow(t.Context(),
				"select coalesce(string_agg(s::text, ' '), '') from pg_replication_slots s, pg_reload_conf()",
			).Scan(&slots)
			ready := false
			if err == nil {
				err = conn.QueryRow(t.Context(),
					"select exists (select from pg_replication_slots where failover and not temporary)").Scan(&ready)
			}
			return ready, fmt.Sprint(slots, err)
		})
	}
}

// logStandbySnapshot logs the running-transactions record that slot synchronization waits for. PostgreSQL
// otherwise does so only every 15 seconds.
func logStandbySnapshot(t *testing.T, cluster, primary string) {
	t.Helper()
	conn := connectAsAgent(t, cluster, primary)
	defer conn.Close(t.Context())
	if _, err := conn.Exec(t.Context(), "select pg_log_standby_snapshot()"); err != nil {
		t.Fatal(err)
	}
}

// slotReader consumes a logical slot across failovers, confirming changes only after it has recorded them.
type slotReader struct {
	dsn string

	mu   sync.Mutex
	rows map[int64]bool
	err  error
}

func (r *slotReader) mustExec(t *testing.T, sql string) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), r.dsn)
	if err == nil {
		defer conn.Close(t.Context())
		_, err = conn.Exec(t.Context(), sql)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// read consumes changes until ctx is canceled, reconnecting after errors.
func (r *slotReader) read(ctx context.Context) {
	for ctx.Err() == nil {
		conn, err := pgx.Connect(ctx, r.dsn)
		if err == nil {
			for err == nil {
				err = r.next(ctx, conn)
			}
			_ = conn.Close(context.WithoutCancel(ctx)) // it may be broken
		}
		r.mu.Lock()
		r.err = err
		r.mu.Unlock()
		time.Sleep(50 * time.Millisecond)
	}
}

var insertPattern = regexp.MustCompile(`INSERT: id\[bigint\]:([0-9]+)`)

// next records one batch of changes and advances the slot.
func (r *slotReader) next(ctx context.Context, conn *pgx.Conn) error {
	found, err := conn.Query(ctx, "select lsn::text, data from pg_logical_slot_peek_changes('feed', null, 1000)")
	if err != nil {
		return err
	}
	var lsn, data string
	var rows []int64
	_, err = pgx.ForEachRow(found, []any{&lsn, &data}, func() error {
		if m := insertPattern.FindStringSubmatch(data); m != nil {
			id, err := strconv.ParseInt(m[1], 10, 64)
			rows = append(rows, id)
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.mu.Lock()
	for _, id := range rows {
		r.rows[id] = true
	}
	r.mu.Unlock()
	if lsn == "" {
		time.Sleep(10 * time.Millisecond)
		return nil
	}
	_, err = conn.Exec(ctx, "select pg_replication_slot_advance('feed', $1::text::pg_lsn)", lsn)
	return err
}

func (r *slotReader) seen() (map[int64]bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.rows), r.err
}

// waitForRows waits until more rows have been read.
func (r *slotReader) waitForRows(t *testing.T) {
	t.Helper()
	before, _ := r.seen()
	eventually(t, "the reader makes progress", func() (bool, string) {
		current, err := r.seen()
		return len(current) > len(before)+20, fmt.Sprint(len(current), " rows; ", err)
	})
}

// checkComplete waits until every row of the table has been read, and checks that no other row was.
func (r *slotReader) checkComplete(t *testing.T) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), r.dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	found, err := conn.Query(t.Context(), "select id from pgctl_writer")
	if err != nil {
		t.Fatal(err)
	}
	stored, err := pgx.CollectRows(found, pgx.RowTo[int64])
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the reader has every row", func() (bool, string) {
		rows, err := r.seen()
		missing := 0
		for _, id := range stored {
			if !rows[id] {
				missing++
			}
		}
		return missing == 0, fmt.Sprint(missing, " of ", len(stored), " are missing; ", err)
	})
	rows, _ := r.seen()
	for _, id := range stored {
		delete(rows, id)
	}
	if len(rows) > 0 {
		t.Errorf("the reader received %d rows that are not in the table", len(rows))
	}
}
