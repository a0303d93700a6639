package repository

import (
	"runtime/debug"

	"github.com/pgctl/pgctl/backup/datacopy"
)

// leastMemory is the limit of a process that does nothing but use a repository, in bytes.
const leastMemory = 80 << 20

// LimitMemory makes the garbage collector keep such a process small.
func LimitMemory() { debug.SetMemoryLimit(leastMemory) }

// RaiseMemoryLimit replaces the limit of LimitMemory with one for a process that reads or writes whole backups.
// Collecting only near the limit keeps its pools of buffers filled.
func RaiseMemoryLimit() {
	debug.SetMemoryLimit(jobMemory())
	debug.SetGCPercent(400)
}

func jobMemory() int64 { return leastMemory + int64(datacopy.Workers())*datacopy.WorkerMemory }
