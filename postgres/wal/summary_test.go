package wal_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

var (
	mainBlockPattern = regexp.MustCompile(`rel \d+/\d+/\d+ blk \d+`)
	cutPattern       = regexp.MustCompile(`^Storage .* desc: (?:CREATE|TRUNCATE) base/\d+/(\d+)(?: to (\d+))?\s`)
	dropPattern      = regexp.MustCompile(`^Transaction .* desc: (?:COMMIT|ABORT).* rels:((?: base/\d+/\d+)+)`)
	databasePattern  = regexp.MustCompile(`^Database .*/(\d+)\s*$`)
)

// changes has a key for each page and database, and the limit of each file node.
type changes map[string]int

func (c changes) cut(fileNode string, limit int) {
	if old, known := c["limit of "+fileNode]; !known || limit < old {
		c["limit of "+fileNode] = limit
	}
}

func (c changes) addSummary(s wal.Summary) {
	for _, r := range s.Relations {
		for page := range r.Pages {
			c[fmt.Sprintf("rel %d/%d/%d blk %d", r.Tablespace, r.Database, r.FileNode, page)] = 0
		}
		if r.Limit != wal.NoLimit {
			c.cut(fmt.Sprint(r.FileNode), int(r.Limit))
		}
	}
	for _, oid := range s.Databases {
		c[fmt.Sprint("database ", oid)] = 0
	}
	if s.Unknown != "" {
		c[s.Unknown] = 0
	}
}

func (c changes) addDump(line string) {
	for _, page := range mainBlockPattern.FindAllString(line, -1) {
		c[page] = 0
	}
	if m := cutPattern.FindStringSubmatch(line); m != nil {
		limit, _ := strconv.Atoi(m[2])
		c.cut(m[1], limit)
	}
	if m := dropPattern.FindStringSubmatch(line); m != nil {
		for file := range strings.FieldsSeq(m[1]) {
			c.cut(file[strings.LastIndex(file, "/")+1:], 0)
		}
	}
	if m := databasePattern.FindStringSubmatch(line); m != nil {
		c["database "+m[1]] = 0
	}
}

// checkSummaries compares the summary of each segment with what pg_waldump prints for the records that begin there.
func checkSummaries(t *testing.T, r recording, records []wal.Record, lines []string) {
	var summaries []wal.Summary
	var wanted []changes
	for at := r.from; at < r.to; at += segmentSize {
		segment, err := os.ReadFile(r.segmentPath(at))
		must(t, err)
		s, err := wal.Summarize(bytes.NewReader(segment), segmentSize, at, archive.OpenEnded)
		must(t, err)
		summaries = append(summaries, s)
		wanted = append(wanted, changes{})
	}
	for n, line := range lines {
		wanted[(records[n].Start-r.from)/segmentSize].addDump(line)
	}

	crossings := 0
	summaries = append(summaries, wal.Summary{})
	for n, want := range wanted {
		crossing, err := wal.Between(summaries[n], summaries[n+1])
		must(t, err)
		got := changes{}
		got.addSummary(summaries[n])
		got.addSummary(crossing)
		if !maps.Equal(got, want) {
			t.Errorf("segment %d has the summary %v, and pg_waldump prints %v", n, got, want)
		}

		if len(crossing.Relations) > 0 {
			crossings++
			summaries[n+1].Head[0] ^= 1
			if _, err := wal.Between(summaries[n], summaries[n+1]); !errors.Is(err, wal.ErrInvalid) {
				t.Errorf("segments that do not fit: %v", err)
			}
		}
	}
	if crossings == 0 {
		t.Error("no record with a block crosses from one segment into the next")
	}
}
