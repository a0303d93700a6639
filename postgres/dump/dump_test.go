package dump

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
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

func readArchive(t *testing.T, s *pgtest.Server, option string) Entries {
	t.Helper()
	s.Run("pg_dump", "--format=custom", "--schema-only", "--quote-all-identifiers", "--file=archive", option)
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

func readServer(t *testing.T, s *pgtest.Server) Entries {
	t.Helper()
	return WithExtensionTables(readArchive(t, s, "--no-sync"), readArchive(t, s, "--binary-upgrade"))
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

// The statements are spelled differently, so their effects are compared: each gives all objects to another role.
func TestOwnersAreThoseOfPgRestore(t *testing.T) {
	objects, err := os.ReadFile("../compare/testdata/objects.sql")
	if err != nil {
		t.Fatal(err)
	}
	const owned = `select pg_describe_object(classid, objid, 0) from pg_shdepend
		where deptype = 'o' and refobjid = 'heir'::regrole order by 1;`
	ownerLine := regexp.MustCompile(`(?m)^ALTER .* OWNER TO .*;$`)
	owner := regexp.MustCompile(`OWNER TO \S+;`)

	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		s := pgtest.Start(t, pgtest.Options{Version: version})
		s.SQL("create role heir superuser; create role clerk; create role reader;" + pgtest.BaseType +
			strings.NewReplacer("system_user", "login", "(json json", "(j json").Replace(string(objects)))
		effectOf := func(statements []string) string {
			return s.SQL("begin;" + owner.ReplaceAllString(strings.Join(statements, "\n"), "OWNER TO heir;") + owned)
		}

		var ours []string
		for _, e := range readArchive(t, s, "--no-blobs") {
			ours = append(ours, e.SetOwner())
		}
		want := effectOf(ownerLine.FindAllString(s.Run("pg_restore", "--file=-", "archive"), -1))
		if got := effectOf(ours); got != want || !strings.Contains(got, "type code") {
			t.Errorf("got:\n%s\nwant:\n%s", got, want)
		}
	})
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
