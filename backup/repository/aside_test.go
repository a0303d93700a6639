package repository

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

// archiveSegment stores a segment that has a header, and no records.
func (s *store) archiveSegment(timeline model.Timeline, number model.LSN) {
	data := make([]byte, segment)
	binary.NativeEndian.PutUint64(data[8:], uint64(number*segment))
	binary.NativeEndian.PutUint32(data[32:], segment)
	check(s.T, s.open().Put(archive.Key(wal.SegmentName(timeline, number*segment, segment)), bytes.NewReader(data)))
}

// backUpIn stores a backup whose WAL lies in one segment, with blocks of its own.
func (s *store) backUpIn(timeline model.Timeline, number model.LSN) Record {
	s.write(0, 0, 1<<20)
	b, _, err := s.begin(true)
	check(s.T, err)

	b.Timeline = timeline
	b.Start = number*segment + 100
	b.End = b.Start + 100
	check(s.T, commitNext(s.open(), b))
	s.archiveSegment(timeline, number)
	return b
}

// One copy has gone on with timeline 1, and another has forked timeline 2. Each becomes a series that survives the
// expiry of all that it shares with the cluster.
func TestSetAsideTwoCopies(t *testing.T) {
	s := newStore(t, Access{URL: t.TempDir()}, 1<<20)
	at := Location{AccessFile: filepath.Join(t.TempDir(), "access"), Path: "shop/blocks"}
	check(t, os.WriteFile(at.AccessFile, must(json.Marshal(s.access)), 0o600))
	expire := func() error {
		return Expire{Location: at, Policy: model.Backup{Keep: 1}}.Run(t.Context(), func(CatalogUpdate) {})
	}

	shared := s.backUpIn(1, 1)
	s.archiveSegment(1, 2)
	continued := s.backUpIn(1, 3)
	check(t, s.open().write(archive.Key(wal.HistoryName(2)), fmt.Appendf(nil, "1\t%s\t\n", model.LSN(3*segment))))
	forked := s.backUpIn(2, 3)

	writer := archive.Writer{
		WALDir: t.TempDir(), History: model.TimelineHistory{{Timeline: 1, End: archive.OpenEnded}},
		SegmentSize: segment, Archived: 3 * segment,
	}
	known := model.Series{Backups: []model.BaseBackup{shared.BaseBackup}}
	request := Check{Series: known, History: writer.History, SegmentSize: segment, Writer: &writer}
	found := must(s.open().check(request, nil))
	if err := s.open().checkUncontested(); found.Foreign == nil || err != nil {
		t.Fatalf("a deposed primary, whose finding %+v the store refuses, must not stop the expiry: %v", found.Foreign, err)
	}

	request.Series.Foreign = found.Foreign
	must(s.open().check(request, nil))
	if err := expire(); !errors.Is(err, model.ErrSecondWriter) {
		t.Fatalf("the retention of a copy: %v", err)
	}

	var result SetAsideResult
	for range 2 { // as after a lost reply
		job := SetAside{Location: at, ID: "x", Writer: writer, Known: known.Backups}
		check(t, job.Run(t.Context(), func(r SetAsideResult) { result = r }))
	}
	if len(result.Catalog) != 1 || len(result.Branches) != 2 {
		t.Fatalf("the result is %+v", result)
	}

	s.backUpIn(1, 3) // the name is free again
	check(t, expire())
	for uid, own := range map[string]Record{"blocks-aside-xt1": continued, "blocks-aside-xt2": forked} {
		branch := must(Open(s.access, "shop/"+uid))
		records := must(branch.Records())
		if got := recordIDs(records); !slices.Equal(got, []string{shared.ID, own.ID}) {
			t.Errorf("%s has the backups %v", uid, got)
		}
		for _, b := range records {
			must(Pair{Repository: branch}.Extract(t.Context(), b, into(t.TempDir())))
		}

		archived := must(branch.WAL())
		for number := model.LSN(1); number <= 3; number++ {
			check(t, archived.CheckSegment(number*segment))
		}
		must(Deletion{Access: s.access, Path: "shop/" + uid}.apply())
	}

	check(t, expire())
	s.restoreAll()
	if packs := must(filepath.Glob(s.access.URL + "/shop/blocks/packs-*")); len(packs) != 1 {
		t.Errorf("after the branches were discarded, there are %v", packs)
	}
}
