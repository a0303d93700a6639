package guard

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	maxVictims = 4096    // of one round; more are found in the next
	maxPID     = 1 << 22 // the kernel's own limit
)

// killer finds and kills all processes of an instance without allocating. A process is named by pid and
// start time, and killed through a descriptor that cannot become another's: a pid that was used again is
// never hit.
type killer struct {
	proc    int    // descriptor of /proc
	cgroups string // where the unified hierarchy is mounted; "" if it is not
	self    int32
	signal  unix.Signal
	entries [8192]byte
	path    [256]byte
	text    [4096]byte
	stat    unix.Stat_t
	known   [maxPID / 8]byte // one bit for each pid among the victims
	victims []victim
}

type victim struct {
	pid     int32
	started uint64
}

// process is what /proc/PID/stat says.
type process struct {
	pid, parent, session int32
	started              uint64
	dead                 bool
}

func newKiller() (*killer, error) {
	fd, err := unix.Open("/proc", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /proc: %w", err)
	}
	return &killer{proc: fd, cgroups: unifiedHierarchy(), self: int32(os.Getpid()), signal: unix.SIGKILL, victims: make([]victim, 0, maxVictims)}, nil
}

func (k *killer) close() { _ = unix.Close(k.proc) } // only read from

// killInstance kills every process of the instance that it finds, and says how many these were and how many of
// them are left. Nothing found: the instance is gone.
func (k *killer) killInstance(r *record) (killed, found int) {
	for _, v := range k.victims {
		k.known[v.pid/8] = 0
	}
	k.victims = k.victims[:0]
	for grown := true; grown; { // children of children, in whatever order they are listed
		grown = k.scan(r)
	}
	if len(k.victims) == 0 {
		return 0, 0
	}
	k.killCgroup(r)
	for _, v := range k.victims {
		if k.kill(v) {
			killed++
		}
	}
	return killed, len(k.victims)
}

// scan goes through all processes once and says whether it found new victims.
func (k *killer) scan(r *record) (grown bool) {
	if _, err := unix.Seek(k.proc, 0, 0); err != nil {
		return false
	}
	for {
		n, err := unix.Getdents(k.proc, k.entries[:])
		if err != nil || n <= 0 {
			return grown
		}
		for at := 0; at < n; {
			size := int(k.entries[at+16]) | int(k.entries[at+17])<<8
			pid := parseUint(k.entries[at+19 : at+size])
			at += size
			if pid <= 1 || pid >= maxPID || int32(pid) == k.self || k.isKnown(int32(pid)) || len(k.victims) == maxVictims {
				continue
			}
			if p, ok := k.read(int32(pid)); ok && !p.dead && k.belongs(p, r) {
				k.victims = append(k.victims, victim{p.pid, p.started})
				k.known[p.pid/8] |= 1 << (p.pid % 8)
				grown = true
			}
		}
	}
}

// belongs says whether a process is the instance's: its postmaster, a program of PostgreSQL that works in
// its directory, what these started, and what is left of their sessions.
func (k *killer) belongs(p process, r *record) bool {
	return p.pid == r.PID && p.started == r.Started && r.PID > 0 ||
		k.isVictim(p.parent) || p.session != p.pid && k.isVictim(p.session) || k.runsInDataDir(p.pid, r)
}

func (k *killer) isKnown(pid int32) bool {
	return pid > 0 && pid < maxPID && k.known[pid/8]&(1<<(pid%8)) != 0
}

// isVictim says whether the process that has this pid now is one of the victims.
func (k *killer) isVictim(pid int32) bool {
	if !k.isKnown(pid) {
		return false
	}
	p, ok := k.read(pid)
	for _, v := range k.victims {
		if v.pid == pid {
			return !ok || p.started == v.started // gone: its session keeps the pid from being used again
		}
	}
	return false
}

// runsInDataDir says whether the process is a server of PostgreSQL in the instance's directory.
func (k *killer) runsInDataDir(pid int32, r *record) bool {
	if r.Inode == 0 {
		return false
	}
	fd, ok := k.open(pid, "/cwd", unix.O_PATH)
	if !ok {
		return false
	}
	err := unix.Fstat(fd, &k.stat)
	_ = unix.Close(fd) // only looked at
	if err != nil || k.stat.Dev != r.Device || k.stat.Ino != r.Inode {
		return false
	}
	k.setPath(pid, "/exe")
	n, _, errno := unix.Syscall6(unix.SYS_READLINKAT, uintptr(k.proc), uintptr(unsafe.Pointer(&k.path[0])),
		uintptr(unsafe.Pointer(&k.text[0])), uintptr(len(k.text)), 0, 0)
	if errno != 0 {
		return false
	}
	exe := bytes.TrimSuffix(k.text[:n], deletedSuffix)
	return bytes.HasSuffix(exe, postgresSuffix)
}

