package e2e

import (
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

// databaseImage has the entries of a schema dump by their headings, and a hash of each table and sequence by its name.
// It judges pgctl's own comparison too, and so must share no code with it.
type databaseImage map[string]string

const hashRelations = `set search_path = ''; set timezone = 'UTC';
	select format('select %L, count(*), md5(string_agg(md5(r::text), '''' order by md5(r::text) collate "C"))
			from (select row(%s) from only %s t) _ (r)',
		oid::regclass, case relkind when 'S' then 'last_value, is_called' else 't.*' end, oid::regclass)
	from pg_class where relkind in ('r', 'm', 'S') and relpersistence <> 't' and oid >= 16384 \gexec`

// releaseNoise matches what a dump has for the sake of some releases only: the names that 18 gives to NOT NULL, a
// privilege that is new in 17, and the counter that 17.12 keeps for each column.
var releaseNoise = regexp.MustCompile(`(?m)^(--|SET |\\(un)?restrict |GRANT MAINTAIN ON |.* SET \(pg_attver=).*|` +
	`CONSTRAINT \S+_not_null\d* |,MAINTAIN`)

// columnQualifier matches the table of a selected column, which 16 and later print only if there are several.
var columnQualifier = regexp.MustCompile(`(?m)^( SELECT | +)\w+\.`)

const allPrivileges = "SELECT,INSERT,REFERENCES,DELETE,TRIGGER,TRUNCATE,UPDATE"

func psqlScript(t *testing.T, dsn, script string) string {
	t.Helper()
	psql := exec.CommandContext(t.Context(), filepath.Join(binOf(t, 18), "psql"), "-XAtq", "-vON_ERROR_STOP=1", dsn)
	psql.Stdin = strings.NewReader(script)
	return pgtest.Output(t, psql)
}

// readImage leaves out the publications and subscriptions of a migration, and the comments of control files.
func readImage(t *testing.T, dsn string) databaseImage {
	t.Helper()
	image := databaseImage{}
	for line := range strings.Lines(psqlScript(t, dsn, hashRelations)) {
		name, hash, _ := strings.Cut(strings.TrimSpace(line), "|")
		image[name] = hash
	}

	dump := pgtest.Output(t, exec.CommandContext(t.Context(), filepath.Join(binOf(t, 18), "pg_dump"),
		"--schema-only", "--no-publications", "--no-subscriptions", dsn))
	for _, entry := range strings.Split(dump, "\n-- Name: ")[1:] {
		heading, sql, _ := strings.Cut(entry, "\n")
		sql = strings.ReplaceAll(releaseNoise.ReplaceAllString(sql, ""), allPrivileges, "ALL")
		if strings.Contains(heading, "Type: VIEW") {
			sql = columnQualifier.ReplaceAllString(sql, "$1")
		}
		if !strings.HasPrefix(heading, "EXTENSION ") {
			image[heading] += strings.Join(strings.Fields(sql), " ")
		}
	}
	return image
}

// expect reports each entry of got that differs, unless its name matches the pattern except, which may be empty.
func (want databaseImage) expect(t *testing.T, what string, got databaseImage, except string) {
	t.Helper()
	either := maps.Clone(want)
	maps.Copy(either, got)

	for _, name := range slices.Sorted(maps.Keys(either)) {
		if got[name] != want[name] && (except == "" || !regexp.MustCompile(except).MatchString(name)) {
			t.Errorf("%s: %s\n got %s\nwant %s", what, name, got[name], want[name])
		}
	}
}
