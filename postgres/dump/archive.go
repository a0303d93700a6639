// Package dump reads the table of contents of pg_dump's custom format, so that objects can be created, dropped and
// reported one by one. pg_restore shows neither the dependencies of an entry nor the end of its SQL in a form that a
// program can rely on.
//
// The format is that of WriteHead and WriteToc in PostgreSQL's pg_backup_archiver.c, in the versions 1.14 (pg_dump 12)
// to 1.16 (17 and later).
package dump

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// Minor versions of the format.
const (
	oldestFormat      = 14
	formatCompression = 15 // the header has an algorithm instead of a level
	formatRelkind     = 16
	newestFormat      = 16
)

// Read returns the entries of an archive in the order in which they can be created, without those that set up the
// session or concern the database itself. It reads no table data. It fails if the archive is cut off or has another
// format.
func Read(archive io.Reader) (Entries, error) { return read(archive, Entry.isObject) }

// ReadWithDatabase is like Read, but includes the entries of the database itself.
func ReadWithDatabase(archive io.Reader) (Entries, error) {
	return read(archive, func(e Entry) bool { return !e.setsUpSession() })
}

func read(archive io.Reader, wanted func(Entry) bool) (Entries, error) {
	r := &reader{in: bufio.NewReader(archive)}
	r.header()

	var all Entries
	keys := map[string]Key{} // by dump ID
	var requires [][]string
	for n := r.integer(); n > 0 && r.err == nil; n-- {
		e, required := r.entry()
		if wanted(e) {
			keys[strconv.Itoa(e.ID)] = e.Key()
			all = append(all, e)
			requires = append(requires, required)
		}
	}
	if r.err != nil {
		return nil, fmt.Errorf("failed to read the output of pg_dump: %w", r.err)
	}

	for n, ids := range requires {
		for _, id := range ids {
			if key, dumped := keys[id]; dumped {
				all[n].Requires = append(all[n].Requires, key)
			}
		}
	}
	return all, nil
}

func (e Entry) isObject() bool {
	if e.IsAnnotation() {
		return !strings.HasPrefix(e.Name, "DATABASE ")
	}
	return !e.setsUpSession() && !e.Is("DATABASE", "DATABASE PROPERTIES")
}

func (e Entry) setsUpSession() bool { return e.Is("ENCODING", "STDSTRINGS", "SEARCHPATH") }

// reader keeps its first error, and returns zero values from then on.
type reader struct {
	in         *bufio.Reader
	err        error
	format     byte
	offsetSize int
}

func (r *reader) header() {
	const customFormat = 1
	var h struct {
		Magic                       [5]byte
		Major, Minor, Revision      byte
		IntSize, OffsetSize, Format byte
	}
	r.read(&h)
	switch {
	case r.err != nil:
	case string(h.Magic[:]) != "PGDMP" || h.Format != customFormat || h.IntSize != 4:
		r.err = errors.New("it is not in the custom format")
	case h.Major != 1 || h.Minor < oldestFormat || h.Minor > newestFormat:
		r.err = fmt.Errorf("its format has the unknown version %d.%d", h.Major, h.Minor)
	}
	r.format = h.Minor
	r.offsetSize = int(h.OffsetSize)

	if r.format >= formatCompression {
		r.bytes(1)
	} else {
		r.integer()
	}
	for range 7 { // the time, as a struct tm
		r.integer()
	}
	for range 3 { // the database, and the versions of the server and of pg_dump
		r.text()
	}
}

// entry also returns the dump IDs of the entries that it depends on.
func (r *reader) entry() (e Entry, requires []string) {
	e.ID = r.integer()
	r.integer() // whether it has data
	e.Catalog = r.text()
	e.OID = r.text()
	e.Name = r.text()
	e.Kind = r.text()
	e.Section = Section(r.integer())
	e.Create = r.text()
	e.Drop = r.text()
	r.text() // the COPY statement
	e.Schema = r.text()
	e.Tablespace = r.text()
	e.AccessMethod = r.text()
	if r.format >= formatRelkind {
		r.integer()
	}
	e.Owner = r.text()
	r.text() // WITH OIDS

	for id := r.text(); id != ""; id = r.text() {
		requires = append(requires, id)
	}
	r.bytes(1 + r.offsetSize) // the position of its data
	return e, requires
}

func (r *reader) read(into any) {
	if r.err == nil {
		r.err = binary.Read(r.in, binary.LittleEndian, into)
	}
}

func (r *reader) integer() int {
	var n struct {
		Negative  bool
		Magnitude uint32
	}
	r.read(&n)
	if n.Negative {
		return -int(n.Magnitude)
	}
	return int(n.Magnitude)
}

// text returns "" for a null, which has the length -1.
func (r *reader) text() string { return r.bytes(r.integer()) }

// bytes allocates only as much as the input has.
func (r *reader) bytes(n int) string {
	var text strings.Builder
	if r.err == nil && n > 0 {
		_, r.err = io.CopyN(&text, r.in, int64(n))
	}
	return text.String()
}
