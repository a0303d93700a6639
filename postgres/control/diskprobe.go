package control

import (
	"errors"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/internal/durable"
)

// sharedProbeAge is how long a successful test write also counts for the other instances on its file system. It is
// below the interval of health checks, so every round of checks has a write of its own.
const sharedProbeAge = 500 * time.Millisecond

// DiskProbes lets the instances on one file system share a test write, so that a host syncs once per disk and not once
// per instance. Failures are not shared, since they may concern a single directory. It is safe for concurrent use.
type DiskProbes struct {
	Clock func() time.Duration // monotonic

	fileSystems sync.Map // *fileSystemProbe by device number
}

type fileSystemProbe struct {
	mu         sync.Mutex // held during a write
	validUntil time.Duration
}

// Write tests that a file can be written and synced in dir. It blocks while the disk hangs. A nil receiver shares
// nothing.
func (p *DiskProbes) Write(dir string) error {
	path := filepath.Join(dir, "probe")
	var stat syscall.Stat_t
	if p == nil || syscall.Stat(dir, &stat) != nil {
		return writeProbeFile(path)
	}

	entry, _ := p.fileSystems.LoadOrStore(stat.Dev, &fileSystemProbe{})
	probe := entry.(*fileSystemProbe)
	probe.mu.Lock()
	defer probe.mu.Unlock()
	if p.Clock() < probe.validUntil {
		return nil
	}

	if err := writeProbeFile(path); err != nil {
		return err
	}
	probe.validUntil = p.Clock() + sharedProbeAge
	return nil
}

// writeProbeFile replaces path with a new one-page file. Overwriting in place would succeed on a full disk.
func writeProbeFile(path string) error {
	const page = 8192
	return durable.Options{TempSuffix: ".new", SkipDirSync: true}.WriteFile(path, make([]byte, page))
}

// DiskFailure returns the error number in err if it shows that a device or file system has failed, and otherwise nil.
// XFS and ext4 report corruption as EUCLEAN, and a wrong checksum as EBADMSG.
func DiskFailure(err error) error {
	for _, errno := range []syscall.Errno{
		syscall.EIO, syscall.EROFS, syscall.ENXIO, syscall.ENODEV, syscall.EUCLEAN, syscall.EBADMSG, syscall.ESTALE,
		syscall.ENOTCONN,
	} {
		if errors.Is(err, errno) {
			return errno
		}
	}
	return nil
}
