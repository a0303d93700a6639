// Package userfs accesses files with the permissions of another OS user, so that a link which this user has planted
// leads nowhere that the user could not go. The kernel makes the checks, which leaves no time between check and use.
//
// It also bounds what it reads, and never waits for a pipe. Lint forbids the daemon other access to a cluster's files.
package userfs

import (
	"fmt"
	"os"
	"os/user"
	"strconv"
	"sync"
	"syscall"
)

// Files is the file system as one OS user may access it. What it creates belongs to that user.
//
// A method works like the function of package os with its name, and fails with a *fs.PathError. That wraps
// fs.ErrPermission if the user lacks access, and syscall.ELOOP for a path through a link such as /proc/self/fd/3. Calls
// share no lock or thread, so a hung disk blocks only those that touch it.
type Files struct {
	user *syscall.Credential // nil for the user of this process
	err  error               // why the user is unknown; every call fails with it
}

// Own has the permissions of this process. In the daemon, it is for paths in which no other user can replace a
// component: those of its own state, and of the top directories that it gives to a cluster's user.
var Own Files

// As returns the Files of a user. A nil credential stands for Own, as it does for a child process, and so does that of
// root. Only root can use any other.
func As(user *syscall.Credential) Files {
	if user == nil || user.Uid == 0 {
		return Own
	}
	return Files{user: user}
}

// accounts holds a *syscall.Credential by name, so that /etc/group is not read for every file.
var accounts sync.Map

// Named returns the Files of an account. If that cannot be looked up, every call fails with the reason. Without root,
// it returns Own.
func Named(name string) Files {
	if os.Geteuid() != 0 {
		return Own
	}
	if known, ok := accounts.Load(name); ok {
		return As(known.(*syscall.Credential))
	}

	account, err := user.Lookup(name)
	if err != nil {
		return Files{err: err}
	}
	credential, err := CredentialOf(account)
	if err != nil {
		return Files{err: err}
	}

	accounts.Store(name, credential)
	return As(credential)
}

// CredentialOf returns the IDs of an account and of all its groups. It fails if the groups cannot be listed.
func CredentialOf(account *user.User) (*syscall.Credential, error) {
	groups, err := account.GroupIds()
	if err != nil {
		return nil, fmt.Errorf("look up groups of OS user %s: %w", account.Username, err)
	}

	var ids []uint32
	for _, text := range append([]string{account.Uid, account.Gid}, groups...) {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("parse IDs of OS user %s: %w", account.Username, err)
		}
		ids = append(ids, uint32(id))
	}
	return &syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[2:]}, nil
}
