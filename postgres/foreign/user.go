package foreign

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

// A User is an OS user. That of a server is the host's postgres_user, and never derived from a path or a process.
type User struct {
	Credential *syscall.Credential `json:"credential,omitempty"` // nil for the user of this process
}

// ID returns the user ID.
func (u User) ID() uint32 {
	if u.Credential == nil {
		return uint32(os.Geteuid())
	}
	return u.Credential.Uid
}

// String returns the name of the account, or the ID if there is none.
func (u User) String() string { return nameOf(u.ID()) }

func nameOf(uid uint32) string {
	id := strconv.FormatUint(uint64(uid), 10)
	if account, err := user.LookupId(id); err == nil {
		return account.Username
	}
	return id
}

// CheckUnprivileged fails for root, as whom nothing may be done on a server's behalf.
func (u User) CheckUnprivileged() error {
	if u.ID() == 0 {
		return errors.New("the host's postgres_user must not be root")
	}
	return nil
}

// Files returns the file system as the user may access it.
func (u User) Files() userfs.Files { return userfs.As(u.Credential) }

// ReadFile is like [userfs.Files.ReadFile], but also follows a link at path itself.
func (u User) ReadFile(path string) ([]byte, error) {
	return u.Files().ReadFile(u.Files().RealPath(path))
}

// CheckOwns fails unless path leads the user to a file of its own.
func (u User) CheckOwns(path string) error {
	info, err := u.Files().Stat(path)
	if err != nil {
		return fmt.Errorf("as the host's postgres_user, %s: %w", u, err)
	}
	if owner := info.Sys().(*syscall.Stat_t).Uid; owner != u.ID() {
		return fmt.Errorf("%s belongs to OS user %s, but the host's postgres_user is %s", path, nameOf(owner), u)
	}
	return nil
}

// Start starts cmd as the user, and so that it can gain no privileges. It fails like cmd.Start and CheckUnprivileged.
func (u User) Start(cmd *exec.Cmd) error {
	if err := u.CheckUnprivileged(); err != nil {
		return err
	}

	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Credential = u.Credential
	return process.WithoutNewPrivileges(cmd.Start)
}

// Postmaster is like [process.Local.Find], but ignores the server of another user, to which a link may lead.
func (u User) Postmaster(dataDir string) (pid int, started uint64, status string, running bool) {
	pid, started, status, running = process.Local{}.Find(dataDir)
	if !running {
		return 0, 0, "", false
	}
	if proc, err := procfs.NewProc(pid); err != nil || !u.runs(proc) {
		return 0, 0, "", false
	}
	return pid, started, status, true
}

// runs reports whether all user IDs of proc are the user's, which those of a set-user-ID program are not.
func (u User) runs(proc procfs.Proc) bool {
	status, err := proc.NewStatus()
	id := uint64(u.ID())
	return err == nil && status.UIDs == [4]uint64{id, id, id, id}
}
