// Package pgdata describes the layout of a data directory: the paths of relation files, the links to tablespaces, and
// the sizes of pages and segments. It follows "Database File Layout" in the PostgreSQL manual. Package wal describes
// the contents of pg_wal and of the control file.
package pgdata

// The sizes of PostgreSQL's default build. The control file tells whether a data directory has others.
const (
	PageSize       = 8192                   // bytes in a page of a relation (BLCKSZ)
	PageHeaderSize = 24                     // bytes before the first line pointer of a page
	SegmentSize    = 1 << 30                // bytes after which a relation continues in its next file
	SegmentPages   = SegmentSize / PageSize // pages in a full segment (RELSEG_SIZE)
)

// Paths relative to the data directory.
const (
	BaseDir       = "base"      // the tablespace pg_default, with a directory for each database
	GlobalDir     = "global"    // the tablespace pg_global, with the shared catalogs
	TablespaceDir = "pg_tblspc" // an entry for each other tablespace, named by its OID
	ControlFile   = GlobalDir + "/pg_control"
)

// AliasDir is pgctl's addition: a directory in TablespaceDir with the links to the tablespaces that a restore creates
// from edited WAL. Its name is short, because an edit cannot make a record longer.
const AliasDir = "_"

// TemporaryDirName is the name of the directory for temporary files in each tablespace, and the prefix of their names.
const TemporaryDirName = "pgsql_tmp"
