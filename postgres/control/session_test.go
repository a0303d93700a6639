package control_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// Role and database defaults must not lock the agent or the members out.
func TestSessionIgnoresUserDefaults(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			c.startPrimary(n)
			n.must(n.sql(c.ctx, "create role poor"))
			for _, setting := range []string{
				"role = poor", "session_authorization = poor", "default_transaction_read_only = on",
				"default_transaction_isolation = serializable", "statement_timeout = 1", "idle_session_timeout = 1",
				"idle_in_transaction_session_timeout = 1", "search_path = public", "client_encoding = 'SJIS'",
				"standard_conforming_strings = off", "synchronous_commit = off", "quote_all_identifiers = on",
			} {
				if v.Major < 19 || setting != "standard_conforming_strings = off" { // which 19 refuses
					n.must(n.sql(c.ctx, "alter database postgres set "+setting))
				}
			}
			if p := n.ProbePrimary(c.ctx, n.Upstream("127.0.0.1", n.Port, "pgctl-probe")); p.Written == 0 {
				t.Errorf("probe: %+v", p)
			}
			n.must(n.sql(c.ctx, "alter role all set session_preload_libraries = 'missing'"))
			n.must(n.Close()) // force a new session
			n.until("answer", running)
			if h := n.HealthProbe(c.ctx); h.Unanswered {
				t.Errorf("%+v", h)
			}
			n.must(n.sql(c.ctx, "create table public.t (x int)"))

			conn, err := n.Connect(c.ctx, "template1")
			n.must(err)
			_, err = conn.Exec(c.ctx, "alter database postgres allow_connections false")
			n.must(errors.Join(err, conn.Close(c.ctx), n.Close()))
			n.until("respond with database postgres disabled", running)

			if _, mismatch, err := n.CompareCollations(c.ctx); err != nil || mismatch {
				t.Errorf("CompareCollations = %v, %v; want no mismatch", mismatch, err)
			}
			n.must(n.sql(c.ctx, "update pg_database set datcollversion = '1.2' where datname = 'template1'"))
			if _, mismatch, err := n.CompareCollations(c.ctx); err != nil || !mismatch {
				t.Errorf("CompareCollations = %v, %v; want a mismatch", mismatch, err)
			}
		})
	}
}

func TestObserveAfterCanceledPrepare(t *testing.T) {
	t.Parallel()
	c := newCluster(t, pgtest.Oldest(t))
	n := c.node(1)
	c.startPrimary(n)

	n.until("cancel the statement", func(control.Observation) bool {
		err := n.CancelAfterPrepare(c.ctx)
		return err != nil && strings.Contains(err.Error(), "SQLSTATE 57014")
	})
	n.until("answer in the same session", running)
}

// The first base backup reports a corrupt page, and the second copies it.
func TestBaseBackupWithCorruptPage(t *testing.T) {
	v := pgtest.Oldest(t)
	c := newCluster(t, v)
	a := c.node(1)
	b := c.node(2)
	c.startPrimary(a)
	from := a.Upstream("127.0.0.1", a.Port, "")

	// Another failure leaves verification on, even if its message mentions checksums.
	if err := b.BaseBackup(c.ctx, from, "checksums", nil); err == nil || errors.Is(err, control.ErrPageChecksum) {
		t.Errorf("BaseBackup with a missing slot = %v", err)
	}

	a.must(a.sql(c.ctx, "create table public.t as select generate_series(1, 5000) x"))
	var path string
	conn, err := a.Connect(c.ctx, "postgres")
	a.must(err)
	a.must(conn.QueryRow(c.ctx, "select pg_relation_filepath('public.t')").Scan(&path))
	a.must(conn.Close(c.ctx))
	if _, err := a.Stop(c.ctx, time.Minute); err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(filepath.Join(a.PGData(), path), os.O_WRONLY, 0)
	a.must(err)
	_, err = file.WriteAt([]byte("damaged"), 8192+5000)
	a.must(errors.Join(err, file.Close()))
	a.start()
	if err := b.BaseBackup(c.ctx, from, "", nil); !errors.Is(err, control.ErrPageChecksum) {
		t.Fatalf("BaseBackup = %v, want ErrPageChecksum", err)
	}
	a.must(b.BaseBackup(c.ctx, from, "", nil))
	if ok, err := b.Exists(""); !ok || err != nil {
		t.Errorf("Exists = %v, %v", ok, err)
	}
}
