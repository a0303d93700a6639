package repository

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/model"
)

// shapes of damage; nil stands for a missing file.
var shapes = map[string]func([]byte) []byte{
	"flipped":  func(data []byte) []byte { return flip(data, len(data)/2) },
	"bad head": func(data []byte) []byte { return flip(data, 60) },
	"bad tail": func(data []byte) []byte { return flip(data, len(data)-20) },
	"cut":      func(data []byte) []byte { return data[:len(data)/2] },
	"emptied":  func(data []byte) []byte { return data[:0] },
	"grown":    func(data []byte) []byte { return append(data, "tail"...) },
	"missing":  func([]byte) []byte { return nil },
}

func flip(data []byte, at int) []byte {
	data[at] ^= 1
	return data
}

func (s *store) spoil(name, shape string) {
	files := s.open().objects
	f := must(files.Get(name))
	data := shapes[shape](must(io.ReadAll(f)))
	check(s.T, errors.Join(f.Close(), files.Delete(name)))
	if data != nil {
		check(s.T, files.Put(name, bytes.NewReader(data)))
	}
}

// readBack runs a job to which, by default, all files are due.
func (s *store) readBack(job ReadBack) (found model.FileChecks) {
	s.Helper()
	job.Access = s.access
	job.Path = "shop/blocks"
	if job.Interval == 0 {
		job.Interval = time.Nanosecond
		job.Limit = time.Hour
	}
	check(s.T, job.Run(s.Context(), func(result ReadBackResult) { found = result.Files }))
	return found
}

// wantUnusable compares the result of a check, which on S3 reads no sample.
func (s *store) wantUnusable(want ...string) {
	s.Helper()
	r := s.open()
	request := Check{Series: model.Series{Backups: summaries(must(r.Records()))}, History: history, Light: true}
	var got, reasons []string
	for _, b := range must(r.check(request, nil)).Backups {
		if b.Unusable != "" {
			got = append(got, b.ID)
			reasons = append(reasons, b.Unusable)
		}
	}
	if !slices.Equal(got, want) {
		s.Errorf("the unusable backups are %v, want %v: %q", got, want, reasons)
	}
}

func TestRepairInDirectory(t *testing.T) {
	testRepair(t, func() Access { return Access{URL: t.TempDir()} })
}

func TestRepairOnS3(t *testing.T) {
	t.Parallel()
	access := Access{Endpoint: s3test.Start(t), AccessID: s3test.AccessID, AccessKey: s3test.AccessKey}
	testRepair(t, func() Access {
		access.URL = "s3://" + s3test.Bucket + "/" + rand.Text()
		return access
	})
}

func testRepair(t *testing.T, empty func() Access) {
	for kind, key := range map[string]string{"plain": "", "encrypted": must(age.GenerateX25519Identity()).String()} {
		run := func(name string, test func(s *store, first Record, pack string)) {
			t.Run(kind+"/"+name, func(t *testing.T) {
				access := empty()
				access.Identities = key
				s := newStore(t, access, 256<<10, 256<<10, 256<<10)
				first := s.backUp()
				test(s, first, packID{first.ID, 0}.name())
			})
		}

		for shape := range shapes {
			run(shape, func(s *store, _ Record, pack string) { repairFromInstance(s, pack, shape) })
		}
		run("wrong size", repairFromAnotherPack)
		run("other repository", func(s *store, first Record, pack string) { repairFromOther(s, first, pack, empty()) })
		run("lost block", loseBlock)
		run("cut during a backup", cutDuringBackup)
		run("turns", readBackInTurns)
		run("verdicts of drills", storeDrillVerdicts)
	}
}

func repairFromInstance(s *store, pack, shape string) {
	s.spoil(pack, shape)
	if got := s.readBack(ReadBack{DataDir: s.dir}); got.Packs != (model.PackCounts{Repaired: 1}) || got.Damaged > 0 {
		s.Errorf("after the repair: %+v", got)
	}
	s.wantUnusable()
	s.restoreAll()

	for _, patch := range must(s.open().List(patchDir)) {
		s.spoil(patchDir+"/"+patch, "flipped")
	}
	s.readBack(ReadBack{DataDir: s.dir})
	s.restoreAll()

	next := s.backUp()
	s.expireBefore(next.ID)
	got := s.readBack(ReadBack{})
	if left := must(s.open().List(patchDir)); next.Needs(pack) || len(left) > 0 || got.Packs.Proven != 1 {
		s.Errorf("the bad pack has not expired: %+v, with the patches %v", got, left)
	}
}

func repairFromAnotherPack(s *store, first Record, pack string) {
	s.spoil(pack, "cut")
	s.wantUnusable(first.ID)
	second := s.backUp()
	if second.Needs(pack) {
		s.Error("a backup builds on a pack that is cut")
	}
	s.write(2, 200<<10, 1)
	must(s.restore(first.ID, s.TempDir(), s.dir)) // which asks for a range beyond the end

	s.readBack(ReadBack{})
	check(s.T, s.open().remove(second.ID))
	s.wantUnusable()
	s.restoreAll()
}

