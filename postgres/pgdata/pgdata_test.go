package pgdata_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/system/userfs"
)

func TestParseRelationFile(t *testing.T) {
	for name, want := range map[string]pgdata.RelationFile{
		"global/1262":                  {Tablespace: 1664, FileNode: 1262},
		"base/5/7_vm.2":                {Tablespace: 1663, Database: 5, FileNode: 7, Fork: pgdata.VisibilityMap, Segment: 2},
		"base/5/t3_7":                  {Tablespace: 1663, Database: 5, FileNode: 7, Temporary: true},
		"pg_tblspc/9/PG_17_1/5/7_init": {Tablespace: 9, Database: 5, FileNode: 7, Fork: pgdata.InitFork},

		"global/pg_control":  {},
		"base/5":             {},
		"base/5/7_main":      {},
		"base/5/7.":          {},
		"base/5/4294967296":  {},
		"pg_tblspc/9/x/5/7":  {},
		"elsewhere/base/5/7": {},
	} {
		if got, ok := pgdata.ParseRelationFile(name); got != want || ok != (want.FileNode != 0) {
			t.Errorf("%s = %+v, %t; want %+v", name, got, ok, want)
		}
	}
}

func FuzzParseRelationFile(f *testing.F) {
	f.Add("pg_tblspc/9/PG_17_1/5/7_fsm.3")
	f.Fuzz(func(t *testing.T, name string) {
		file, ok := pgdata.ParseRelationFile(name)
		if !ok || file.Temporary {
			return
		}
		again := pgdata.SegmentPath(fmt.Sprint(filepath.Dir(name), "/", file.FileNode), file.Fork, file.Segment)
		if got, _ := pgdata.ParseRelationFile(again); got != file || !pgdata.InTablespace(name) {
			t.Errorf("%q is %+v, but %q is %+v", name, file, again, got)
		}
	})
}

func TestLayoutAgreesWithPostgres(t *testing.T) {
	server := pgtest.Start(t, pgtest.Options{})
	dataDir := server.SQL("show data_directory")
	location := pgtest.TempDir(t)
	pgtest.Chown(t, location)
	server.SQL("create tablespace disk location '" + location + "'")
	server.SQL("create unlogged table scratch () tablespace disk")

	sizes := server.SQL("select database_block_size || ' ' || blocks_per_segment from pg_control_init()")
	if sizes != fmt.Sprint(pgdata.PageSize, pgdata.SegmentPages) {
		t.Errorf("PostgreSQL has the sizes %s", sizes)
	}

	for table, fork := range map[string]pgdata.Fork{
		"pg_authid": pgdata.FreeSpaceMap, "pg_proc": pgdata.VisibilityMap, "scratch": pgdata.InitFork,
	} {
		name := pgdata.SegmentPath(server.SQL("select pg_relation_filepath('"+table+"')"), fork, 0)
		if _, err := os.Stat(filepath.Join(dataDir, name)); err != nil {
			t.Error(err)
		}
		file, _ := pgdata.ParseRelationFile(name)
		got := server.SQL(fmt.Sprintf("select pg_filenode_relation(%d, %d)", file.Tablespace, file.FileNode))
		if got != table || file.Fork != fork {
			t.Errorf("%s is fork %s of %q, want %s of %s", name, file.Fork, got, fork, table)
		}
	}

	oid := server.SQL("select oid from pg_tablespace where spcname = 'disk'")
	want := []pgdata.Link{{Path: filepath.Join(dataDir, pgdata.TablespaceDir, oid), Target: location}}
	if links, err := pgdata.Links(userfs.Own, dataDir); err != nil || !slices.Equal(links, want) {
		t.Errorf("links = %v, %v; want %v", links, err, want)
	}
}
