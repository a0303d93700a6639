package changes

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// span is the WAL from the start of one record to the end of another.
type span struct{ from, to model.LSN }

// dumper runs pg_waldump on the WAL of an archive.
type dumper struct {
	wal      archive.WAL
	bin, dir string // of PostgreSQL's programs, and for copies of segments
}

// maxLine admits the commit of a transaction with millions of subtransactions or invalidations.
const maxLine = 256 << 20

// dump calls onLine for each record of a span that belongs to the resource managers Heap or Transaction.
func (d dumper) dump(ctx context.Context, s span, onLine func(line)) (err error) {
	size := model.LSN(d.wal.SegmentSize)
	for at := s.from - s.from%size; at < s.to; at += size {
		// pg_waldump reads a single timeline, but takes that only from the names of the files.
		name := filepath.Join(d.dir, archive.SegmentName(1, at, d.wal.SegmentSize))
		defer os.Remove(name) // or with the working directory
		if err := d.fetch(at, name); err != nil {
			return err
		}
	}

	cmd := exec.CommandContext(ctx, filepath.Join(d.bin, "pg_waldump"), "--path", d.dir, "--timeline=1",
		"--start", s.from.String(), "--end", s.to.String(), "--rmgr=Heap", "--rmgr=Transaction")
	var messages bytes.Buffer
	cmd.Env = append(os.Environ(), "TZ=UTC", "LC_ALL=C")
	cmd.Stderr = &messages
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	lines := bufio.NewScanner(output)
	lines.Buffer(make([]byte, 64<<10), maxLine)
	for lines.Scan() {
		if l, ok := parseLine(lines.Bytes()); ok {
			onLine(l)
		}
	}
	if err := errors.Join(lines.Err(), output.Close(), cmd.Wait()); err != nil {
		return fmt.Errorf("pg_waldump: %w: %.300s", err, bytes.TrimSpace(messages.Bytes()))
	}
	return nil
}

func (d dumper) fetch(at model.LSN, name string) error {
	from, err := d.wal.Store.Get(d.wal.Key(at))
	if err != nil {
		return err
	}
	defer from.Close()

	to, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, to.Close())
}

// line is one of pg_waldump, such as:
//
//	rmgr: Heap  len (rec/tot): 54/54, tx: 735, lsn: 0/01573B10, prev 0/01573AD8, desc: DELETE off 1 …, blkref #0: …
//
// Its slices are valid until the next one is read.
type line struct {
	isHeap          bool
	xid             uint32
	lsn, kind, rest []byte
}

func parseLine(text []byte) (l line, ok bool) {
	field := func(label, end string) (value []byte) {
		_, text, ok = bytes.Cut(text, []byte(label))
		value, text, _ = bytes.Cut(bytes.TrimLeft(text, " "), []byte(end))
		return value
	}

	l.isHeap = string(field("rmgr:", " ")) == "Heap"
	l.xid = number(string(field("tx:", ",")))
	l.lsn = field("lsn:", ",")
	l.kind = field("desc:", " ")
	l.rest = text
	return l, ok
}

// file returns the relation of the first block of a line of Heap.
func (l line) file() fileID {
	_, locator, _ := bytes.Cut(l.rest, []byte("blkref #0: rel "))
	locator, _, _ = bytes.Cut(locator, []byte(" "))
	_, locator, _ = bytes.Cut(locator, []byte("/")) // the tablespace
	database, node, _ := bytes.Cut(locator, []byte("/"))
	return fileID{number(string(database)), number(string(node))}
}

// movesRow reports whether a line of Heap DELETE belongs to an UPDATE that moves the row to another partition.
func (l line) movesRow() bool {
	const isPartitionMove = 0x10 // see access/heapam_xlog.h
	_, text, _ := bytes.Cut(l.rest, []byte(" 0x"))
	flags, _ := strconv.ParseUint(string(text[:min(len(text), 2)]), 16, 8) // 0 if there are none
	return flags&isPartitionMove != 0
}

// ending returns what a line of Transaction says, and false unless it is a commit or abort. rest is like
//
//	740: 2026-12-25 14:30:00.123456 UTC; rels: base/5/16384; subxacts: 741 742; inval msgs: …
//
// where only a prepared transaction has the first number.
func (l line) ending() (e ending, at time.Time, ok bool) {
	kind, prepared := strings.CutSuffix(string(l.kind), "_PREPARED")
	if kind != "COMMIT" && kind != "ABORT" {
		return e, at, false
	}

	e = ending{committed: kind == "COMMIT", xids: []uint32{l.xid}}
	parts := strings.Split(string(l.rest), "; ")
	if prepared {
		xid, stamp, _ := strings.Cut(parts[0], ": ")
		e.xids[0] = number(xid)
		parts[0] = stamp
	}

	for _, part := range parts[1:] {
		label, list, _ := strings.Cut(part, ":")
		switch label {
		case "subxacts":
			for item := range strings.FieldsSeq(list) {
				e.xids = append(e.xids, number(item))
			}
		case "rels":
			for item := range strings.FieldsSeq(list) {
				if file, _, ok := parsePath(item); ok {
					e.unlinked = append(e.unlinked, file)
				}
			}
		}
	}

	at, err := time.Parse("2006-01-02 15:04:05.999999 MST", parts[0])
	return e, at.UTC(), err == nil
}
