package datacopy

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/reserve"
)

// startPair starts a primary with checksums and the tablespace space, and a standby.
func startPair(t *testing.T, version model.PostgresVersion) (primary, standby *pgtest.Server) {
	t.Helper()
	primary = pgtest.Start(t, pgtest.Options{
		Version:  version,
		InitDB:   []string{"--data-checksums", "--wal-segsize=1"},
		Settings: []string{"allow_in_place_tablespaces=on", "autovacuum=off", "wal_keep_size=1GB"},
	})
	standby = primary.StartStandby()
	primary.SQL("create tablespace space location ''")
	return primary, standby
}

func awaitReplay(t *testing.T, primary, standby *pgtest.Server) {
	t.Helper()
	sql := "select pg_last_wal_replay_lsn() >= '" + primary.SQL("select pg_current_wal_flush_lsn()") + "'"
	eventually.True(t, "the standby has replayed the WAL", func() bool { return standby.SQL(sql) == "t" })
}

func TestCopyThatWALCannotRepair(t *testing.T) {
	const create = "create database new template old strategy file_copy;"
	cases := []struct {
		name, script string
		want         error
	}{
		{"move", "alter database old set tablespace space", wal.ErrUnrepairable},
		{"changed template", create + "\n\\c old\ncreate table later ()", wal.ErrUnrepairable},
		{"dropped template", create + "drop database old", wal.ErrUnrepairable},
		{"unchanged template", create + "\n\\c new\ncreate table later ()", nil},
		{"logged copy", "create database new template old; drop database old", nil},
	}

	for _, version := range pgtest.Versions(t) {
		primary, standby := startPair(t, version)
		dir := pgtest.TempDir(t)
		for i, c := range append(cases, cases[0]) {
			source := primary
			if i%2 == 1 {
				source = standby
			}
			t.Run(fmt.Sprint(version.Major, " ", c.name), func(t *testing.T) {
				primary.SQL("drop database if exists new; drop database if exists old; create database old strategy file_copy")
				awaitReplay(t, primary, standby)
				session, err := Connect(t.Context(), source.DSN())
				if err := errors.Join(err, os.RemoveAll(dir+"/pg_tblspc")); err != nil {
					t.Fatal(err)
				}
				defer session.Close()

				transfer := &Transfer{
					Target:   Target{Dir: dir, Link: func(Extent) string { return "" }, Scratch: true},
					Source:   session,
					Progress: func(int64, int64) {},
					CheckSpace: func(reserve.Need) error { // the files have been listed
						primary.SQL(c.script)
						flush(t, primary, standby)
						return nil
					},
				}
				if _, _, err := transfer.Run(t.Context()); !errors.Is(err, c.want) {
					t.Errorf("the copy: %v, want %v", err, c.want)
				}

				transfer.CheckSpace = nil
				if _, _, err := transfer.Run(t.Context()); err != nil {
					t.Errorf("the next copy: %v", err)
				}
			})
		}
	}
}
