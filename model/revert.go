package model

import (
	"fmt"
	"slices"
)

// ColdStart is the stage of an election that began because the primary must be compared with the other copies before it
// starts. It is empty in any other election.
type ColdStart string

// Stages of a cold start.
const (
	ColdComparing ColdStart = "comparing" // the primary stays stopped, and may yet resume on its timeline
	ColdElecting  ColdStart = "electing"  // it is a recruit like the others
)

// Revert is the evidence that copies of a cluster have gone back in time, as after a revert to a snapshot. It lasts
// until the cluster has a steady primary again. It is replaced, never modified.
type Revert struct {
	// Instances have less WAL than they are known to have had. They count towards no quorum.
	Instances []Copy `json:"instances,omitempty"`
	// Restarted have restarted with less WAL than Best. Whether they ever had more is unknown.
	Restarted []Incarnation `json:"restarted,omitempty"`
	// Absent could not be compared, and may have more WAL than any other copy. They are listed only with an Archive.
	Absent []Incarnation `json:"absent,omitempty"`
	// Best is the instance with the most WAL that can be promoted, or else the primary that is serving. It is empty
	// while positions are missing.
	Best Incarnation `json:"best,omitempty"`
	// Ahead have WAL that Best lacks, and that may hold acknowledged commits.
	Ahead []Copy `json:"ahead,omitempty"`
	// Archive is the end of WAL that only a repository has, or unknown if there is none.
	Archive Position `json:"archive,omitzero"`
	// Lossless is true if a failover to Best needs no consent to a loss.
	Lossless bool `json:"lossless,omitempty"`
}

// Copy is the WAL of one instance.
type Copy struct {
	Incarnation Incarnation `json:"incarnation"`
	End         Position    `json:"end"`
	Had         Position    `json:"had,omitzero"` // where it is known to have ended before, if that was later
}

// Instance returns the entry of an incarnation in r.Instances. r may be nil.
func (r *Revert) Instance(incarnation Incarnation) (Copy, bool) {
	if r == nil {
		return Copy{}, false
	}
	at := slices.IndexFunc(r.Instances, func(c Copy) bool { return c.Incarnation == incarnation })
	if at < 0 {
		return Copy{}, false
	}
	return r.Instances[at], true
}

// Equal reports whether r and o say the same. Either may be nil.
func (r *Revert) Equal(o *Revert) bool {
	if r == nil || o == nil {
		return r == o
	}
	return slices.Equal(r.Instances, o.Instances) &&
		slices.Equal(r.Restarted, o.Restarted) &&
		slices.Equal(r.Absent, o.Absent) &&
		r.Best == o.Best &&
		slices.Equal(r.Ahead, o.Ahead) &&
		r.Archive == o.Archive &&
		r.Lossless == o.Lossless
}

// Comparison says what a choice of primary rests on if no quorum of instances had kept running. Those that had not may
// have been reverted to snapshots, so only a comparison of all copies shows that nothing is lost. It is never modified.
type Comparison struct {
	// Absent names the instances whose WAL could not be compared.
	Absent []string `json:"absent,omitempty"`
	// FormerEnd is where the WAL of the former primary ended, or 0 if that is unknown. No standby can have had more.
	FormerEnd LSN `json:"formerEnd,omitempty"`
	// Archive is the answer of the repositories. It is empty if there is none, or if an instance had kept running.
	Archive ArchiveAnswer `json:"archive,omitempty"`
}

// MissingWAL is WAL that an instance holds and the primary lacks because hosts went back in time.
type MissingWAL struct {
	Instance string   `json:"instance"`
	From     LSN      `json:"from"` // where the histories fork
	To       Position `json:"to"`   // the instance has at least this much
}

// String returns text such as "0/3000060 to 0/3004A18 of timeline 1".
func (m MissingWAL) String() string {
	return fmt.Sprintf("%s to %s of timeline %d", m.From, m.To.LSN, m.To.Timeline)
}

// ArchiveAnswer is how far an instance has got with asking the cluster's repositories what WAL they have.
type ArchiveAnswer string

// Answers of the repositories. The empty one means that there is no repository, or no reason to ask.
const (
	ArchivePending     ArchiveAnswer = "pending"     // the question has not been answered yet
	ArchiveAnswered    ArchiveAnswer = "answered"    // at least one repository has answered
	ArchiveUnavailable ArchiveAnswer = "unavailable" // the last attempt failed; the instance tries again
)

// ArchivedWAL is what the repositories hold of the WAL of a cluster's current series.
type ArchivedWAL struct {
	Answer ArchiveAnswer `json:"answer,omitempty"`
	// End is the end of the last complete record on the highest timeline that has any. It is unknown if there is none.
	End Position `json:"end,omitzero"`
	// HighestTimeline is the highest timeline ID that is in use there. No promotion takes it, or a lower one.
	HighestTimeline Timeline `json:"highestTimeline,omitempty"`
	// Parent is where the timeline of End forked, according to its history file.
	Parent TimelineSwitch `json:"parent,omitzero"`
}