var (
	deletedSuffix  = []byte(" (deleted)") // the kernel's mark of a program that was upgraded meanwhile
	postgresSuffix = []byte("/postgres")
)

// kill sends SIGKILL to the very process that was found.
func (k *killer) kill(v victim) bool {
	fd, err := unix.PidfdOpen(int(v.pid), 0)
	if err != nil && !errors.Is(err, unix.ENOSYS) {
		return false
	}
	noPidfd := err != nil // a kernel before 5.3: the look below is as near as it gets
	if p, ok := k.read(v.pid); !ok || p.started != v.started || p.dead {
		err = unix.ESRCH
	} else if noPidfd {
		err = unix.Kill(int(v.pid), k.signal)
	} else {
		err = unix.PidfdSendSignal(fd, k.signal, nil, 0)
	}
	if !noPidfd {
		_ = unix.Close(fd) // it was only for the signal
	}
	return err == nil
}

// killCgroup kills the instance's control group at once, so that nobody in it can fork away.
func (k *killer) killCgroup(r *record) {
	group := cString(r.Cgroup[:])
	if len(group) == 0 || k.cgroups == "" || bytes.Contains(group, dotDot) {
		return
	}
	p := append(append(append(k.text[:0], k.cgroups...), group...), "/cgroup.kill\x00"...)
	fd, errno := openRaw(unix.AT_FDCWD, p, unix.O_WRONLY)
	if errno != 0 {
		return // a kernel before 5.14, or no such group: one by one then
	}
	_, _ = unix.Write(fd, one) // whoever is left is killed one by one
	_ = unix.Close(fd)         // only written to
}

var (
	one    = []byte("1")
	dotDot = []byte("..")
)

// setPath puts a path below /proc into the buffer.
func (k *killer) setPath(pid int32, suffix string) {
	b := appendNumber(k.path[:0], uint64(pid))
	_ = append(append(b, suffix...), 0)
}

func (k *killer) open(pid int32, suffix string, flags uintptr) (int, bool) {
	k.setPath(pid, suffix)
	fd, errno := openRaw(k.proc, k.path[:], flags)
	return fd, errno == 0
}

// read looks at a process; false when it is gone.
func (k *killer) read(pid int32) (process, bool) {
	fd, ok := k.open(pid, "/stat", unix.O_RDONLY)
	if !ok {
		return process{}, false
	}
	n, err := unix.Read(fd, k.text[:])
	_ = unix.Close(fd) // only read
	if err != nil {
		return process{}, false
	}
	p, ok := parseStat(k.text[:n])
	return p, ok && p.pid == pid
}

// parseStat reads a line of proc(5). The program's name, in parentheses, may contain anything.
func parseStat(line []byte) (p process, ok bool) {
	end := bytes.LastIndexByte(line, ')')
	if end < 0 || end+2 >= len(line) {
		return p, false
	}
	p.pid = int32(parseUint(line))
	rest := line[end+2:]
	p.dead = rest[0] == 'Z' || rest[0] == 'X'
	const parent, session, started = 1, 3, 19 // counted from the state
	for field := 0; field <= started; field++ {
		switch field {
		case parent:
			p.parent = int32(parseUint(rest))
		case session:
			p.session = int32(parseUint(rest))
		case started:
			p.started = parseUint(rest)
			return p, true
		}
		space := bytes.IndexByte(rest, ' ')
		if space < 0 {
			break
		}
		rest = rest[space+1:]
	}
	return p, false
}

// parseUint reads the digits at the beginning; 0 when there are none.
func parseUint(b []byte) (n uint64) {
	for _, c := range b {
		if c < '0' || c > '9' {
			break
		}
		n = n*10 + uint64(c-'0')
	}
	return n
}

// unifiedHierarchy finds where control groups of the second version are mounted.
func unifiedHierarchy() string {
	text, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return ""
	}
	for lines := bufio.NewScanner(bytes.NewReader(text)); lines.Scan(); {
		if f := strings.Fields(lines.Text()); len(f) > 2 && f[2] == "cgroup2" && len(f[1]) < 200 {
			return f[1]
		}
	}
	return ""
}

// cgroupOf is the control group of a process if it is the unit of that instance alone; killing any other
// one would hit strangers.
func cgroupOf(pid int, instance string) string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(text)) {
		group, unified := strings.CutPrefix(strings.TrimSpace(line), "0::")
		if unified && filepath.Base(group) == "pgctl-postgres@"+instance+".service" {
			return group
		}
	}
	return ""
}
