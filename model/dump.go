package model

import (
	"strings"
	"time"
)

// LogicalBackup configures the dumps of a cluster. They are kept in its backup repository.
type LogicalBackup struct {
	Enabled bool `json:"enabled,omitempty"`
	// The defaults of these are installation settings.
	Schedule  string `json:"schedule,omitempty"`  // cron expression
	Retention string `json:"retention,omitempty"` // such as "2 weeks"
}

// Dump describes a complete logical backup: the output of pg_dumpall.
type Dump struct {
	ID       string    `json:"id"` // start time in UTC and DumpSuffix, such as 20261225T003000Z-logical
	Instance string    `json:"instance"`
	Finished time.Time `json:"finished"`
	Size     int64     `json:"size"`   // in bytes
	Stored   int64     `json:"stored"` // bytes after compression
}

// DumpSuffix tells the ID of a Dump from that of a BaseBackup.
const DumpSuffix = "-logical"

// IsDumpID reports whether id names a logical backup.
func IsDumpID(id string) bool { return strings.HasSuffix(id, DumpSuffix) }
