package control

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/userfs"
)

// UserOf returns the cluster's own OS user for which the incarnation in dir was created. It returns 0 if that was
// another user, and fallback if the incarnation has no files yet. The user cannot change the answer, because it cannot
// write to dir.
func UserOf(dir string, fallback model.OSUser) model.OSUser {
	info, err := userfs.Own.Lstat(filepath.Join(dir, passfileName))
	if err != nil || ownerOf(info).UID == 0 {
		return fallback
	}
	if u := model.OSUser(ownerOf(info).UID); u.Valid() {
		return u
	}
	return 0
}

// FilesOf is like [Handle.Files] for the incarnation in dir, which may have been renamed. postgres is Options.OSUser,
// and fallback is as in UserOf.
func FilesOf(dir, postgres string, fallback model.OSUser) userfs.Files {
	if user := UserOf(dir, fallback); user != 0 && os.Geteuid() == 0 {
		return userfs.As(&syscall.Credential{Uid: uint32(user), Gid: uint32(user)})
	}
	return userfs.Named(cmp.Or(postgres, "postgres"))
}

// Sockets returns the directory of the instance's Unix socket. A cluster with its own OS user has one that nobody else
// can enter, next to SocketDir.
func (h *Handle) Sockets() string {
	if h.User == 0 {
		return h.SocketDir
	}
	return filepath.Join(filepath.Clean(h.SocketDir)+"-sockets", h.User.ID())
}

// ensurePrivateSockets creates Sockets, and links by which root finds the socket in SocketDir and the PAM module finds
// the daemon.
func (h *Handle) ensurePrivateSockets() error {
	parent := filepath.Dir(h.Sockets())
	//nolint:forbidigo // its owner is checked below
	if err := os.Mkdir(parent, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if info, err := userfs.Own.Lstat(parent); err != nil || !info.IsDir() || ownerOf(info).UID != 0 {
		return errors.Join(err, fmt.Errorf("%s is not a directory of root", parent))
	}

	if err := h.mkdirOwned(h.Sockets()); err != nil {
		return err
	}

	err := errors.Join(ensureLink(filepath.Clean(h.SocketDir)+"-pam", h.Sockets()+"-pam"),
		ensureLink(h.socketPath(), filepath.Join(h.SocketDir, filepath.Base(h.socketPath()))))
	if err != nil { // PostgreSQL and the agent need neither
		h.Log.Warn("failed to create a link to a socket", "error", err)
	}
	return nil
}

func ensureLink(target, path string) error {
	if current, _ := userfs.Own.Readlink(path); current == target {
		return nil
	}
	_ = userfs.Own.Remove(path) // if it remains, Symlink fails
	return userfs.Own.Symlink(target, path)
}
