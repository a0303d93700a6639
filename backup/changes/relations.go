package changes

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/backup/datacopy"
)

// NameRelations returns a function that describes the relation to which a file of a data directory belongs, such as
// "table public.orders in database shop". It needs no PostgreSQL and replays no WAL. The function returns "" for other
// files, and if the catalogs cannot be read.
func NameRelations(pgdata string) func(file string) string {
	s := newState()
	files, _ := datacopy.List(pgdata)
	_ = s.loadBase(func(want func(string) bool) (map[string][]byte, error) {
		contents := map[string][]byte{}
		for _, f := range files {
			if !f.Dir && want(f.Path) {
				contents[f.Path], _ = os.ReadFile(filepath.Join(pgdata, f.Path))
			}
		}
		return contents, nil
	})
	return s.Names.describeFile
}

func (c *catalogs) describeFile(name string) string {
	file, _, isRelation := parsePath(name)
	if !isRelation {
		return ""
	}
	r := c.table(file)
	if r == nil {
		r = c.row(pgClass, file.Database, c.Catalogs[file.Node]) // pg_filenode.map has its file
	}
	if r == nil {
		return ""
	}
	if oid, isToast := strings.CutPrefix(r.name(), "pg_toast_"); isToast {
		if owner := c.row(pgClass, file.Database, number(oid)); owner != nil {
			r = owner
		}
	}

	_, kind := c.persistenceAndKind(r)
	kinds := map[byte]string{'i': "index", 'S': "sequence", 'm': "materialized view"}
	return fmt.Sprintf("%s %s.%s in database %s", cmp.Or(kinds[kind], "table"),
		display(c.name(pgNamespace, file.Database, r.namespace())), display(r.name()),
		display(c.name(pgDatabase, 0, file.Database)))
}
