package repository

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/model"
)

// testSnapshots runs on an empty repository of each kind.
func testSnapshots(t *testing.T, access Access) {
	plain := access
	wrong := access
	access.Identities = must(age.GenerateX25519Identity()).String()
	wrong.Identities = must(age.GenerateX25519Identity()).String()
	expect := func(a Access, name SnapshotName, want string) {
		t.Helper()
		got, err := LoadSnapshot(a, name)
		if err != nil {
			got = []byte(err.Error())
		}
		if !strings.Contains(string(got), want) {
			t.Errorf("LoadSnapshot(%q) = %s, want %q", name, got, want)
		}
	}
	save := func(a Access, installation string, at time.Time) error {
		return (&Snapshot{Access: a, Installation: installation, Portable: []byte(at.Format(time.Kitchen))}).save(at)
	}
	if names := must(ListSnapshots(access)); len(names) > 0 {
		t.Errorf("an empty repository has the snapshots %v", names)
	}
	if err := save(plain, "a", day(1)); err == nil {
		t.Error("a snapshot was saved without a key")
	}
	for n := range keptSnapshots + 1 {
		check(t, save(access, "a", day(1).Add(time.Duration(n)*time.Minute)))
	}
	expect(access, "a/20261201T010000Z", "has no snapshot a/")
	expect(access, "a/20261201T010100Z", "1:01AM")

	r := must(Open(plain, snapshotDir+"/a"))
	check(t, r.write("20261202T000000Z/"+stateFile, nil)) // interrupted
	expect(access, "a/20261202T000000Z", "has no snapshot a/")
	expect(wrong, "a/20261201T011000Z", "encrypted with another key")
	check(t, r.write("20261202T000000Z/"+installationFile, []byte("forged")))
	expect(access, "a/20261202T000000Z", "is not encrypted")
	check(t, save(access, "b", day(3)))
	names := must(ListSnapshots(access))
	if len(names) != 2 || names["a"][0] != "a/20261202T000000Z" || !names["b"][0].Time().Equal(day(3)) {
		t.Errorf("snapshots of two installations: %v", names)
	}
}

func TestSnapshotDirectoryMustNotBeALink(t *testing.T) {
	access := Access{URL: t.TempDir(), Identities: must(age.GenerateX25519Identity()).String()}
	victim := t.TempDir()
	check(t, os.Symlink(victim, access.URL+"/"+snapshotDir))
	err := (&Snapshot{Access: access, Installation: "a"}).save(day(1))
	if err == nil || len(must(os.ReadDir(victim))) > 0 {
		t.Errorf("saving through a link: %v", err)
	}
}

func TestExpiredSnapshots(t *testing.T) {
	ids := []string{"20261101T010000Z", "20261201T010000Z", "20261201T020000Z", "20261202T010000Z"}
	for n := range keptSnapshots {
		ids = append(ids, day(20).Add(time.Duration(n)*time.Hour).Format(idLayout))
	}
	if got := expiredSnapshots(ids, day(25)); !slices.Equal(got, ids[:2]) {
		t.Errorf("expired: %v, want %v", got, ids[:2])
	}
	if got := expiredSnapshots(ids, day(25).AddDate(1, 0, 0)); !slices.Equal(got, ids[:4]) {
		t.Errorf("expired after a year: %v, want %v", got, ids[:4])
	}
}

func TestExpireDumps(t *testing.T) {
	r := must(Open(Access{URL: t.TempDir()}, "shop/1"))
	for n, id := range []string{"1", "2", "2failed", "3", "4running"} {
		check(t, r.write(dumpPrefix+id+"/"+partName(dumpStream, 0), nil))
		record := dumpRecord{Dump: model.Dump{ID: id, Finished: day(n + 1)}, Parts: len(id)}
		if err := r.commitDump(record); (err == nil) != (record.Parts == 1) {
			t.Errorf("listing %s with 1 of %d parts: %v", id, record.Parts, err)
		}
	}
	for _, c := range []struct {
		keepSince time.Time
		want      string
	}{
		{time.Time{}, "dump-1 dump-2 dump-3 dump-4running"},
		{day(2), "dump-2 dump-3 dump-4running"},
		{day(30), "dump-3 dump-4running"},
	} {
		check(t, r.expireDumps("3", c.keepSince))
		got := strings.Join(must(r.List("")), " ")
		if got != c.want+" dumps partial" || len(must(r.dumps())) != strings.Count(c.want, " ") {
			t.Errorf("keeping those since %s leaves %s, listed %v", c.keepSince, got, must(r.dumps()))
		}
	}
}