func repairFromOther(s *store, first Record, pack string, access Access) {
	other := *s
	other.access = access
	other.backUp()
	s.spoil(pack, "flipped")

	must(Pair{Repository: s.open(), Other: other.open()}.Extract(s.Context(), first, into(s.TempDir())))
	if v := must(s.open().readLedger()).verdict(pack); !v.Bad() {
		s.Errorf("after a restore has met its damage, the pack is %s", v)
	}

	s.readBack(ReadBack{Other: &access})
	s.wantUnusable()
	s.restoreAll()
}

func loseBlock(s *store, first Record, pack string) {
	seed := s.TempDir()
	must(s.restore(first.ID, seed, ""))
	s.write(1, 0, 256<<10)
	second := s.backUp()
	s.spoil(pack, "flipped")
	if got := s.readBack(ReadBack{DataDir: s.dir}); got.Packs.Bad != 1 || !second.Needs(pack) {
		s.Fatalf("the shared pack is not bad: %+v", got)
	}
	s.wantUnusable(first.ID)
	must(s.restore(second.ID, s.TempDir(), ""))
	must(s.restore(first.ID, s.TempDir(), seed))
	if _, err := s.restore(first.ID, s.TempDir(), ""); !strings.Contains(fmt.Sprint(err), "--salvage") {
		s.Errorf("a restore that needs the block: %v", err)
	}

	const file = "base/1/16385"
	dir := s.TempDir()
	salvage := into(dir)
	salvage.MayLose = func(path string) bool { return path == file }
	lost := must(Pair{Repository: s.open()}.Extract(s.Context(), first, salvage)).Lost
	want := must(os.ReadFile(seed + "/" + file))
	for _, block := range lost {
		clear(want[block.Offset:block.End()])
	}
	if len(lost) == 0 || len(lost) > 5 || !bytes.Equal(must(os.ReadFile(dir+"/"+file)), want) {
		s.Errorf("the salvage has lost %v, or more", lost)
	}

	s.spoil(pack, "flipped") // back
	s.wantUnusable()
	if got := s.readBack(ReadBack{}); got.Packs != (model.PackCounts{Proven: 2}) {
		s.Errorf("after the pack was put back: %+v", got)
	}
}

func cutDuringBackup(s *store, _ Record, pack string) {
	_, commit, err := s.begin(false)
	check(s.T, err)
	s.spoil(pack, "cut")
	if err := commit(); !errors.Is(err, errPackLost) {
		s.Errorf("committing the backup: %v", err)
	}
	must(s.restore(s.backUp().ID, s.TempDir(), ""))
}

// Each job reads one file, and knows of the others only from the repository.
func readBackInTurns(s *store, first Record, pack string) {
	r := s.open()
	dump := partName(dumpPrefix+"1/"+dumpStream, 0)
	check(s.T, errors.Join(r.write(dump, []byte("SQL")), r.write(sampleSegment, []byte("other WAL"))))
	check(s.T, r.commitDump(dumpRecord{Dump: model.Dump{ID: "1"}, Parts: 1}))
	s.spoil(dump, "cut")
	s.spoil(indexName(first.ID, 0), "flipped")

	for unread := 5; unread >= 0; unread-- {
		if got := s.readBack(ReadBack{Interval: time.Hour}); got.Unread != unread {
			s.Fatalf("%+v, want %d unread files", got, unread)
		}
	}
	l := must(r.readLedger())
	want := []string{sampleSegment, indexName(first.ID, 0), dump}
	if !slices.Equal(l.badFiles(), want) || !l.verdict(pack).Proven() || len(l.merged) != 1 {
		s.Errorf("the ledger is %+v", l)
	}
	s.wantUnusable(first.ID)

	s.spoil(pack, "flipped")
	if got := s.readBack(ReadBack{Interval: time.Hour, Limit: time.Hour}); got.Packs.Proven != 1 {
		s.Errorf("the pack was read before it was due: %+v", got)
	}
	s.spoil(l.merged[0], "cut")
	if got := s.readBack(ReadBack{Interval: time.Hour, Limit: time.Hour}); got.Packs.Bad != 1 {
		s.Errorf("the pack was not read after the loss of the ledger: %+v", got)
	}
}

func storeDrillVerdicts(s *store, first Record, _ string) {
	r := s.open()
	for _, v := range []model.Verdict{{At: day(2)}, {At: day(3), Reason: "a table is missing"}, {At: day(4)}} {
		check(s.T, r.StoreVerdicts(map[string]model.Verdict{first.ID: v}))
		check(s.T, r.collectGarbage())
		if got, files := must(r.Records())[0].Checked, must(r.List(verdictDir)); got != v || len(files) != 1 {
			s.Errorf("the backup is %s in %v, want %s", got, files, v)
		}
	}
}
