package disks

import (
	"context"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/system/userfs"
)

func TestChooseVictims(t *testing.T) {
	holders := []holder{
		{pid: 1, bytes: mib, files: 3000},
		{pid: 2, bytes: 40 * mib, files: 1},
		{pid: 3, bytes: 50 * mib, files: 1},
		{pid: 4, bytes: 5 * gib, files: 5, device: 1},
		{pid: 5, bytes: 40 * mib, files: 1, device: 1},
	}
	for name, c := range map[string]struct {
		budget disk.Budget
		device device
		want   []int
	}{
		"room":                {budget: disk.Budget{Size: 8 * gib, Free: 300 * mib}},
		"unknown size":        {},
		"all but small ones":  {budget: disk.Budget{Size: 8 * gib, Free: 200 * mib}, want: []int{3, 2}},
		"before thin clones":  {budget: disk.Budget{Size: 8 * gib, Free: 2100 * mib, Clones: true}, want: []int{3, 2}},
		"a huge one suffices": {budget: disk.Budget{Size: 8 * gib}, device: 1, want: []int{4}},
		"inodes":              {budget: disk.Budget{Size: 8 * gib, Free: gib, Inodes: 1e5, FreeInodes: 900}, want: []int{1}},
	} {
		var got []int
		for _, h := range chooseVictims(c.budget, c.device, holders) {
			got = append(got, h.pid)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: victims = %v, want %v", name, got, c.want)
		}
	}
}

// Not even a query that only reads is canceled, since the signal could reach the next commit of its session.
func TestStopSessions(t *testing.T) {
	const (
		sorted     = "select pg_sleep(600), 'hunter2' from (select n from numbers order by -n offset 0) s"
		parallel   = "set parallel_setup_cost = 0; set parallel_tuple_cost = 0; set parallel_leader_participation = off;"
		terminated = "SQLSTATE 57P01"
	)
	for _, version := range pgtest.Versions(t) {
		t.Run(version.Version, func(t *testing.T) {
			settings := []string{"work_mem=64kB", "min_parallel_table_scan_size=0"}
			s := pgtest.Start(t, pgtest.Options{Version: version, Settings: settings})
			s.SQL("create table numbers as select generate_series(1, 50000) n; analyze numbers")

			for _, sql := range []string{sorted, parallel + sorted, "insert into numbers values (0);" + sorted} {
				client := connect(t, s)
				result := make(chan error)
				go func() { result <- client.PgConn().Exec(t.Context(), sql).Close() }()
				stopHolders(t, s)
				if err := <-result; err == nil || !strings.Contains(err.Error(), terminated) {
					t.Errorf("%s: %v, want %s", sql, err, terminated)
				}
			}

			_, err := connect(t, s).Exec(t.Context(), "declare c cursor with hold for select 'hunter2' from numbers")
			must(t, err)
			stopHolders(t, s)

			_, err = connect(t, s).Exec(t.Context(), "set temp_file_limit = 0;"+sorted)
			if !regexp.MustCompile(temporaryError).MatchString(strings.TrimPrefix(err.Error(), "ERROR: ")) {
				t.Errorf("the pattern misses %q", err)
			}
		})
	}
}

func connect(t *testing.T, s *pgtest.Server) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), s.DSN())
	must(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// stopHolders waits for temporary files, stops the one session that has them, and waits until they are gone.
func stopHolders(t *testing.T, s *pgtest.Server) {
	t.Helper()
	dir := filepath.Join(s.SQL("show data_directory"), "base/pgsql_tmp")
	var holders []holder
	for len(holders) == 0 {
		time.Sleep(minPause)
		holders = listHolders(userfs.Own, dir, holder{})
	}

	stopped, err := stopSessions(t.Context(), connect(t, s), holders)
	if err != nil || len(stopped) != 1 {
		t.Fatalf("stopped %v: %v", stopped, err)
	}

	message := stopped[0].describe("shop-0", "was stopped")
	if !strings.Contains(message, "from numbers") || strings.Contains(message, "hunter2") {
		t.Errorf("the event says: %s", message)
	}
	for !isEmpty(userfs.Own, dir) {
		time.Sleep(minPause)
	}
}

func FuzzLoggedQuery(f *testing.F) {
	f.Add("ann@example.com", "select 1\nfrom t")
	f.Fuzz(func(t *testing.T, role, text string) {
		entry := api.LogEntry{Session: role + "@shop psql", Details: "CONTEXT:  parallel worker\nSTATEMENT:  " + text}
		got := loggedQuery(entry)
		if slices.Equal(strings.Fields(role), []string{role}) && got != (query{role, "shop", text}) {
			t.Errorf("%+v gives %+v", entry, got)
		}
	})
}
