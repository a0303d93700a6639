package repository

import (
	"runtime/debug"
)

// LimitMemory makes the garbage collector keep a process small that does nothing but use a repository.
func LimitMemory() { debug.SetMemoryLimit(80 << 20) }

// jobMemory is the limit for backups and restores, in which each worker has a pack and a part of the index.
const jobMemory = 192 << 20

// RaiseMemoryLimit replaces the limit of LimitMemory with one for a process that reads or writes whole backups.
func RaiseMemoryLimit() { debug.SetMemoryLimit(jobMemory) }
