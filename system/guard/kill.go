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
	maxVictims = 4096    // per scan; the next scan finds the rest
	maxPID     = 1 << 22 // PID_MAX_LIMIT
)

// killer finds and kills all processes of an instance without allocating. It identifies a process by PID and
// start time and signals it through a pidfd, so it never hits a reused PID.
type killer struct {
	proc    int    // descriptor of /proc
	cgroups string // mount point of cgroup v2, or ""
	self    int32
	signal  unix.Signal
	entries [8192]byte
	path    [256]byte
	text    [4096]byte
	stat    unix.Stat_t
	known   [maxPID / 8]byte // bitmap of the PIDs in victims
	victims []victim
}

type victim struct {
	pid     int32
	started uint64
}

// process holds selected fields of /proc/PID/stat.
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
	return &killer{
		proc:    fd,
		cgroups: unifiedHierarchy(),
		self:    int32(os.Getpid()),
		signal:  unix.SIGKILL,
		victims: make([]victim, 0, maxVictims),
	}, nil
}

func (k *killer) close() { _ = unix.Close(k.proc) }

// killInstance kills the instance's processes and returns how many it signalled and how many it found.
func (k *killer) killInstance(r *record) (killed, found int) {
	for _, v := range k.victims {
		k.known[v.pid/8] = 0
	}
	k.victims = k.victims[:0]

	for grown := true; grown; { // repeat, because a child may be listed before its parent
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

// scan reads /proc once and reports whether it added victims.
func (k *killer) scan(r *record) (grown bool) {
	// Offsets in struct linux_dirent64; see getdents(2).
	const (
		lengthOffset = 16
		nameOffset   = 19
	)

	if _, err := unix.Seek(k.proc, 0, 0); err != nil {
		return false
	}

	for {
		n, err := unix.Getdents(k.proc, k.entries[:])
		if err != nil || n <= 0 {
			return grown
		}

		for at := 0; at < n; {
			size := int(k.entries[at+lengthOffset]) | int(k.entries[at+lengthOffset+1])<<8
			pid := parseUint(k.entries[at+nameOffset : at+size])
			at += size

			if pid <= 1 || pid >= maxPID || int32(pid) == k.self || k.isKnown(int32(pid)) ||
				len(k.victims) == maxVictims {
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

// belongs reports whether p is the instance's postmaster, a postgres process in its data directory, or a
// child or session member of a victim.
func (k *killer) belongs(p process, r *record) bool {
	return (p.pid == r.PID && p.started == r.Started && r.PID > 0) ||
		k.isVictim(p.parent) || (p.session != p.pid && k.isVictim(p.session)) || k.runsInDataDir(p.pid, r)
}

func (k *killer) isKnown(pid int32) bool {
	return pid > 0 && pid < maxPID && k.known[pid/8]&(1<<(pid%8)) != 0
}

// isVictim reports whether pid belongs to a victim and has not been reused.
func (k *killer) isVictim(pid int32) bool {
	if !k.isKnown(pid) {
		return false
	}

	p, ok := k.read(pid)
	for _, v := range k.victims {
		if v.pid == pid {
			return !ok || p.started == v.started // the PID of an exited session leader is not reused
		}
	}
	return false
}

// runsInDataDir reports whether pid is a postgres process whose working directory is the data directory.
func (k *killer) runsInDataDir(pid int32, r *record) bool {
	if r.Inode == 0 {
		return false
	}

	fd, ok := k.open(pid, "/cwd", unix.O_PATH)
	if !ok {
		return false
	}
	err := unix.Fstat(fd, &k.stat)
	_ = unix.Close(fd)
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
	deletedSuffix  = []byte(" (deleted)") // appended to /proc/PID/exe after the binary is upgraded
	postgresSuffix = []byte("/postgres")
)

// kill signals v unless its PID has been reused, and reports whether it did.
func (k *killer) kill(v victim) bool {
	fd, err := unix.PidfdOpen(int(v.pid), 0)
	if err != nil && !errors.Is(err, unix.ENOSYS) {
		return false
	}
	noPidfd := err != nil // before Linux 5.3, a small race remains after the check below

	if p, ok := k.read(v.pid); !ok || p.started != v.started || p.dead {
		err = unix.ESRCH
	} else if noPidfd {
		err = unix.Kill(int(v.pid), k.signal)
	} else {
		err = unix.PidfdSendSignal(fd, k.signal, nil, 0)
	}

	if !noPidfd {
		_ = unix.Close(fd)
	}
	return err == nil
}

// killCgroup kills the instance's cgroup atomically, so that no process escapes by forking.
func (k *killer) killCgroup(r *record) {
	group := cString(r.Cgroup[:])
	if len(group) == 0 || k.cgroups == "" || bytes.Contains(group, dotDot) {
		return
	}

	path := append(k.text[:0], k.cgroups...)
	path = append(path, group...)
	path = append(path, "/cgroup.kill\x00"...)

	fd, errno := openRaw(unix.AT_FDCWD, path, unix.O_WRONLY)
	if errno != 0 {
		return // no such cgroup, or Linux before 5.14
	}
	_, _ = unix.Write(fd, one) // the caller also kills each process individually
	_ = unix.Close(fd)
}

var (
	one    = []byte("1")
	dotDot = []byte("..")
)

// setPath stores a NUL-terminated path relative to /proc in k.path.
func (k *killer) setPath(pid int32, suffix string) {
	b := appendNumber(k.path[:0], uint64(pid))
	_ = append(append(b, suffix...), 0)
}

func (k *killer) open(pid int32, suffix string, flags uintptr) (int, bool) {
	k.setPath(pid, suffix)
	fd, errno := openRaw(k.proc, k.path[:], flags)
	return fd, errno == 0
}

// read returns the status of a process, or false if it does not exist.
func (k *killer) read(pid int32) (process, bool) {
	fd, ok := k.open(pid, "/stat", unix.O_RDONLY)
	if !ok {
		return process{}, false
	}
	n, err := unix.Read(fd, k.text[:])
	_ = unix.Close(fd)
	if err != nil {
		return process{}, false
	}

	p, ok := parseStat(k.text[:n])
	return p, ok && p.pid == pid
}

// parseStat parses /proc/PID/stat; see proc(5). The command name in parentheses may contain any character.
func parseStat(line []byte) (p process, ok bool) {
	end := bytes.LastIndexByte(line, ')')
	if end < 0 || end+2 >= len(line) {
		return p, false
	}

	p.pid = int32(parseUint(line))
	rest := line[end+2:]
	p.dead = rest[0] == 'Z' || rest[0] == 'X'

	// Field indexes, relative to the state field.
	const (
		parent  = 1
		session = 3
		started = 19
	)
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

// parseUint returns the value of the leading digits of b, or 0 if there are none.
func parseUint(b []byte) (n uint64) {
	for _, c := range b {
		if c < '0' || c > '9' {
			break
		}
		n = n*10 + uint64(c-'0')
	}
	return n
}

// unifiedHierarchy returns the mount point of cgroup v2, or "".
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

// cgroupOf returns the cgroup of pid if that is the instance's own unit, and "" otherwise. Killing any other
// cgroup would hit unrelated processes.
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
