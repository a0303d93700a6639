package wal

import (
	"errors"
	"fmt"
)

// ErrUnrepairable means that WAL cannot make a copy of a running instance consistent. Another copy can succeed.
var ErrUnrepairable = errors.New("WAL cannot repair what changed during the copy")

// CopyCheck finds out whether the WAL that was written while the files of an instance were read can repair them.
//
// A CopyDatabase record holds no data: replay copies a directory as it finds it. If the original was changed or removed
// after the record, the files that were read may have that later state, and the new directory would get it too. The
// zero value is ready for use.
type CopyCheck struct {
	templates map[uint32]bool // by the OID of the database
	blocks    []Block
	err       error
}

// Note takes the next record, beginning with the one at which the copy starts its recovery.
func (c *CopyCheck) Note(r Record) {
	switch {
	case c.err != nil:
	case r.Kind() == CopyDatabase:
		from, to := r.CopiedDatabase()
		if from == to { // the old files are removed before the record that says so is written
			c.err = fmt.Errorf("%w: the database with OID %d was moved to another tablespace", ErrUnrepairable, from)
		}
		if c.templates == nil {
			c.templates = map[uint32]bool{}
		}
		c.templates[from] = true
	case len(c.templates) == 0:
	case r.Kind() == DropDatabase:
		f := r.fields()
		c.noteChange(f.uint32())
	default:
		c.blocks, _ = r.Parse(c.blocks[:0])
		for _, b := range c.blocks {
			c.noteChange(b.Database)
		}
	}
}

func (c *CopyCheck) noteChange(database uint32) {
	if c.templates[database] {
		c.err = fmt.Errorf("%w: the database with OID %d was changed after CREATE DATABASE had copied its files",
			ErrUnrepairable, database)
	}
}

// Err returns nil, or an error that wraps ErrUnrepairable if the records so far spoil the copy.
func (c *CopyCheck) Err() error { return c.err }
