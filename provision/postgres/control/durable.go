package control

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// WriteDurable writes a file so that after a power loss it is there, either whole or as it was: into
// a file beside it, fsync, rename, fsync of the folder. Only its owner may read it.
func WriteDurable(path string, data []byte) error {
	return writeDurable(path, data, os.Getuid(), os.Getgid())
}

func writeDurable(path string, data []byte, uid, gid int) error {
	tmp := path + ".tmp"
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // follows no symbolic link
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Chown(uid, gid)
	}
	if err == nil && !planted.NamesNotDurable.On() {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", tmp, err)
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	return durable.SyncDirs(filepath.Dir(path))
}

// write makes a durable file of the instance's OS user; false when it had that content already.
func (i *Instance) write(path string, data []byte) (bool, error) {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return false, nil
	}
	return true, writeDurable(path, data, i.uid, i.gid)
}

// remove removes a file durably; nothing when it is not there.
func remove(path string) error {
	err := os.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, durable.SyncDirs(filepath.Dir(path)))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// ensureDirs makes the instance's folders. The upper ones can be passed by everybody, since Postgres runs
// as another user; its own one belongs to it.
func (i *Instance) ensureDirs() error {
	own := []string{i.Dir(), filepath.Join(i.Dir(), "log"), filepath.Join(i.Dir(), "tls")}
	if !exists(i.SocketDir) {
		own = append(own, i.SocketDir)
	}
	upper := filepath.Dir(i.Dir())
	for _, dir := range []string{filepath.Dir(upper), upper} { // not the one above: without its disk it is not there
		err := os.Mkdir(dir, 0o755)
		if err == nil {
			err = durable.SyncDirs(filepath.Dir(dir))
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	for _, dir := range own {
		if err := i.mkdirOwned(dir); err != nil {
			return err
		}
	}
	const worldAccess = 0o005 // clients reach the socket; a folder that others use, too, stays as it is
	if info, err := os.Stat(i.SocketDir); err != nil || info.Mode()&worldAccess != worldAccess {
		if err := os.Chmod(i.SocketDir, 0o755); err != nil && os.Getuid() == 0 {
			return err
		}
	}
	return durable.SyncDirs(filepath.Dir(i.Dir()))
}

// mkdirOwned makes one folder that only the instance's OS user may enter.
func (i *Instance) mkdirOwned(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.Lchown(dir, i.uid, i.gid)
}

// Secrets are what an instance proves with who it is: certificate, key and authority in PEM.
type Secrets struct {
	Password string // of the replication role
	Cert     []byte
	Key      []byte
	CA       []byte
}

// WriteSecrets puts password, certificate, key and authority in place, before the first start or base
// backup; true when something changed, which a running server is to be told by Reload.
func (i *Instance) WriteSecrets(s Secrets) (bool, error) {
	if err := i.ensureDirs(); err != nil {
		return false, i.withHint(fmt.Errorf("folders of %s: %w", i.Name, err))
	}
	if bytes.ContainsAny([]byte(s.Password), "\n\r\x00") {
		return false, model.Errorf(model.CodeInvalid, "the replication password contains a line break")
	}
	tls, changed := i.TLS(), false
	for path, data := range map[string][]byte{
		i.Passfile(): passLine(s.Password), tls.Cert: s.Cert, tls.Key: s.Key, tls.CA: s.CA,
	} {
		wrote, err := i.write(path, data)
		if err != nil {
			return changed, i.withHint(fmt.Errorf("secrets of %s: %w", i.Name, err))
		}
		changed = changed || wrote
	}
	return changed, nil
}
