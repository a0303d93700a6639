package archive

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
)

// Edits keep a recovery from acting on files in ways that no rollback undoes. It must not create a tablespace where the
// source has it, nor remove a database or tablespace for a transaction that has not committed when recovery ends.
type Edits struct {
	Patches     map[string][]Patch // by the name of the segment
	Tablespaces []Tablespace       // that the patches relocate

	// Overwritten has the rows of shared catalogs that were changed in place after the end of the backup, as the file
	// node followed by the ctid, such as "1262(0,5)". That is how DROP DATABASE marks a database as invalid.
	Overwritten []string
	// Templates has the OIDs of the databases whose files the WAL copies, as CREATE DATABASE with STRATEGY FILE_COPY does.
	Templates []uint32
}

// Patch replaces bytes of a segment.
type Patch struct {
	Offset int64  `json:"offset"`
	Bytes  []byte `json:"bytes"`
}

// Tablespace is one that the WAL creates.
type Tablespace struct {
	OID      uint32
	Location string // in the source
	Alias    string // what recovery sees instead: an entry of pgdata.AliasDir
}

// editor collects the records that may need an edit.
type editor struct {
	wal       WAL
	backupEnd model.LSN

	creations, drops []wal.Record
	overwritten      map[string]model.LSN // the end of the first record for each row
	templates        []uint32
}

// endsMove reports whether r removes the old files of a database after ALTER DATABASE SET TABLESPACE has committed.
func endsMove(r wal.Record) bool { return r.Kind() == wal.DropDatabase && r.XID() == 0 }

func (e *editor) note(r wal.Record) {
	switch {
	case r.Kind() == wal.CreateTablespace:
		e.creations = append(e.creations, r.Clone())
	case r.Kind() == wal.CopyDatabase:
		if from, to := r.CopiedDatabase(); from != to {
			e.templates = append(e.templates, from)
		}
	case r.Start < e.backupEnd: // the backup may lack the files already
	case endsMove(r):
	case r.Kind() == wal.DropDatabase, r.Kind() == wal.DropTablespace:
		e.drops = append(e.drops, r.Clone())
	case r.Kind() == wal.Commit, r.Kind() == wal.Abort:
		e.drops = slices.DeleteFunc(e.drops, func(drop wal.Record) bool { return drop.XID() == r.XID() })
	case r.Kind() == wal.HeapInplace:
		blocks, data := r.Parse(nil)
		if len(blocks) == 0 || len(data) < 2 || blocks[0].Tablespace != pgdata.GlobalTablespace {
			return
		}
		row := fmt.Sprintf("%d(%d,%d)", blocks[0].FileNode, blocks[0].Number, binary.NativeEndian.Uint16(data))
		if e.overwritten[row] == 0 {
			e.overwritten[row] = r.End
		}
	}
}

// upTo returns the edits for a recovery that ends at an LSN.
func (e *editor) upTo(end model.LSN) (edits Edits, err error) {
	edits.Patches = map[string][]Patch{}
	edits.Templates = e.templates

	for _, r := range e.creations {
		oid, path := r.CreatedTablespace()
		if r.End > end || !bytes.HasPrefix(path, []byte("/")) { // or it is inside the data directory
			continue
		}

		t := Tablespace{
			OID:      oid,
			Location: string(path),
			Alias:    pgdata.AliasDir + "/" + strconv.FormatInt(int64(len(edits.Tablespaces)), 36),
		}
		if len(t.Alias) > len(t.Location) {
			return edits, model.Errorf(model.CodeRefused,
				"the WAL creates a tablespace in %s, which is too short a path to be replaced; use a later backup", t.Location)
		}

		clear(path[copy(path, t.Alias):])
		edits.Tablespaces = append(edits.Tablespaces, t)
		e.patch(r, edits.Patches)
	}

	for _, r := range e.drops {
		if r.End <= end {
			r.Disable()
			e.patch(r, edits.Patches)
		}
	}

	for row, at := range e.overwritten {
		if at <= end {
			edits.Overwritten = append(edits.Overwritten, row)
		}
	}
	slices.Sort(edits.Overwritten)
	return edits, nil
}

// patch adds the patches that put a modified record in the place of the original.
func (e *editor) patch(r wal.Record, patches map[string][]Patch) {
	for _, p := range r.Encode(e.wal.SegmentSize) {
		name := e.wal.Segment(p.At)
		patches[name] = append(patches[name], Patch{Offset: int64(p.At - e.wal.floor(p.At)), Bytes: p.Bytes})
	}
}
