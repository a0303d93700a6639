package model

import (
	"cmp"
	"slices"
)

// DiskState says how a disk has stopped working. A disk that is merely full works.
type DiskState string

// Values of DiskState.
const (
	DiskStalled DiskState = "stalled" // a write has not returned for three seconds
	DiskFailed  DiskState = "failed"  // writes fail, or the file system is read-only or not mounted
)

// DiskFault describes a directory whose disk does not work. The zero value means that it does.
type DiskFault struct {
	State    DiskState `json:"state"`
	Path     string    `json:"path"`
	Instance string    `json:"instance,omitempty"` // whose directory it is; absent for the daemon's own
	Raft     bool      `json:"raft,omitempty"`     // the disk holds the Raft log, but not data_dir
	Error    string    `json:"error,omitempty"`    // why it counts as failed
}

// Describe returns a sentence such as "the disk of host db-1 has stalled".
func (f DiskFault) Describe(host string) string {
	if f.Raft {
		return "the Raft disk of host " + host + " has " + string(f.State)
	}
	return "the disk of host " + host + " has " + string(f.State)
}

// Reason returns the evidence for the fault.
func (f DiskFault) Reason() string {
	if f.State == DiskStalled {
		return "a write in " + f.Path + " does not return"
	}
	return "cannot write in " + f.Path + ": " + f.Error
}

// Fix returns what an operator should do about the fault.
func (f DiskFault) Fix(host string) string {
	if f.State == DiskStalled {
		return "on " + host + ", thaw the file system or restore the path to its storage; pgctl then resumes by itself"
	}
	return "on " + host + ", unmount the file system, repair it and mount it again, or mount an empty one if " +
		"other hosts have the data; pgctl then resumes by itself"
}

// DiskFaults lists the faults of one host, those of the daemon's own directories first.
type DiskFaults []DiskFault

// Of returns the fault of an instance's directory, or of data_dir for "". It returns the zero value if there is none.
func (all DiskFaults) Of(instance string) DiskFault {
	return all.first(func(f DiskFault) bool { return f.Instance == instance && !f.Raft })
}

// OfRaftDisk returns the fault of a disk that the Raft log has apart from data_dir, or the zero value.
func (all DiskFaults) OfRaftDisk() DiskFault {
	return all.first(func(f DiskFault) bool { return f.Raft })
}

// OfDaemon returns the fault of data_dir or of the Raft log, or the zero value.
func (all DiskFaults) OfDaemon() DiskFault { return cmp.Or(all.Of(""), all.OfRaftDisk()) }

func (all DiskFaults) first(matches func(DiskFault) bool) DiskFault {
	at := slices.IndexFunc(all, matches)
	if at < 0 {
		return DiskFault{}
	}
	return all[at]
}
