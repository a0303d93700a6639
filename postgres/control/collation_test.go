package control_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/postgres/collation"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// One machine has one C library, so this test gives a collation another locale behind the back of its indexes. The
// lab's TestReplaceDebian12With13 uses two real libraries.
func TestCollationChange(t *testing.T) {
	testscope.RareCase(t)
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			c.startPrimary(n)
			if n.queryInt("select count(*) from pg_collation where collprovider = 'i' and collname like 'en%'") == 0 {
				t.Skip("this build of PostgreSQL has no ICU")
			}
			n.must(n.sql(c.ctx, `set search_path = public; create collation mine (provider = icu, locale = 'de');
				create type pair as (w text); create type span as range (subtype = text);
				create table t (w text collate mine, c text collate "C", n int, p pair, s span, j jsonb, u text);
				insert into t (w, u) values ('ä', 'a'), ('b', 'b'), ('z', 'c');
				create unique index wrong on t (w); create index wrong_predicate on t (n) where w > 'x';
				create index fine on t (u); create index fine_record on t (p); create index fine_json on t (j);
				create index fine_expression on t (length(lower(u)));
				create index other_brin on t using brin (u); create index other_range on t using gist (s);
				create index on t (c); create index on t (n); create index on t using hash (w)`))
			column := map[int]string{15: "colliculocale", 16: "colliculocale"}[v.Major]
			n.must(n.sql(c.ctx, fmt.Sprintf(`update pg_collation set %s = 'sv' where collname = 'mine';
				update pg_collation set collversion = '1' where collname in ('mine', 'en-US-x-icu')`,
				cmp.Or(column, "colllocale"))))
			conn, err := n.ConnectForIndexes(c.ctx, "postgres")
			n.must(err)
			defer conn.Close(c.ctx)
			indexes, err := collation.Affected(c.ctx, conn)
			n.must(err)
			if _, err := collation.Check(c.ctx, conn, indexes[0]); !errors.Is(err, collation.ErrNotInstalled) {
				t.Errorf("Check before InstallCheck: %v", err)
			}
			n.must(errors.Join(collation.InstallCheck(c.ctx, conn), collation.InstallCheck(c.ctx, conn)))
			const rest = "fine fine_expression fine_json fine_record other_brin? other_range? "
			wantIndexes(n, conn, rest+"wrong! wrong_predicate!")

			n.must(errors.Join(collation.MarkMixed(c.ctx, conn), collation.MarkMixed(c.ctx, conn)))
			if n.queryInt(`select count(*) from pg_collation where collversion ~ '^1 and [0-9.]+$'`) != 1 {
				t.Error("the version is not marked as mixed")
			}
			n.must(n.sql(c.ctx, "insert into public.t (w) values ('ä')"))
			err = collation.Rebuild(c.ctx, conn, indexes[0])
			if err == nil || !strings.Contains(err.Error(), "has duplicates") {
				t.Errorf("Rebuild with a duplicate: %v", err)
			}
			n.must(n.sql(c.ctx, "delete from public.t where u is null"))
			left, err := collation.Affected(c.ctx, conn)
			if n.must(err); !left[len(left)-1].Unfinished {
				t.Fatalf("no unfinished index in %v", left)
			}
			n.must(errors.Join(collation.Drop(c.ctx, conn, left[len(left)-1]),
				collation.Rebuild(c.ctx, conn, indexes[0]), collation.Rebuild(c.ctx, conn, indexes[1])))
			wantIndexes(n, conn, rest+"wrong wrong_predicate")

			_, before, err := n.CompareCollations(c.ctx)
			n.must(errors.Join(err, collation.RefreshCluster(c.ctx, conn), collation.RemoveCheck(c.ctx, conn)))
			if libraries, after, err := n.CompareCollations(c.ctx); err != nil || !before || after ||
				!strings.Contains(libraries, "ICU 1") {
				t.Errorf("mismatch %t, then %t with %q: %v", before, after, libraries, err)
			}
		})
	}
}

// wantIndexes compares the names of the affected indexes, with ! for out of order and ? for no B-tree.
func wantIndexes(n *node, conn *pgx.Conn, want string) {
	n.c.t.Helper()
	indexes, err := collation.Affected(n.c.t.Context(), conn)
	n.must(err)
	var got []string
	for _, index := range indexes {
		name := strings.TrimPrefix(index.Name, "public.")
		if !index.BTree {
			name += "?"
		} else if inOrder, err := collation.Check(n.c.t.Context(), conn, index); !inOrder {
			n.must(err)
			name += "!"
		}
		got = append(got, name)
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		n.c.t.Errorf("got %v, want %s", got, want)
	}
}
