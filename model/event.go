package model

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// Severity is the importance of an event.
type Severity string

// Severities, from lowest to highest.
const (
	SeverityInfo    Severity = "info"
	SeverityWarning Severity = "warning"
	SeverityError   Severity = "error"
)

// Event is an entry of the bounded event log. At is wall-clock time and is for display only.
type Event struct {
	Index    uint64    `json:"index"` // store index of the write; unique together with Seq
	Seq      int       `json:"seq"`   // order within one index
	At       time.Time `json:"at"`
	Severity Severity  `json:"severity"`
	Cluster  string    `json:"cluster,omitempty"`
	// The store sets these from Cluster. An event without a cluster has an Owner if it is only that team's concern.
	ClusterID ClusterID `json:"clusterID,omitempty"`
	Owner     Owner     `json:"team,omitempty"`

	Instance string    `json:"instance,omitempty"`
	Host     string    `json:"host,omitempty"`
	Epoch    Epoch     `json:"epoch,omitempty"`
	Kind     EventKind `json:"kind"`
	Message  string    `json:"message"`

	Code ProblemCode `json:"code,omitempty"` // of the problem that has begun or ended

	// OutageMs is how long new clients could not log in and commit. Only an EventOutageEnded has it.
	OutageMs int64 `json:"outageMs,omitempty"`

	Details EventDetails `json:"details,omitzero"`
}

// EventDetails has facts from the message of an event as values. Each field belongs to the kinds that it names.
type EventDetails struct {
	// Cause is the part of the message that describes the fault, without what follows from it. It is for display only.
	// outage.began, primary.failed, primary.slow and primary.stopped have it.
	Cause string `json:"cause,omitempty"`
	// EstimatedFrom is set on outage.ended if no server could watch the outage. It is when the cluster was last known to
	// accept writes, so the outage may have been shorter.
	EstimatedFrom time.Time `json:"estimatedFrom,omitzero"`
	// Subject is the host or other thing that problem.began and problem.ended are about, if they name no cluster.
	Subject string `json:"subject,omitempty"`
	// Standbys names the instances that may acknowledge commits after rule.confirmed.
	Standbys []string `json:"standbys,omitempty"`
	// DivergedWAL is what wal.diverged reports, unless that WAL could not be read. In revert.repository, its From is
	// the start of the segment with the fork.
	DivergedWAL *DivergedWAL `json:"divergedWAL,omitempty"`
	// BackupOf names the cluster whose backup was used for backup.restored, or is wanted by restore.requested. It is
	// empty for a live clone, and for the undoing of a restore.
	BackupOf string `json:"backupOf,omitempty"`
	// Reached describes the point up to which backup.restored has replayed WAL. restore.requested has it unless
	// the restore keeps all commits. Its text is for display only.
	Reached string `json:"reached,omitempty"`
	// InheritedIn is set on commits.unprotected if the primary of that epoch has found the setting at its first look,
	// and its predecessor had not reported it.
	InheritedIn Epoch `json:"inheritedIn,omitempty"`
	// Comparison is set on primary.resumed after a cold start.
	Comparison *Comparison `json:"comparison,omitempty"`
}

// Size returns about how many bytes of text the details have.
func (d EventDetails) Size() int {
	size := len(d.Cause) + len(d.Subject) + len(strings.Join(d.Standbys, ",")) + len(d.BackupOf) + len(d.Reached)
	if d.DivergedWAL != nil {
		size += len(d.DivergedWAL.Dir)
	}
	if d.Comparison != nil {
		size += len(strings.Join(d.Comparison.Absent, ",")) + len(d.Comparison.Archive)
	}
	return size
}

// ProblemCode identifies a kind of health problem, such as "primary-disk-full". Unlike messages, codes do not change
// between releases. docs/reference/problems.md lists them.
type ProblemCode string

// EventKind identifies what an event reports, such as "primary.failed". Unlike messages, kinds do not change between
// releases. docs/reference/events.md lists them.
type EventKind struct {
	name string // unexported, so that code can name only the declared kinds
}

// eventMeanings has an entry for each declared kind.
var eventMeanings = map[EventKind]string{}

// declareEvent returns a new kind. Call it only to initialize a package-level variable.
func declareEvent(name, meaning string) EventKind {
	kind := EventKind{name}
	eventMeanings[kind] = meaning
	return kind
}

// EventKinds returns all declared kinds, sorted by name.
func EventKinds() []EventKind {
	return slices.SortedFunc(maps.Keys(eventMeanings), func(a, b EventKind) int { return cmp.Compare(a.name, b.name) })
}

// String returns the name of the kind, or "" for the zero value.
func (k EventKind) String() string { return k.name }

// IsZero reports whether k is the zero value, which no recorded event has.
func (k EventKind) IsZero() bool { return k.name == "" }

// Subject returns the name up to its first dot, such as "primary".
func (k EventKind) Subject() string {
	subject, _, _ := strings.Cut(k.name, ".")
	return subject
}

// Meaning returns the description of the kind in Markdown, or "" if this build does not declare it.
func (k EventKind) Meaning() string { return eventMeanings[k] }

// MarshalText returns the name of the kind. It never fails.
func (k EventKind) MarshalText() ([]byte, error) { return []byte(k.name), nil }

// UnmarshalText accepts any name, because a later release may have recorded the event.
func (k *EventKind) UnmarshalText(text []byte) error {
	k.name = string(text)
	return nil
}

// AlertLabel returns the value of the label severity in Prometheus and Alertmanager.
func (s Severity) AlertLabel() string {
	if s == SeverityError {
		return "critical"
	}
	return string(s)
}
