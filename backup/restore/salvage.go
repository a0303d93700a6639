package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

const (
	// salvageReport is the file in a salvaged data directory that lists all losses. Events have room only for some.
	salvageReport = "pgctl_salvage.txt"
)

// isDispensable reports whether PostgreSQL rebuilds a file, or a restore replaces it.
func isDispensable(path string) bool {
	if file, ok := pgdata.ParseRelationFile(path); ok {
		return file.Fork.IsMap()
	}
	return path == "postgresql.auto.conf" || path == "pg_hba.conf" || path == "pg_ident.conf"
}

// metInvalidPage reports whether the copy of a database or table has failed on the filler of a lost block. Of pg_dump's
// error, only the first line is known.
func metInvalidPage(err error) bool {
	return wrongDataPattern.MatchString(err.Error()) || strings.Contains(err.Error(), "Dumping the contents of table")
}

// lossPolicy says what an extraction does about blocks of which no intact copy exists. Replay reads no such block: the
// first change of a page after the start of a backup has a full image.
type lossPolicy int

const (
	refuseLost     lossPolicy = iota // the extraction fails
	invalidateLost                   // they become invalid pages, so that whatever needs one fails
	emptyLost                        // they become empty pages, which is a salvage
)

// allows reports whether the restore goes on although blocks of a file are lost.
func (l lossPolicy) allows(path string) bool {
	if l == invalidateLost {
		isChecked := pgdata.InTablespace(path) // by PostgreSQL when it reads the file, unlike pg_xact
		return isChecked || isDispensable(path)
	}
	return l == emptyLost
}

// filler returns the byte with which lost blocks are filled.
func (l lossPolicy) filler() byte {
	if l == emptyLost {
		return 0
	}
	return 0xff
}

// Loss is a file of which a salvage could not restore all.
type Loss struct {
	File     string `json:"file"`               // in the data directory of the backup
	Relation string `json:"relation,omitempty"` // such as "table public.orders in database shop"; omitted if unknown
	Bytes    int64  `json:"bytes"`              // that are zeros instead

	places   []datacopy.Extent
	remark   string
	staleMap string // see settlement.removeStaleMaps
}

// String names what is lost.
func (l Loss) String() string {
	return fmt.Sprintf("%s has lost %s%s", cmp.Or(l.Relation, "file "+l.File), model.FormatBytes(l.Bytes), l.remark)
}

// losses returns the files with lost blocks that matter, in order.
func (f baseFiles) losses() (all []Loss) {
	byFile := map[string][]datacopy.Extent{}
	for _, p := range f.Lost {
		if !isDispensable(p.Path) {
			byFile[p.Path] = append(byFile[p.Path], p)
		}
	}

	for _, file := range slices.Sorted(maps.Keys(byFile)) {
		loss := Loss{File: file, places: byFile[file]}
		for _, p := range loss.places {
			loss.Bytes += p.Size
		}
		all = append(all, loss)
	}
	return all
}

// settlement is the result of settleLosses.
type settlement struct {
	text      string   // describes the losses, as a suffix of a result
	staleMaps []string // paths; see removeStaleMaps
}

// settleLosses describes what the data still lacks after recovery, and makes the rest consistent. It returns
// the zero value unless the data was salvaged.
func (p replayer) settleLosses(ctx context.Context, s *server) (settled settlement, err error) {
	if !p.salvaged {
		return settled, nil
	}
	p.report(datacopy.Progress{Step: "looking for the affected tables"})
	if _, err := s.sharedQuery(ctx, "checkpoint"); err != nil {
		return settled, err
	}

	var texts []string
	for _, loss := range p.losses() {
		if err := s.settle(ctx, p.dataDir, &loss); err != nil { // the catalog may be what is lost
			loss.remark = fmt.Sprintf(" (%.150s)", err)
		}
		if loss.staleMap != "" {
			settled.staleMaps = append(settled.staleMaps, loss.staleMap)
		}
		if loss.Bytes > 0 {
			texts = append(texts, loss.String())
		}
	}
	if len(texts) == 0 {
		settled.text = "; salvaged without loss: none of the lost blocks was needed at the target"
		return settled, ctx.Err()
	}

	const maxLength = 500
	text := strings.Join(texts, ", ")
	if len(text) > maxLength {
		text = fmt.Sprintf("%.*s... (%s in the data directory lists all %d)", maxLength, text, salvageReport, len(texts))
	}
	report := []byte(strings.Join(texts, "\n") + "\n")
	settled.text = "; salvaged: " + text
	return settled, os.WriteFile(filepath.Join(p.dataDir, salvageReport), report, 0o600)
}

