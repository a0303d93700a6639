package regression

import (
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// image maps the objects of a database to their definitions or contents. It owes nothing to pgctl's code.
type image map[string]string

// unlike returns the objects of either image that the other lacks or has in another way, sorted.
func (i image) unlike(other image) []string {
	either := maps.Clone(i)
	maps.Copy(either, other)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(either)), func(name string) bool { return i[name] == other[name] })
}

func dumpSchema(t *testing.T, s *pgtest.Server, version model.PostgresVersion) string {
	return pgtest.Output(t, exec.Command(filepath.Join(version.Bin, "pg_dump"), "--schema-only", "--quote-all-identifiers",
		s.DSN()+" dbname="+database))
}

var (
	heading = regexp.MustCompile(`^(.*); Type: (.*); Schema: (.*); Owner: `)
	// incidental matches comments, commands of psql, and the settings that an entry leaves for the next.
	incidental = regexp.MustCompile(`(?m)^(--|\\|SET default_table).*\n?|^\n`)
)

// definitions returns the entries of a dump by the given version.
func definitions(t *testing.T, s *pgtest.Server, version model.PostgresVersion) image {
	all := image{}
	for _, entry := range strings.Split(dumpSchema(t, s, version), "\n-- Name: ")[1:] {
		m := heading.FindStringSubmatch(entry)
		all[strings.ToLower(m[2])+" "+m[3]+"."+m[1]] += incidental.ReplaceAllString(entry, "")
	}
	return all
}

// restoredDefinitions returns what pg_dump and psql make of a schema in another server. Some texts change whenever they
// are parsed, or with the version. It goes on after errors.
func restoredDefinitions(t *testing.T, s *pgtest.Server, version model.PostgresVersion) image {
	reference := pgtest.Start(t, pgtest.Options{Version: version})
	reference.SQL("create database "+database+";\n"+s.Run("pg_dumpall", "--roles-only"), "--set=ON_ERROR_STOP=0")
	reference.SQL(dumpSchema(t, s, version), "--set=ON_ERROR_STOP=0", "--dbname="+database)
	return definitions(t, reference, version)
}

// contentsSQL prints a name and a hash on each line. The text of a row also shows the order of the columns.
// It adds the access method, which a dump has outside the table's entry.
const contentsSQL = `set timezone = 'UTC0'; set search_path = '';
	select format(case relkind when 'S' then 'select %L, last_value, is_called from %s'
			else 'select %L, %3$L, count(*), sum(hashtextextended((whole.*)::text, 0)) from only %2$s whole' end,
			'rows of ' || oid::regclass, oid::regclass, (select amname from pg_am where oid = relam))
		from pg_class where oid >= 16384 and relkind in ('r', 'm', 'S') and relispopulated \gexec
	select 'large object ' || oid, md5(lo_get(oid)), lomowner::regrole, lomacl, obj_description(oid, 'pg_largeobject')
		from pg_largeobject_metadata`

func contents(s *pgtest.Server) image {
	all := image{}
	for line := range strings.Lines(sql(s, contentsSQL) + "\n") {
		name, hash, _ := strings.Cut(line, "|")
		all[name] = hash
	}
	return all
}
