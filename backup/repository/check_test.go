package repository

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// checkedSeries is a repository with segments 1 to checkedEnd-1 of history, and all of catalog. Only the headers of the
// segments are valid, so gaps get no time.
type checkedSeries struct {
	*testing.T
	access Access
	dir    string
	series model.Series
	round  int
	other  *Repository
}

const checkedEnd = 60

var checkedWAL = archive.WAL{History: history, SegmentSize: segment}

func newCheckedSeries(t *testing.T) *checkedSeries {
	s := &checkedSeries{T: t, access: Access{URL: t.TempDir(), Identities: must(age.GenerateX25519Identity()).String()}}
	s.dir = filepath.Join(s.access.URL, "shop/1")
	s.series.Backups = catalog
	r := s.open()
	check(t, r.write("00000003/00000003.history", []byte("1\t0/500064\tfailover\n")))
	for n := range model.LSN(checkedEnd - 1) {
		s.putSegment(n+1, n+1)
	}
	for _, b := range catalog {
		stored := Record{BaseBackup: b, SegmentSize: segment, Parts: 1, Packs: packSet{b.ID: {3}}}
		for _, name := range []string{
			stored.dir() + "/manifest.yaml", indexName(b.ID, 0), packID{b.ID, 0}.name(), packID{b.ID, 1}.name(),
		} {
			check(t, r.write(name, must(json.Marshal(r.header(name)))))
		}
		if b.ID == "4" {
			stored.Packs.add(packID{"2", 0})
		}
		check(t, commitNext(r, stored))
	}
	return s
}

func (s *checkedSeries) open() *Repository { return must(Open(s.access, "shop/1")) }

// putSegment stores the content of one segment under the name of another.
func (s *checkedSeries) putSegment(name, content model.LSN) {
	data := make([]byte, segment)
	binary.NativeEndian.PutUint64(data[8:], uint64(content*segment))
	binary.NativeEndian.PutUint32(data[32:], segment)
	check(s.T, s.open().Delete(checkedWAL.Key(name*segment)))
	check(s.T, s.open().write(checkedWAL.Key(name*segment), data))
}

func (s *checkedSeries) remove(name string) { check(s.T, os.RemoveAll(filepath.Join(s.dir, name))) }

func (s *checkedSeries) damage(name string) { check(s.T, os.Truncate(filepath.Join(s.dir, name), 10)) }

// expect runs full checks, and compares the unusable backups and the gaps, in segments.
func (s *checkedSeries) expect(rounds int, want, reason string) {
	s.Helper()
	for range rounds {
		s.round++
		s.series = *must(s.open().check(Check{
			Series: s.series, History: history, Through: checkedEnd*segment + 8, Round: s.round,
		}, s.other))
	}
	var got, reasons []string
	for _, b := range s.series.Backups {
		if b.Unusable != "" {
			got = append(got, "backup"+b.ID)
			reasons = append(reasons, b.Unusable)
		}
	}
	for _, gap := range s.series.Gaps {
		got = append(got, fmt.Sprintf("%d-%d", int(gap.From/segment), int(gap.Until/segment)))
		reasons = append(reasons, gap.Reason)
	}
	if strings.Join(got, " ") != want || !strings.Contains(strings.Join(reasons, "\n"), reason) {
		s.Errorf("found %q, want %q; the reasons are %q, want %q", got, want, reasons, reason)
	}
}

func TestCheckFindsGaps(t *testing.T) {
	s := newCheckedSeries(t)
	s.expect(1, "backup3", "a failover has discarded")

	s.series.Archived = model.RecoveryPoint{Time: day(9), Timeline: 3, LSN: 20*segment - 8}
	s.remove(checkedWAL.Key(20 * segment))
	s.remove(checkedWAL.Key(21 * segment))
	s.remove(checkedWAL.Key((checkedEnd - 1) * segment))
	if s.expect(1, "backup3 20-22 59-60", "000000030000000000000014 is missing"); len(s.series.Gaps) > 0 &&
		s.series.Gaps[0].After != s.series.Archived {
		t.Errorf("the gap begins after %+v", s.series.Gaps[0].After)
	}
	for from, want := range map[model.LSN]int{10: 2, 22: 1, checkedEnd: 0} {
		request := Check{History: history, SegmentSize: segment, From: from * segment, Through: checkedEnd * segment}
		if got := must(s.open().check(request, nil)).Gaps; len(got) != want {
			t.Errorf("gaps from segment %d on: %+v", from, got)
		}
	}
	s.putSegment(20, 20)
	s.putSegment(21, 22)
	s.putSegment(checkedEnd-1, checkedEnd-1)
	s.expect(4, "backup3 21-22", "does not hold the WAL")
	s.putSegment(21, 21)
	s.expect(1, "backup3", "")

	// Samples find a run of damage, and it is remembered when they have moved on.
	for n := range model.LSN(20) {
		s.damage(checkedWAL.Key((10 + n) * segment))
	}
	s.expect(4, "backup3 10-30", "is damaged")
	for range 4 {
		s.expect(1, "backup3 10-30", "is damaged")
	}

	// The segment with the switch point is needed from the later timeline. The second backup needs segments 3 and 4.
	s.remove("00000003/000000030000000000000005")
	s.remove("00000001/000000010000000000000003")
	s.expect(1, "backup2 backup3 3-4 5-6 10-30", "000000030000000000000005 is missing")
	s.remove(recordName("1"))
	s.expect(1, "backup1 backup2 backup3 10-30", "catalog/1.json is missing")
}

