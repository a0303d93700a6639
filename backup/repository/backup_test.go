package repository

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(r *Repository, name string) (string, error) {
	f, err := r.Get(name)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(f)
	return string(text), errors.Join(err, f.Close())
}

// commitNext commits a backup that has seen the catalog as it is.
func commitNext(r *Repository, b Record) error {
	return r.commit(b, newestID(must(r.List(catalogDir))))
}

func TestDirectoryRepository(t *testing.T) { testRepository(t, Access{URL: t.TempDir()}) }

func TestS3Repository(t *testing.T) {
	t.Parallel()
	access := Access{
		URL: "s3://" + s3test.Bucket + "/pg", Endpoint: s3test.Start(t),
		AccessID: s3test.AccessID, AccessKey: s3test.AccessKey,
	}
	testRepository(t, access)
	testProxies(t, access)
	wrongKey := access
	wrongBucket := access
	wrongKey.AccessKey = "wrong"
	wrongBucket.URL = "s3://missing"
	for _, a := range []Access{wrongKey, wrongBucket} { // recovery would take a missing file for the end of WAL
		if _, err := read(must(Open(a, "shop/1")), "a/b"); err == nil || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("reading from %s with key %s: %v", a.URL, a.AccessKey, err)
		}
	}
}

func testRepository(t *testing.T, access Access) {
	testSnapshots(t, access)
	testDeletion(t, access)
	testIncrements(t, access)
	key := must(age.GenerateX25519Identity()).String()
	other := must(age.GenerateX25519Identity()).String()
	open := func(identities string) *Repository {
		access.Identities = identities
		return must(Open(access, "shop/1"))
	}
	r := open(key)
	if weaker, err := Probe(t.Context(), access, "shop"); weaker || err != nil {
		t.Errorf("Probe = %v, %v", weaker, err)
	}

	// Above 16 MiB, minio-go would use a multipart upload, which overwrites.
	large := make([]byte, 17<<20)
	_, _ = rand.Read(large)
	var stored atomic.Int32
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			if err := r.Put("a/large", bytes.NewReader(large)); err == nil {
				stored.Add(1)
			} else if !errors.Is(err, fs.ErrExist) {
				t.Error(err)
			}
		})
	}
	if wg.Wait(); stored.Load() != 1 || must(read(r, "a/large")) != string(large) {
		t.Errorf("%d writers succeeded, or the content differs", stored.Load())
	}

	cut := io.MultiReader(strings.NewReader("half"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if err := r.Put("a/cut", cut); err == nil {
		t.Error("a failed read was stored")
	}
	if _, err := r.Get("a/cut"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a failed read left a file: %v", err)
	}

	if check(t, r.write("b/empty", nil)); must(read(r, "b/empty")) != "" {
		t.Error("an empty file has content")
	}
	check(t, r.Put("a/secret", strings.NewReader("row")))
	for _, identities := range []string{"", other} {
		if _, err := read(open(identities), "a/secret"); err == nil || !strings.Contains(err.Error(), "another key") {
			t.Errorf("reading without the key: %v", err)
		}
	}
	if must(read(open(other+"\n"+key), "a/secret")) != "row" {
		t.Error("an earlier key no longer decrypts")
	}
	raw := must(io.ReadAll(must(r.objects.Get("a/secret"))))
	for name, damaged := range map[string][]byte{"a/short": raw[:len(raw)-1], "a/plain": []byte("row")} {
		check(t, r.objects.Put(name, bytes.NewReader(damaged)))
		if _, err := read(r, name); err == nil || !strings.Contains(err.Error(), "is damaged") {
			t.Errorf("reading %s: %v", name, err)
		}
	}
	check(t, r.Delete("a/short", "a/plain", "a/missing"))
	if names := must(r.List("a")); !slices.Equal(names, []string{"large", "secret"}) {
		t.Errorf("List = %v", names)
	}
}

func TestParts(t *testing.T) {
	r := must(Open(Access{URL: t.TempDir()}, "shop/1"))
	content := bytes.Repeat([]byte("0123456789a"), partSize/5)
	w := r.newPartWriter("b/stream")
	must(w.Write(content))
	check(t, w.Close())
	got := ""
	for n := range w.parts {
		got += must(read(r, partName("b/stream", n)))
	}
	if w.parts != 3 || got != string(content) {
		t.Errorf("read %d of %d bytes from %d parts", len(got), len(content), w.parts)
	}
}

const segment = 1 << 20

func day(n int) time.Time { return time.Date(2026, 12, n, 1, 0, 0, 0, time.UTC) }

// On this history, the backup of day 3 was taken from WAL that a failover has discarded.
var (
	history = model.TimelineHistory{{Timeline: 1, End: 5*segment + 100}, {Timeline: 3, End: archive.OpenEnded}}
	catalog = []model.BaseBackup{
		{ID: "1", Timeline: 1, Start: 1 * segment, End: 2 * segment, Finished: day(1)},
		{ID: "2", Timeline: 1, Start: 3*segment + 8, End: 4*segment + 8, Finished: day(2)},
		{ID: "3", Timeline: 1, Start: 5 * segment, End: 6 * segment, Finished: day(3)},
		{ID: "4", Timeline: 3, Start: 7 * segment, End: 7*segment + 8, Finished: day(4)},
	}
)

func TestDamagedBackupDisplacesNoIntactOne(t *testing.T) {
	all := slices.Clone(catalog)
	all[3].Damage = "invalid checksum"
	if all[firstKept(all, history, model.Backup{Keep: 1}, day(5))].ID != "2" {
		t.Error("the intact backup is not kept")
	}
}

func TestFirstKept(t *testing.T) {
	for policy, want := range map[model.Backup]string{
		{}: "1", {Keep: 1}: "4", {Keep: 2}: "2", {KeepDays: 1}: "4", {KeepDays: 2}: "2", {KeepDays: 30}: "1",
		{Keep: 1, KeepDays: 2}: "2", {Keep: 3, KeepDays: 1}: "1",
	} {
		if got := catalog[firstKept(catalog, history, policy, day(5).Add(time.Hour))].ID; got != want {
			t.Errorf("%+v keeps backups from %s on, want %s", policy, got, want)
		}
	}
}

func TestCommitAndExpire(t *testing.T) {
	r := must(Open(Access{URL: t.TempDir()}, "shop/1"))
	put := func(timeline model.Timeline, numbers ...model.LSN) {
		for _, n := range numbers {
			name := wal.SegmentName(timeline, n*segment, segment)
			check(t, r.write(name[:8]+"/"+name, nil))
		}
	}
	missing := func(i int) (string, error) {
		name, _, err := r.missingWAL(Record{BaseBackup: catalog[i], SegmentSize: segment})
		return name, err
	}
	put(1, 1, 2, 3)
	if name := must(missing(1)); name != "000000010000000000000004" {
		t.Errorf("a backup whose last segment is not archived lacks %q", name)
	}
	put(1, 4, 5)
	put(3, 5, 6, 7)
	check(t, r.write("00000003/00000003.history", []byte("1\t0/500064\tfailover\n")))
	if _, err := missing(2); err == nil || must(missing(1)) != "" || must(missing(3)) != "" {
		t.Errorf("only the backup on the discarded WAL must be unusable: %v", err)
	}
	for _, b := range catalog {
		check(t, r.write(backupPrefix+b.ID+"/manifest.yaml", nil))
		if err := commitNext(r, Record{BaseBackup: b, Parts: 1}); err == nil {
			t.Error("a backup without its part was listed")
		}
		check(t, commitNext(r, Record{BaseBackup: b, SegmentSize: segment}))
	}
	check(t, errors.Join(r.write("backup-2failed/x", nil), r.write("backup-5running/x", nil)))
	check(t, errors.Join(r.write("partial/backup-2failed+y~1", nil), r.write("partial/backup-5running+y~1", nil)))
	check(t, r.expire(model.Backup{Keep: 2}, day(5)))
	want := []string{"00000001", "00000003", "backup-2", "backup-3", "backup-4", "backup-5running", "catalog", "partial"}
	if dirs := must(r.List("")); !slices.Equal(dirs, want) || len(must(r.Records())) != 3 {
		t.Errorf("after the expiry the repository has %v", dirs)
	}
	if left := must(r.List("partial")); !slices.Equal(left, []string{"backup-5running+y~1"}) {
		t.Errorf("after the expiry the temporary files are %v", left)
	}
	if wal := must(r.List("00000001")); wal[0] != "000000010000000000000003" {
		t.Errorf("after the expiry timeline 1 has %v", wal)
	}
}
