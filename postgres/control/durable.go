package control

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/system/userfs"
)

// WriteDurable atomically replaces a file, with mode 0600, and syncs both the file and its directory. After a
// failure or a power loss the file has either its old or its new contents.
func WriteDurable(path string, data []byte) error {
	return writeDurable(path, data, os.Getuid(), os.Getgid())
}

func writeDurable(path string, data []byte, uid, gid int) error {
	options := durable.Options{Owner: &durable.Owner{UID: uid, GID: gid}, TempSuffix: ".tmp"}
	return options.WriteFile(path, data)
}

// write durably writes a file in a directory of the instance's OS user, and reports whether its contents changed.
func (h *Handle) write(path string, data []byte) (bool, error) {
	if h.hasContents(path, data) {
		return false, nil
	}
	return true, h.Files().WriteFile(path, data, durable.Options{TempSuffix: ".tmp"})
}

// provide durably writes a file for the instance's OS user directly in Dir, where that user can create none.
func (h *Handle) provide(path string, data []byte) error {
	if h.hasContents(path, data) {
		return nil
	}
	return writeDurable(path, data, h.uid, h.gid)
}

func (h *Handle) hasContents(path string, data []byte) bool {
	old, err := h.Files().ReadFile(path)
	return err == nil && bytes.Equal(old, data)
}

// remove durably removes a file if it exists.
func remove(files userfs.Files, path string) error {
	err := files.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, files.SyncDirs(filepath.Dir(path)))
}

// EnsureDirs creates the instance's directories. Their parents are world-searchable because PostgreSQL runs
// as a different user than the daemon. It fails if the storage root is missing.
func (h *Handle) EnsureDirs() error {
	own := []string{filepath.Join(h.Dir(), "log"), filepath.Join(h.Dir(), "tls")}
	if h.User == 0 && !userfs.Own.Exists(h.SocketDir) {
		own = append(own, h.SocketDir)
	}

	upper := filepath.Dir(h.Dir())
	for _, dir := range []string{filepath.Dir(upper), upper} { // never h.Data: its disk may be unmounted
		err := os.Mkdir(dir, 0o755)
		if err == nil {
			err = durable.SyncDirs(filepath.Dir(dir))
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}

	if err := os.Mkdir(h.Dir(), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := h.ProtectState(); err != nil {
		return err
	}
	for _, dir := range own {
		if err := h.mkdirOwned(dir); err != nil {
			return err
		}
	}

	if h.User != 0 {
		return errors.Join(h.ensurePrivateSockets(), durable.SyncDirs(filepath.Dir(h.Dir())))
	}
	const worldAccess = 0o005 // clients must reach the socket; an accessible directory keeps its mode
	if info, err := os.Stat(h.SocketDir); err != nil || info.Mode()&worldAccess != worldAccess {
		if err := os.Chmod(h.SocketDir, 0o755); err != nil && os.Getuid() == 0 {
			return err
		}
	}
	return durable.SyncDirs(filepath.Dir(h.Dir()))
}

// ProtectState makes the daemon's user the owner of Dir and the JSON files in it, which hold the state that the daemon
// trusts. The instance's OS user can then read Dir, but write only to subdirectories. An operator's chown may have
// given Dir to that user. ProtectState does nothing if Dir does not exist. It returns fs.ErrPermission if an owner must
// change and the daemon is not root.
func (h *Handle) ProtectState() error {
	info, err := os.Stat(h.Dir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	const mode = 0o750
	// Change only what is wrong, so that a read-only file system is no obstacle.
	if owner := ownerOf(info); owner.UID != os.Getuid() || owner.GID != h.gid || info.Mode().Perm() != mode {
		if err := errors.Join(os.Chown(h.Dir(), os.Getuid(), h.gid), os.Chmod(h.Dir(), mode)); err != nil {
			return err
		}
	}

	entries, err := userfs.Own.ReadDir(h.Dir())
	for _, entry := range entries {
		path := filepath.Join(h.Dir(), entry.Name())
		info, statErr := entry.Info() // fails if the file was just removed
		state := statErr == nil && filepath.Ext(path) == ".json" && path != h.RestorePermitFile()
		if state && ownerOf(info).UID != os.Getuid() {
			err = errors.Join(err, os.Lchown(path, os.Getuid(), os.Getgid()))
		}
	}
	return err
}

func ownerOf(info fs.FileInfo) durable.Owner {
	stat := info.Sys().(*syscall.Stat_t)
	return durable.Owner{UID: int(stat.Uid), GID: int(stat.Gid)}
}

// mkdirOwned creates a directory private to the instance's OS user.
func (h *Handle) mkdirOwned(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.Lchown(dir, h.uid, h.gid)
}

// reclaim undoes mkdirOwned, so that only the daemon's user can change the entries of dir.
func reclaim(dir string) error {
	if err := os.Lchown(dir, os.Getuid(), os.Getgid()); err != nil {
		return err
	}
	return os.Chmod(dir, 0o700)
}

func (i *Instance) ensureClosedLibraries() error {
	stub := filepath.Join(i.ClosedLibraries(), "libpqwalreceiver.so")
	if userfs.Own.Exists(stub) {
		return nil
	}
	const mode = 0o755 // whatever the umask
	return errors.Join(os.MkdirAll(i.ClosedLibraries(), mode), os.Chmod(i.ClosedLibraries(), mode),
		durable.Options{Mode: 0o644}.WriteFile(stub, nil))
}

// makeTempDir creates a temporary directory for the instance's OS user, who can rename or replace it.
func (h *Handle) makeTempDir() (string, error) {
	dir := filepath.Join(os.TempDir(), "pgctl-parameters-"+rand.Text())
	return dir, h.Files().Mkdir(dir)
}

// Secrets holds an instance's credentials. Cert, Key and CA are PEM-encoded.
type Secrets struct {
	Passwords Passwords
	Cert      []byte
	Key       []byte
	CA        []byte
	ClientCA  []byte // nil means CA
}

// WriteSecrets writes the password file and the TLS files. It must precede the first Start or BaseBackup. It
// reports whether a TLS file changed, in which case a running instance needs a Reload. It returns fs.ErrNotExist if
// Options.Data is missing, and otherwise fails like WritePassfile and WriteCertificates.
func (i *Instance) WriteSecrets(s Secrets) (bool, error) {
	if err := i.EnsureDirs(); err != nil {
		return false, i.withHint(fmt.Errorf("create directories of %s: %w", i.Name, err))
	}
	if err := i.WritePassfile(s.Passwords); err != nil {
		return false, err
	}
	return i.WriteCertificates(s)
}
