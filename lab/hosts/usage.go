package hosts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// CPUTime returns the CPU time used so far by the running systemd services of h whose names match pattern. If a counter
// cannot be read, it returns the sum of the others with the error.
func (l *Lab) CPUTime(h Host, pattern string) (total time.Duration, err error) {
	groups, err := l.cgroupDirs(h)
	if err != nil {
		return 0, err
	}

	files, err := filepath.Glob(filepath.Join(groups[0], "payload/system.slice", pattern+".service/cpu.stat"))
	for _, file := range files {
		microseconds, readErr := readCounter(file, 1) // usage_usec
		total += time.Duration(microseconds) * time.Microsecond
		err = errors.Join(err, readErr)
	}
	return total, err
}

// HostCPUTime returns the CPU time that all processes of h have used, in this boot and all earlier ones. It fails if h
// has never run.
func (l *Lab) HostCPUTime(h Host) (time.Duration, error) {
	groups, err := l.cgroupDirs(h)
	if err != nil {
		return 0, err
	}

	microseconds, err := readCounter(filepath.Join(groups[0], "cpu.stat"), 1) // usage_usec
	return time.Duration(microseconds) * time.Microsecond, err
}

// BytesSent returns the bytes that h has sent to the network since it booted, including all headers. It fails if h is
// not running.
func (l *Lab) BytesSent(h Host) (total int64, err error) {
	pid, err := l.initProcess(h)
	if err != nil {
		return 0, err
	}

	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", pid))
	for line := range strings.Lines(string(text)) {
		const sentField = 8 // see proc_net(5)
		if name, counters, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) != "lo" {
			sent, parseErr := strconv.ParseInt(strings.Fields(counters)[sentField], 10, 64)
			total += sent
			err = errors.Join(err, parseErr)
		}
	}
	return total, err
}

// BytesWritten returns the bytes written to the data disk of h since it booted. It fails if the disk's mount point or
// the statistics of its device cannot be read.
func (l *Lab) BytesWritten(h Host) (int64, error) {
	// See the kernel's Documentation/block/stat.rst.
	const (
		writeSectorsField = 6
		sectorSize        = 512
	)

	var disk unix.Stat_t
	if err := unix.Stat(h.disk(), &disk); err != nil {
		return 0, err
	}

	file := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(disk.Dev), unix.Minor(disk.Dev))
	sectors, err := readCounter(file, writeSectorsField)
	return sectors * sectorSize, err
}

// readCounter returns the number in a file's whitespace-separated field n, counted from 0.
func readCounter(file string, n int) (int64, error) {
	text, err := os.ReadFile(file)
	if fields := strings.Fields(string(text)); n < len(fields) {
		return strconv.ParseInt(fields[n], 10, 64)
	}
	return 0, errors.Join(err, fmt.Errorf("%s has no field %d", file, n))
}
