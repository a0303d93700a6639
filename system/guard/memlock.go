package guard

import (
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

	smaps, _ := os.ReadFile("/proc/self/smaps") // without it, the guard only keeps more pages
	code := cleanMappings(smaps)
	debug.SetGCPercent(-1)
	debug.FreeOSMemory()

	// Each page that is used from here on brings in its neighbors, so nothing else may run before the lock.
	for _, m := range code {
		m.release()
	}
	return os.NewSyscallError("mlockall", unix.Mlockall(unix.MCL_CURRENT|unix.MCL_FUTURE|unix.MCL_ONFAULT))
}

// mapping is a range of addresses.
type mapping struct{ from, to uint64 }

// release drops the mapping's pages. Those that are still needed fault back in.
func (m mapping) release() {
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, uintptr(m.from), uintptr(m.to-m.from), unix.MADV_DONTNEED) // best effort
}

// cleanMappings returns the read-only file mappings listed in smaps. It omits a mapping that differs from its file,
// as after the relocation of a dynamically linked binary.
func cleanMappings(smaps []byte) (clean []mapping) {
	var m mapping // the one being described, if it is read-only
	for line := range strings.Lines(string(smaps)) {
		switch f := strings.Fields(line); {
		case len(f) < 2:
		case f[0] == "Anonymous:" && f[1] == "0" && m.from != 0 && m.to > m.from:
			clean = append(clean, m)
		case strings.HasSuffix(f[0], ":"):
		case len(f) >= 6 && (f[1] == "r-xp" || f[1] == "r--p") && strings.HasPrefix(f[5], "/"):
			first, last, _ := strings.Cut(f[0], "-") // from-to, permissions, offset, device, inode, path
			m.from, _ = strconv.ParseUint(first, 16, 64)
			m.to, _ = strconv.ParseUint(last, 16, 64)
		default:
			m = mapping{}
		}
	}
	return clean
}

// prefault runs the kill path without a target, so that its pages are locked before memory runs out.
func (g *Guard) prefault() {
	noInstance := record{Inode: ^uint64(0)}
	g.killer.killInstance(&noInstance)
	g.killer.kill(victim{pid: g.killer.self}) // the start time does not match, so no signal is sent
}
