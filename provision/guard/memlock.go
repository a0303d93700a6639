package guard

import (
	"bufio"
	"bytes"
	"os"
	"runtime/debug"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// LockMemory locks each page in memory from its next use and disables the garbage collector, so the caller
// must not keep allocating. Pages that were needed only at startup are released first. It fails without
// CAP_IPC_LOCK or a sufficient RLIMIT_MEMLOCK; the guard then still works but can be paged out.
func LockMemory() error {
	// A transparent huge page would lock 2 MB for a few bytes. The call fails only on kernels without them.
	_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0)
	debug.SetGCPercent(-1)
	debug.FreeOSMemory()
	if maps, err := os.ReadFile("/proc/self/smaps"); err == nil {
		dropCodePages(maps)
	}
	return os.NewSyscallError("mlockall", unix.Mlockall(unix.MCL_CURRENT|unix.MCL_FUTURE|unix.MCL_ONFAULT))
}

// dropCodePages releases the read-only file mappings listed in smaps. Pages that are still needed fault back in. It
// keeps a mapping that differs from its file, as after the relocation of a dynamically linked binary.
func dropCodePages(smaps []byte) {
	var from, to uint64 // of the mapping being described, if it is read-only
	for lines := bufio.NewScanner(bytes.NewReader(smaps)); lines.Scan(); {
		switch f := strings.Fields(lines.Text()); {
		case len(f) < 2:
		case f[0] == "Anonymous:" && f[1] == "0" && from != 0 && to > from: // best effort
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, uintptr(from), uintptr(to-from), unix.MADV_DONTNEED)
		case strings.HasSuffix(f[0], ":"):
		case len(f) >= 6 && (f[1] == "r-xp" || f[1] == "r--p") && strings.HasPrefix(f[5], "/"):
			first, last, _ := strings.Cut(f[0], "-") // from-to, permissions, offset, device, inode, path
			from, _ = strconv.ParseUint(first, 16, 64)
			to, _ = strconv.ParseUint(last, 16, 64)
		default:
			from, to = 0, 0
		}
	}
}

// prefault runs the kill path without a target, so that its pages are locked before memory runs out.
func (g *Guard) prefault() {
	noInstance := record{Inode: ^uint64(0)}
	g.killer.killInstance(&noInstance)
	g.killer.kill(victim{pid: g.killer.self}) // the start time does not match, so no signal is sent
}