func TestCheckFindsUnusableBackups(t *testing.T) {
	s := newCheckedSeries(t)
	s.remove("packs-1/000001")
	s.expect(1, "backup1 backup3", "packs-1/000001 is missing")
	s.damage("packs-2/000000") // which two backups share
	s.expect(3, "backup1 backup2 backup3 backup4", "packs-2/000000 is damaged")
	s.series.Backups[3].Unusable, s.series.Backups[3].BadFile = "", "" // as if it had just been committed
	s.expect(1, "backup1 backup2 backup3 backup4", "packs-2/000000 is damaged")
	s.remove("packs-2/000000")
	check(t, s.open().write("packs-2/000000", nil))
	s.damage(indexName("4", 0))
	s.expect(3, "backup1 backup3 backup4", "index.000000 is damaged")
	s.expect(1, "backup1 backup3 backup4", "index.000000 is damaged")

	key := s.access.Identities
	s.access.Identities = must(age.GenerateX25519Identity()).String()
	s.expect(1, "backup1 backup2 backup3 backup4", "encrypted with another key")
	s.access.Identities += "\n" + key
	s.expect(1, "backup1 backup3 backup4", "")

	s.remove("00000003/00000003.history")
	s.expect(1, "backup1 backup2 backup3 backup4", "history")
	s.remove("")
	s.expect(1, "backup1 backup2 backup3 backup4", "catalog/2.json is missing")

	check(t, os.RemoveAll(s.access.URL))
	if _, err := s.open().check(Check{Series: s.series, History: history, SegmentSize: segment}, nil); err == nil {
		t.Error("a repository that is not mounted was taken for an empty one")
	}
}

func TestShortCheckFindsEmptiedRepository(t *testing.T) {
	s := newCheckedSeries(t)
	broken := func() string {
		const end = checkedEnd * segment // an idle cluster has no new WAL to look for
		request := Check{Series: s.series, History: history, SegmentSize: segment, From: end, Through: end}
		return must(s.open().check(request, nil)).Backups[3].Unusable
	}
	if reason := broken(); reason != "" {
		t.Fatal(reason)
	}
	s.remove("")
	if reason := broken(); reason != "catalog/4.json is missing" {
		t.Errorf("the newest backup of an empty repository is unusable because %q", reason)
	}
}

// A record that cannot be read neither hides the other backups nor lets an expiry delete what it may need.
func TestUnreadableRecord(t *testing.T) {
	s := newCheckedSeries(t)
	r := s.open()
	s.damage(recordName("2"))
	if got := must(r.Records()); len(got) != 3 {
		t.Errorf("the readable records are %+v", got)
	}
	check(t, r.expire(model.Backup{Keep: 1}, day(5), "4"))
	if got := must(r.catalog()); len(got) != 4 || len(must(r.List("00000001"))) != 4 {
		t.Errorf("the only usable backup or its WAL has expired: %+v", got)
	}
	check(t, r.expire(model.Backup{Keep: 1}, day(5)))
	if got := must(r.catalog()); len(got) != 1 || len(must(r.List("backup-2"))) != 0 {
		t.Errorf("an unreadable backup does not expire: %+v", got)
	}
	s.damage(recordName("4"))
	if _, err := r.Records(); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("without any readable record: %v", err)
	}
}

func TestCheckCopiesWALFromTheOtherRepository(t *testing.T) {
	s, other := newCheckedSeries(t), newCheckedSeries(t) // with another key
	s.other = other.open()
	s.remove("00000003")
	s.expect(1, "backup3", "")
	s.remove(checkedWAL.Key(50 * segment))
	s.remove(checkedWAL.Key(51 * segment))
	other.remove(checkedWAL.Key(51 * segment))
	s.expect(1, "backup3 51-52", "is missing")
}

func TestCheckReadsTheSegmentThatADrillHasNamed(t *testing.T) {
	s := newCheckedSeries(t)
	name := checkedWAL.Key(30 * segment) // which is in no sample of the first round
	s.damage(name)
	_, failure := s.open().Get(name)

	for want, suspects := range [][]string{nil, DamagedFiles(failure)} {
		request := Check{Series: s.series, History: history, Through: checkedEnd * segment, Suspects: suspects}
		if got := must(s.open().check(request, nil)).Gaps; len(got) != want {
			t.Errorf("with the suspects %q, the gaps are %+v", suspects, got)
		}
	}
}
