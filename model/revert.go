package model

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
