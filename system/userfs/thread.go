package userfs

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"runtime"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// do calls access as the user, and describes its failure as one of op on path. Only the calling thread changes its IDs,
// so access must start no goroutine. Nor may it call do, which would return as root.
func (f Files) do(op, path string, access func() error) error {
	var err error
	switch {
	case f.err != nil:
		err = f.err
	case f.user == nil:
		err = access()
	default:
		err = impersonate(f.user, access)
	}
	if err == nil {
		return nil
	}

	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno // the rest may name a descriptor instead of path
	}
	return &fs.PathError{Op: op, Path: path, Err: err}
}

// processIDs returns the IDs that a thread has outside impersonate.
var processIDs = sync.OnceValues(func() (*syscall.Credential, error) {
	ids := &syscall.Credential{Uid: uint32(os.Geteuid()), Gid: uint32(os.Getegid())}
	if !hasAnyCapability(1<<unix.CAP_SETUID) || !hasAnyCapability(1<<unix.CAP_SETGID) {
		return nil, errors.New("acting as another user needs CAP_SETUID and CAP_SETGID")
	}

	groups, err := os.Getgroups()
	for _, group := range groups {
		ids.Groups = append(ids.Groups, uint32(group))
	}
	return ids, err
})

// fileCapabilities override permissions. The kernel suspends them while the file-system user is not root, unless
// SECBIT_NO_SETUID_FIXUP is set; see capabilities(7).
const fileCapabilities = 1<<unix.CAP_CHOWN | 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_DAC_READ_SEARCH | 1<<unix.CAP_FOWNER

func impersonate(user *syscall.Credential, access func() error) error {
	own, err := processIDs()
	if err != nil {
		return err
	}

	runtime.LockOSThread() // the runtime neither runs other goroutines on a locked thread nor clones it
	defer runtime.UnlockOSThread()

	// A change of IDs clears the signal with which a parent has tied this process to its own life; see prctl(2).
	var deathSignal int32
	_, _, _ = unix.RawSyscall(unix.SYS_PRCTL, unix.PR_GET_PDEATHSIG, uintptr(unsafe.Pointer(&deathSignal)), 0)

	if err := setGroups(user); err != nil {
		return err
	}
	defer restore(own, deathSignal)

	if err := setIDs(user); err != nil {
		return err
	}
	if hasAnyCapability(fileCapabilities) {
		return fmt.Errorf("user %d would have the capabilities of root", user.Uid)
	}
	return access()
}

// restore gives the thread its IDs back, or ends the process. The caller must not go on as another user, and a panic
// could be recovered.
func restore(own *syscall.Credential, deathSignal int32) {
	if err := errors.Join(setIDs(own), setGroups(own)); err != nil {
		fmt.Fprintln(os.Stderr, "fatal error: cannot restore the IDs of a thread:", err)
		os.Exit(1)
	}
	if deathSignal != 0 {
		_ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(deathSignal), 0, 0, 0) // fails only for an invalid signal
	}
}

// setGroups sets the supplementary groups of this thread. syscall.Setgroups would set those of all.
func setGroups(ids *syscall.Credential) error {
	list := unsafe.SliceData(ids.Groups)
	_, _, errno := unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(ids.Groups)), uintptr(unsafe.Pointer(list)), 0)
	if errno != 0 {
		return fmt.Errorf("cannot take the groups of user %d: %v", ids.Uid, errno) // not %w: no file is at fault
	}
	return nil
}

func setIDs(ids *syscall.Credential) error {
	if !setID(unix.SYS_SETFSGID, ids.Gid) || !setID(unix.SYS_SETFSUID, ids.Uid) {
		return fmt.Errorf("cannot act as user %d and group %d", ids.Uid, ids.Gid)
	}
	return nil
}

// setID calls setfsuid(2) or setfsgid(2), and reports whether that took effect. They return the previous ID and never
// an error, so a second call with an invalid ID reads the outcome.
func setID(call uintptr, id uint32) bool {
	unix.RawSyscallNoError(call, uintptr(id), 0, 0)
	current, _ := unix.RawSyscallNoError(call, math.MaxUint32, 0, 0)
	return uint32(current) == id
}

// hasAnyCapability reports whether this thread has, or may have, one of the first 32 capabilities that are set in mask.
func hasAnyCapability(mask uint32) bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err != nil || sets[0].Effective&mask != 0
}
