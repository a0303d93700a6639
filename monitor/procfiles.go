package monitor

import (
	"bytes"
	"strconv"

	"golang.org/x/sys/unix"
)

// The files that are read for each process that has run. Package procfs reopens them every time and scans them with
// package fmt, which took four fifths of the sampler's time.
const (
	statFile = iota
	ioFile
	statmFile
)

var procFileNames = [...]string{statFile: "stat", ioFile: "io", statmFile: "statm"}

// procFiles holds a process's open descriptors plus one, so that the zero value has none.
type procFiles [len(procFileNames)]int

// procReader reads the files of processes.
type procReader struct {
	dir    string
	budget int // descriptors that may still be kept open
	buffer [2048]byte
}

// newProcReader returns a reader that uses a small part of the daemon's descriptors, which failover also needs.
func newProcReader(dir string) *procReader {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // leaves no budget if it fails
	return &procReader{dir: dir, budget: int(min(limit.Cur/8, 8192))}
}

// read returns the content of a file, which is valid until the next call, or nil if it cannot be read. With keep, the
// file stays open in files if the budget allows.
func (r *procReader) read(pid int, files *procFiles, file int, keep bool) []byte {
	fd := files[file] - 1
	if fd < 0 {
		// Unlike /proc/PID/io, the file of the thread does not include the I/O of children that have exited.
		id := strconv.Itoa(pid)
		var err error
		fd, err = unix.Open(r.dir+"/"+id+"/task/"+id+"/"+procFileNames[file], unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil
		}
		if keep && r.budget > 0 {
			files[file] = fd + 1
			r.budget--
		} else {
			defer unix.Close(fd)
		}
	}

	n, err := unix.Pread(fd, r.buffer[:], 0)
	if err != nil { // a kept descriptor never reaches another process with the same PID
		r.release(files)
		return nil
	}
	return r.buffer[:n]
}

func (r *procReader) release(files *procFiles) {
	for file, fd := range files {
		if fd > 0 {
			_ = unix.Close(fd - 1)
			files[file] = 0
			r.budget++
		}
	}
}

// numberAt returns the field with the given index, in a text whose fields are separated by single spaces or newlines.
// It returns missing if that field is not a non-negative number.
func numberAt(text []byte, index int) int64 {
	start := 0
	for i, c := range text {
		if c != ' ' && c != '\n' {
			continue
		}
		index--
		if index >= 0 {
			start = i + 1
			continue
		}
		if n, err := strconv.ParseUint(string(text[start:i]), 10, 56); err == nil {
			return int64(n)
		}
		break
	}
	return missing
}

// procStat holds fields of proc_pid_stat(5). Times are in clock ticks.
type procStat struct {
	state                 string
	user, system, started int64
}

func parseStat(text []byte) (procStat, bool) {
	name := bytes.LastIndex(text, []byte(") ")) // the name may contain anything
	fields := text[min(name+2, len(text)):]
	s := procStat{user: numberAt(fields, 11), system: numberAt(fields, 12), started: numberAt(fields, 19)}
	if name < 0 || min(s.user, s.system, s.started) == missing {
		return s, false
	}
	s.state = string(fields[:1])
	return s, true
}

// parseIO returns a counter of proc_pid_io(5) in KiB. label includes the preceding newline.
func parseIO(text []byte, label string) int64 {
	_, rest, _ := bytes.Cut(text, []byte(label))
	return numberAt(rest, 0) >> 10 // missing stays missing
}

// parseStatm returns the resident memory that is not shared, in KiB; see proc_pid_statm(5).
func parseStatm(text []byte) int64 {
	resident := numberAt(text, 1)
	shared := numberAt(text, 2)
	if resident <= 0 || shared == missing { // an exiting process has no memory
		return missing
	}
	return max(resident-shared, 0) * int64(unix.Getpagesize()>>10)
}
