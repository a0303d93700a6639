package dump

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

const schema = `create role "r TO x"; create extension citext;
	create table "a IS ""b" (id serial primary key) partition by range (id);
	create table part partition of "a IS ""b" default;
	comment on table "a IS ""b" is 'it IS'; grant select (id), insert on part to "r TO x" with grant option;
	alter table part enable row level security, owner to "r TO x";
	create function f() returns int return 1; revoke all on function f from public;
	alter default privileges grant select on tables to public;
	create table queue (id serial primary key, gone int); alter table queue drop gone; create index on queue ((id + 1));
	alter extension citext add table queue; alter extension citext add sequence queue_id_seq;
	create view waiting as table queue;`

func readServer(t *testing.T, s *pgtest.Server) Entries {
	t.Helper()
	read := func(mode string) Entries {
		s.Run("pg_dump", "--format=custom", "--schema-only", "--quote-all-identifiers", "--file=archive", mode)
		archive, err := os.ReadFile(filepath.Join(s.Dir, "archive"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Read(bytes.NewReader(archive[:len(archive)-1])); err == nil {
			t.Error("an archive that is cut off was read")
		}
		all, err := Read(bytes.NewReader(archive))
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	return WithExtensionTables(read("--no-sync"), read("--binary-upgrade"))
}

// Each entry is taken back with its dependents, and then created again.
func TestUndoAndCreate(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		s := pgtest.Start(t, pgtest.Options{Version: version})
		s.SQL(schema)
		all := readServer(t, s)

		undone := all.WithDependents(all.Where(func(e Entry) bool {
			return (e.IsAnnotation() && !strings.Contains(e.Name, "citext")) || e.Name == "queue" ||
				e.Is("TABLE ATTACH", "ROW SECURITY", "DEFAULT ACL")
		}))
		var script strings.Builder
		for _, e := range slices.Backward(undone) {
			script.WriteString(e.Undo())
		}
		s.SQL(script.String())
		if left := undone.Without(all.Without(readServer(t, s))); len(left) > 0 {
			t.Errorf("%s still has %v", version.Version, left)
		}

		script.Reset()
		for _, e := range undone {
			script.WriteString(e.Create + e.SetOwner())
		}
		s.SQL(script.String())
		again := readServer(t, s).ByKey()
		for _, e := range all {
			if got := again[e.Key()]; got.Create != e.Create || got.Owner != e.Owner {
				t.Errorf("%s has become %q", e, got.Create)
			}
		}
	}
}

func FuzzRead(f *testing.F) {
	zeros := func(n int) string { return strings.Repeat("\x00", n) }
	f.Add([]byte("PGDMP\x01\x10\x00\x04\x08\x01" + zeros(51) + "\x00\x01" + zeros(120)))
	f.Fuzz(func(_ *testing.T, archive []byte) {
		all, _ := Read(bytes.NewReader(archive))
		for _, e := range all.WithDependents(WithExtensionTables(nil, all)) {
			_ = e.Undo() + e.SetOwner()
		}
	})
}
