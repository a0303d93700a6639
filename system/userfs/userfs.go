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

	"github.com/pgctl/pgctl/model"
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

// OwnerOf returns the Files of the owner of dir, who must be unable to replace dir itself. If dir cannot be examined,
// every call fails with that error. Without root, it returns Own.
func OwnerOf(dir string) Files {
	if os.Geteuid() != 0 {
		return Own
	}

	var stat syscall.Stat_t
	if err := syscall.Stat(dir, &stat); err != nil {
		return Files{err: err}
	}
	if stat.Uid == 0 {
		return Own
	}

	credential, err := lookUp(stat.Uid)
	return Files{user: credential, err: err}
}

// accounts holds a *syscall.Credential by user ID, so that /etc/group is not read for every file.
var accounts sync.Map

func lookUp(uid uint32) (*syscall.Credential, error) {
	if known, ok := accounts.Load(uid); ok {
		return known.(*syscall.Credential), nil
	}

	account, err := user.LookupId(fmt.Sprint(uid))
	if err != nil && model.OSUser(uid).Valid() { // its first unit creates the account
		return &syscall.Credential{Uid: uid, Gid: uid}, nil
	}
	if err != nil {
		return nil, err
	}

	credential, err := CredentialOf(account)
	if err == nil {
		accounts.Store(uid, credential)
	}
	return credential, err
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
