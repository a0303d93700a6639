package gate

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
)

// The cgroup of all units that run as a cluster's user, in systemd's unified and hybrid hierarchies.
const (
	unitsCgroup       = "/sys/fs/cgroup/system.slice"
	hybridUnitsCgroup = "/sys/fs/cgroup/unified/system.slice"
)

// A PortRange includes First and Last.
type PortRange struct{ First, Last int }

// DenyBind keeps the OS users of clusters from binding the TCP and UDP ports in reserved and in owners, except their
// own. It replaces the rule of the last call, and lasts until the next boot, whether or not the daemon runs. It needs
// cgroup v2 and Linux 5.8, and otherwise fails with the errno of open(2) or bpf(2). IPv4 and IPv6 are attempted
// separately, and one that fails keeps its earlier rule.
//
// systemd's SocketBindDeny needs a build with BPF_FRAMEWORK, which that of Debian 12 (252.39) is not; see
// systemctl --version.
func DenyBind(reserved []PortRange, owners map[int]model.OSUser) error {
	if _, err := os.Stat(hybridUnitsCgroup); err == nil {
		return denyBind(hybridUnitsCgroup, reserved, owners)
	}
	return denyBind(unitsCgroup, reserved, owners)
}

func denyBind(cgroup string, reserved []PortRange, owners map[int]model.OSUser) error {
	dir, err := os.Open(cgroup)
	if err != nil {
		return err
	}
	defer dir.Close()
	program := bindProgram(reserved, owners)
	return errors.Join(attach(dir, program, unix.BPF_CGROUP_INET4_BIND), attach(dir, program, unix.BPF_CGROUP_INET6_BIND))
}

// instruction is struct bpf_insn on a little-endian machine; see "eBPF Instruction Set" in the Linux documentation.
type instruction struct {
	code      uint8
	registers uint8 // source<<4 | destination
	offset    int16 // for a jump, the instructions to skip
	value     int32
}

// bindProgram returns a program for struct bpf_sock_addr that ends with 0 to refuse, and with 1 to allow.
func bindProgram(reserved []PortRange, owners map[int]model.OSUser) []instruction {
	const (
		getCurrentUIDGID = 15
		userPort         = 24 // offset in the struct
		move             = unix.BPF_ALU64 | unix.BPF_MOV

		// Registers.
		user = 0
		port = 2
	)

	skipIf := func(register, comparison uint8, value int, instructions int16) instruction {
		return instruction{unix.BPF_JMP | unix.BPF_K | comparison, register, instructions, int32(value)}
	}
	allow := instruction{code: move, value: 1}
	refuse := instruction{code: move}
	exit := instruction{code: unix.BPF_JMP | unix.BPF_EXIT}

	program := []instruction{
		{code: move | unix.BPF_X, registers: 1<<4 | 6},
		{code: unix.BPF_JMP | unix.BPF_CALL, value: getCurrentUIDGID},
		{code: unix.BPF_ALU | unix.BPF_MOV | unix.BPF_X}, // keeps the lower half of r0, the user
		skipIf(user, unix.BPF_JGE, int(model.FirstOSUser), 2), allow, exit,
		skipIf(user, unix.BPF_JLT, int(model.FirstOSUser)+model.OSUsers, 2), allow, exit,
		{code: unix.BPF_LDX | unix.BPF_MEM | unix.BPF_W, registers: 6<<4 | port, offset: userPort},
		{code: unix.BPF_ALU | unix.BPF_END | unix.BPF_TO_BE, registers: port, value: 16}, // from network byte order
	}
	for number, owner := range owners {
		program = append(program,
			skipIf(port, unix.BPF_JNE, number, 5), skipIf(user, unix.BPF_JNE, int(owner), 2), allow, exit, refuse, exit)
	}
	for _, r := range reserved {
		program = append(program,
			skipIf(port, unix.BPF_JLT, r.First, 3), skipIf(port, unix.BPF_JGT, r.Last, 2), refuse, exit)
	}
	return append(program, allow, exit)
}

// attach loads program and attaches it to a cgroup, in place of an earlier one. The structs are the leading members of
// union bpf_attr for each command; see bpf(2).
func attach(cgroup *os.File, program []instruction, hook uint32) error {
	license := []byte{0}
	load := struct {
		kind, count        uint32
		program, license   unsafe.Pointer
		_                  [24]byte // log, kernel version and flags
		name               [16]byte
		_, expectedForHook uint32
	}{
		kind:            unix.BPF_PROG_TYPE_CGROUP_SOCK_ADDR,
		count:           uint32(len(program)),
		program:         unsafe.Pointer(&program[0]),
		license:         unsafe.Pointer(&license[0]),
		expectedForHook: hook,
	}
	copy(load.name[:], "pgctl_ports")

	// The kernel's verifier gives up with EAGAIN when a signal is pending, such as one with which Go preempts.
	const attempts = 100
	var fd uintptr
	errno := unix.EAGAIN
	for n := 0; n < attempts && errno == unix.EAGAIN; n++ {
		fd, _, errno = unix.Syscall(unix.SYS_BPF, unix.BPF_PROG_LOAD, uintptr(unsafe.Pointer(&load)), unsafe.Sizeof(load))
	}
	if errno != 0 {
		return fmt.Errorf("load a BPF program: %w", errno)
	}
	defer unix.Close(int(fd))

	link := [4]uint32{uint32(cgroup.Fd()), uint32(fd), hook, unix.BPF_F_ALLOW_OVERRIDE}
	_, _, errno = unix.Syscall(unix.SYS_BPF, unix.BPF_PROG_ATTACH, uintptr(unsafe.Pointer(&link)), unsafe.Sizeof(link))
	runtime.KeepAlive(cgroup)
	if errno != 0 {
		return fmt.Errorf("attach a BPF program to %s: %w", cgroup.Name(), errno)
	}
	return nil
}
