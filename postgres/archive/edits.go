package archive

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/pgctl/pgctl/model"
)

// More kinds of records, from PostgreSQL's commands/dbcommands_xlog.h, commands/tablespace.h and access/heapam_xlog.h.
const (
	infoNoop           = 0x20
	infoDropTablespace = 0x10

	rmgrDatabase     = 4
	infoCopyDatabase = 0x00
	infoDropDatabase = 0x20

	rmgrHeap    = 10
	infoInplace = 0x70

	globalTablespace = 1664 // GLOBALTABLESPACE_OID
	oidSize          = 4
)

// AliasDir is the relative directory in which edited WAL locates tablespaces. Its name is short, because an edit cannot
// make a record longer.
const AliasDir = "_"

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
	Alias    string // what recovery sees instead: an entry of AliasDir
}

// editor collects the records that may need an edit.
type editor struct {
	wal       WAL
	backupEnd model.LSN

	creations, drops []Record
	overwritten      map[string]model.LSN // the end of the first record for each row
	templates        []uint32
}

// endsMove reports whether r removes the old files of a database after ALTER DATABASE SET TABLESPACE has committed.
func (r Record) endsMove() bool { return r.is(rmgrDatabase, infoDropDatabase) && r.XID() == 0 }

func (r Record) clone() Record {
	r.bytes = slices.Clone(r.bytes)
	r.pieces = slices.Clone(r.pieces)
	return r
}

func (e *editor) note(r Record) {
	switch {
	case r.is(rmgrTablespace, infoCreateTblspc):
		e.creations = append(e.creations, r.clone())
	case r.is(rmgrDatabase, infoCopyDatabase):
		if _, data := r.Parse(nil); len(data) >= 16 && !bytes.Equal(data[:oidSize], data[8:8+oidSize]) { // else it moves
			e.templates = append(e.templates, binary.NativeEndian.Uint32(data[8:]))
		}
	case r.Start < e.backupEnd: // the backup may lack the files already
	case r.endsMove():
	case r.is(rmgrDatabase, infoDropDatabase), r.is(rmgrTablespace, infoDropTablespace):
		e.drops = append(e.drops, r.clone())
	case r.is(rmgrTransaction, infoCommit), r.is(rmgrTransaction, infoAbort):
		e.drops = slices.DeleteFunc(e.drops, func(drop Record) bool { return drop.XID() == r.XID() })
	case r.is(rmgrHeap, infoInplace):
		blocks, data := r.Parse(nil)
		if len(blocks) == 0 || len(data) < 2 || blocks[0].Tablespace != globalTablespace {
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
		_, data := r.Parse(nil) // xl_tblspc_create_rec
		path := data[min(oidSize, len(data)):]
		if r.End > end || !bytes.HasPrefix(path, []byte("/")) { // or it is inside the data directory
			continue
		}

		t := Tablespace{
			OID:      binary.NativeEndian.Uint32(data),
			Location: string(bytes.TrimRight(path, "\x00")),
			Alias:    AliasDir + "/" + strconv.FormatInt(int64(len(edits.Tablespaces)), 36),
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
			r.bytes[infoOffset] = infoNoop
			r.bytes[rmgrOffset] = rmgrXLOG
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
func (e *editor) patch(r Record, patches map[string][]Patch) {
	binary.NativeEndian.PutUint32(r.bytes[crcOffset:], checksum(r.bytes))
	for _, p := range r.pieces {
		name := e.wal.Segment(p.at)
		patches[name] = append(patches[name], Patch{Offset: int64(p.at - e.wal.floor(p.at)), Bytes: r.bytes[:p.length]})
		r.bytes = r.bytes[p.length:]
	}
}
