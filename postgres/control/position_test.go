package control_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

const (
	pageSize    = 8192
	segmentSize = 4 << 20 // the default of Init
)

// padSQL defines pad(boundary, overhang), which fills the WAL up to a multiple of boundary and returns the end of its
// last record. That record extends overhang bytes onto the next page. A logical message of 256 bytes or more with
// an empty prefix has 54 bytes of headers.
const padSQL = `create function public.pad(boundary int, overhang int) returns bigint language plpgsql as $$
declare pos bigint; free int;
begin
	loop
		pos := pg_current_wal_insert_lsn() - '0/0';
		free := 8192 - pos % 8192;
		if free >= 512 and (pos + free) % boundary = 0 then
			return pg_logical_emit_message(false, '', repeat('x', free - 54 + overhang)) - '0/0';
		end if;
		perform pg_logical_emit_message(false, '', repeat('x', free + 512));
	end loop;
end $$`

// The insert position must be the exact end of the last record: without the header of a page that is still empty,
// and with the few bytes of a record that continues on it.
func TestWALPositionsAtBoundary(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			n.conf.Parameters["wal_writer_delay"] = "1ms"
			c.startPrimary(n)
			n.must(n.sql(c.ctx, padSQL))
			for _, tc := range []struct {
				name                       string
				boundary, overhang, offset int
			}{
				{"page boundary", pageSize, 0, 0},
				{"segment boundary", segmentSize, 0, 0},
				{"8 bytes into a page", pageSize, 8, 32},
				{"16 bytes into a page", pageSize, 16, 40},
				{"8 bytes into a segment", segmentSize, 8, 48},
			} {
				end, inserted, flushed := n.padWAL(tc.boundary, tc.overhang, tc.offset)
				if inserted != end || (tc.overhang == 0 && flushed != end) {
					t.Errorf("%s: inserted %s, flushed %s; last record ends at %s", tc.name, inserted, flushed, end)
				}
				if tc.overhang == 0 {
					n.must(n.ClearPosition())
					n.must(n.RecordPosition(model.Position{Timeline: 1, LSN: inserted}))
					_, err := os.Stat(filepath.Join(n.Dir(), "position.json"))
					n.must(err)
					n.must(n.VerifyPosition())
				}
			}
		})
	}
}

// padWAL writes a record that ends offset bytes after a boundary, and waits until all complete pages are flushed. It
// returns the end of the record and the reported WAL positions. It retries if a background process interferes.
func (n *node) padWAL(boundary, overhang, offset int) (end, inserted, flushed model.LSN) {
	n.c.t.Helper()
	const minRecord = 48 // a running-transactions record is longer, a page header shorter
	for range 5 {
		end = model.LSN(n.queryInt(fmt.Sprintf("select public.pad(%d, %d)", boundary, overhang)))
		for flushed = 0; flushed < end-end%pageSize; time.Sleep(time.Millisecond) {
			var err error
			inserted, flushed, err = n.WALPositions(n.c.ctx)
			n.must(err)
		}
		if int(end)%boundary == offset && inserted < end+minRecord {
			return end, inserted, flushed
		}
	}
	n.c.t.Fatalf("cannot pad WAL to %d bytes after a multiple of %d; it ends at %s", offset, boundary, end)
	return 0, 0, 0
}
