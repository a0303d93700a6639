package userfs

import (
	"context"
	"fmt"
	"math"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Dial is like net.Dialer.DialContext, but the kernel and the peer take the connection for one of the user.
func (f Files) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	dialer := net.Dialer{FallbackDelay: -1} // or other goroutines would connect
	if f == Own {
		return dialer.DialContext(ctx, network, address)
	}

	var dialErr error
	err = f.do("connect to", address, func() error {
		own, _ := processIDs() // do has checked it
		defer restoreEffectiveIDs(own)
		if err := setEffectiveIDs(f.user); err != nil {
			return err
		}

		conn, dialErr = dialer.DialContext(ctx, network, address)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return conn, dialErr
}

// setEffectiveIDs sets the IDs of this thread that the peer of a Unix socket sees.
func setEffectiveIDs(ids *syscall.Credential) error {
	const unchanged = math.MaxUint32
	_, _, groupErr := unix.RawSyscall(unix.SYS_SETRESGID, unchanged, uintptr(ids.Gid), unchanged)
	_, _, userErr := unix.RawSyscall(unix.SYS_SETRESUID, unchanged, uintptr(ids.Uid), unchanged)
	if groupErr != 0 || userErr != 0 {
		return fmt.Errorf("cannot act as user %d and group %d", ids.Uid, ids.Gid)
	}
	return nil
}

// restoreEffectiveIDs undoes setEffectiveIDs, or ends the process like restore.
func restoreEffectiveIDs(own *syscall.Credential) {
	if err := setEffectiveIDs(own); err != nil {
		fmt.Fprintln(os.Stderr, "fatal error: cannot restore the IDs of a thread:", err)
		os.Exit(1)
	}
}
