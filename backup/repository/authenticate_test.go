package repository

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/pgctl/pgctl/postgres/archive"
)

// Write access to the repository and the public key are not enough to forge a file.
func TestFilesAreAuthenticated(t *testing.T) {
	key := must(age.GenerateX25519Identity())
	dir := t.TempDir()
	access := Access{URL: dir, Identities: key.String()}
	stored := func(access Access, cluster, name string) []byte {
		check(t, must(Open(access, cluster)).write(name, []byte("content")))
		return must(os.ReadFile(filepath.Join(dir, cluster, name)))
	}
	own := stored(access, "shop/1", "own")
	plain := stored(Access{URL: dir}, "shop/1", "plain")
	var forged bytes.Buffer
	w := must(age.Encrypt(&forged, key.Recipient()))
	must(w.Write(plain))
	check(t, w.Close())
	for name, data := range map[string][]byte{
		"renamed": own, "forged": forged.Bytes(),
		"of-namesake": stored(access, "shop/2", "of-namesake"), "of-other": stored(access, "blog/1", "of-other"),
	} {
		check(t, os.WriteFile(filepath.Join(dir, "shop/1", name), data, 0o600))
		for _, access.AcceptUnencrypted = range []bool{true, false} {
			_, err := read(must(Open(access, "shop/1")), name)
			if err == nil || !strings.Contains(err.Error(), errOrigin.Error()) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	if got, err := read(must(Open(access, "shop/1")), "own"); got != "content" {
		t.Errorf("own: %q, %v", got, err)
	}
	if _, err := age.Decrypt(bytes.NewReader(own), key); err != nil {
		t.Errorf("age itself cannot read the file: %v", err)
	}
	if _, err := read(must(Open(access, "shop/1")), "plain"); !errors.Is(err, archive.ErrNotEncrypted) {
		t.Errorf("plain: %v", err)
	}
	access.AcceptUnencrypted = true
	if got, err := read(must(Open(access, "shop/1")), "plain"); got != "content" {
		t.Errorf("plain, with the exception: %q, %v", got, err)
	}
}

// Archiving goes on after a cluster that has had a failover gets a key.
func TestHistoryIsEncryptedLater(t *testing.T) {
	access := Access{URL: t.TempDir()}
	history := filepath.Join(t.TempDir(), "00000002.history")
	push := func(content string) error {
		check(t, os.WriteFile(history, []byte(content), 0o600))
		return archive.Push(must(Open(access, "shop/1")), history)
	}
	check(t, push("1\t0/300000\tfailover\n"))
	access.Identities = must(age.GenerateX25519Identity()).String()
	if push("1\t0/400000\tfailover\n") == nil {
		t.Error("another history was replaced")
	}
	check(t, push("1\t0/300000\tfailover\n"))
	must(archive.LatestHistory(must(Open(access, "shop/1"))))
}

// After a failover, the new primary archives segments again that its predecessor has stored before the key.
func TestUnencryptedSegmentIsArchivedAgain(t *testing.T) {
	const size = 1 << 20
	segment := make([]byte, size)
	binary.NativeEndian.PutUint64(segment[8:], 2*size)
	binary.NativeEndian.PutUint32(segment[32:], size)
	walDir := t.TempDir()
	path := filepath.Join(walDir, "000000010000000000000002")
	check(t, os.WriteFile(path, segment, 0o600))

	access := Access{URL: t.TempDir()}
	push := func() error { return archive.Push(must(Open(access, "shop/1")), path) }
	check(t, push())

	access.Identities = must(age.GenerateX25519Identity()).String()
	if err := push(); !errors.Is(err, archive.ErrNotEncrypted) {
		t.Errorf("on the current timeline, Push = %v; want a refusal", err)
	}
	check(t, os.WriteFile(filepath.Join(walDir, "00000002.history"), []byte("1\t0/380000\tfailover\n"), 0o600))
	check(t, push())
}