// relationSQL describes the relation with a file node. That is looked for in the default tablespace too, since the
// database may have moved. A TOAST table is named by its owner.
const relationSQL = `select c.oid::regclass::text, c.relkind::text, pg_relation_filepath(c.oid),
		format('%s %s in database %I', o.type, o.identity, current_database())
	from pg_class c left join pg_class owner on owner.reltoastrelid = c.oid,
		pg_identify_object('pg_class'::regclass, coalesce(owner.oid, c.oid), 0) o
	where c.oid = coalesce(pg_filenode_relation($1, $2), pg_filenode_relation(0, $2))`

// settle names the relation of a loss, deducts the pages that the WAL has brought back, and rebuilds its indexes, whose
// entries would come to point at other rows.
func (s *server) settle(ctx context.Context, dataDir string, loss *Loss) (err error) {
	lost, ok := pgdata.ParseRelationFile(loss.File)
	if !ok || !lost.IsMain() {
		return nil
	}

	databases, err := s.sharedQuery(ctx,
		"select datname::text from pg_database where oid::text = $1 or $1 = '0' and datname = 'template1'",
		fmt.Sprint(lost.Database))
	if err != nil || len(databases) == 0 {
		return cmp.Or(err, errors.New("its database no longer exists"))
	}
	conn, err := s.session(ctx, databases[0])
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close(ctx)) }()

	var name, kind, file string
	err = conn.QueryRow(ctx, relationSQL, lost.Tablespace, lost.FileNode).Scan(&name, &kind, &file, &loss.Relation)
	if errors.Is(err, pgx.ErrNoRows) { // it was dropped or rewritten, unless pg_class has lost its row
		loss.Bytes = emptyBytes(dataDir, loss.File, loss.places)
		return nil
	}
	if err != nil {
		return err
	}

	loss.Bytes = emptyBytes(dataDir, pgdata.SegmentPath(file, pgdata.MainFork, lost.Segment), loss.places)
	switch {
	case loss.Bytes == 0, kind == "S":
	case kind == "i":
		loss.remark = " and was rebuilt"
		_, err = conn.Exec(ctx, "reindex index "+name)
	default:
		loss.staleMap = filepath.Join(dataDir, pgdata.SegmentPath(file, pgdata.VisibilityMap, 0))
		_, err = conn.Exec(ctx, "reindex table "+name)
	}
	return err
}

// emptyBytes returns the size of the pages at the given offsets of a file that exist and have only zeros.
func emptyBytes(dataDir, file string, places []datacopy.Extent) (size int64) {
	empty := make([]byte, pgdata.PageSize)
	for _, p := range places {
		p.Path = file
		for page := range slices.Chunk(p.ReadAvailable(dataDir), pgdata.PageSize) {
			if bytes.Equal(page, empty) {
				size += pgdata.PageSize
			}
		}
	}
	return size
}

// removeStaleMaps removes the visibility maps of the tables with emptied pages. PostgreSQL would not clear their bits
// when it fills those again. It must not be running.
func (s settlement) removeStaleMaps() (err error) {
	for _, name := range s.staleMaps {
		err = errors.Join(err, os.RemoveAll(name))
	}
	return err
}
