package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// OperationID identifies an operation within an installation. Later operations have higher IDs; 0 means none.
type OperationID uint64

// OperationKind says what an operation does. Failovers and rewinds are not operations: nothing admits or cancels them.
type OperationKind string

// Kinds of operations.
const (
	OpBackup       OperationKind = "backup"        // a base backup, followed by the expiry of old ones
	OpDrill        OperationKind = "drill"         // restores a backup into a scratch instance and checks it
	OpDump         OperationKind = "dump"          // a logical backup
	OpDeleteBackup OperationKind = "delete-backup" // deletes one base backup or dump
	OpRestore      OperationKind = "restore"       // replaces the data of a cluster, or returns to earlier data
	OpClone        OperationKind = "clone"         // gives a new cluster the data of another
	OpUpgrade      OperationKind = "upgrade"       // a major version upgrade; its rollback is a restore
	OpMove         OperationKind = "move"          // moves an instance to another host
	OpCutover      OperationKind = "cutover"       // promotes a standby cluster, or the subscriber of a migration
	OpRestart      OperationKind = "restart"
	OpReinit       OperationKind = "reinit" // gives a standby a new copy of the data
	OpSwitchover   OperationKind = "switchover"
	OpRotation     OperationKind = "rotation" // changes the password of a role
	OpDelete       OperationKind = "delete"
	OpScrub        OperationKind = "scrub" // reads all files of an instance, and verifies their pages

	OpRestoreObject OperationKind = "restore-object" // copies a database or table from the backups into the cluster
	OpRefresh       OperationKind = "refresh"        // gives a copy the present data of its source
	OpCopy          OperationKind = "copy"           // makes the subscriber of a migration ready for a cutover

	OpAdopt   OperationKind = "adoption" // takes over running servers where they are
	OpRelease OperationKind = "release"  // leaves a cluster to Patroni or systemd
)

// OperationMode is a variant of a kind of operation.
type OperationMode string

// Modes of operations.
const (
	ModeFull   OperationMode = "full"   // of a backup: it shares no block with earlier ones
	ModeKeep   OperationMode = "keep"   // of a backup: it never expires
	ModeRevert OperationMode = "revert" // of a restore: it cancels or undoes another
	ModeExtra  OperationMode = "extra"  // of a backup: it keeps restores short
	ModeSlow   OperationMode = "slow"   // of a scrub: its rate is limited

	ModeLogical OperationMode = "logical" // of a cutover: it belongs to a migration
	ModeRepair  OperationMode = "repair"  // of a move or switchover: it leaves a lost or damaged instance
)

// Admission is what happens when an operation is requested while another is active in the same cluster.
type Admission string

// Admissions.
const (
	AdmitAlongside Admission = "alongside" // both run
	AdmitQueued    Admission = "queued"    // the new one waits for the active one
	AdmitReplacing Admission = "replacing" // the active one is canceled
	AdmitNever     Admission = "never"     // the new one is refused
)

// admissionRule lists the active kinds that matter when kind is requested. It runs alongside all others.
type admissionRule struct {
	kind          OperationKind
	waitsFor      []OperationKind
	cancels       []OperationKind
	refusedDuring []OperationKind
}

// admissions has a rule for each kind. Features may refuse more, depending on the state of the cluster.
var admissions = []admissionRule{
	{
		kind:          OpBackup,
		waitsFor:      []OperationKind{OpBackup, OpDrill, OpDump, OpDeleteBackup, OpRestore, OpClone},
		refusedDuring: []OperationKind{OpDelete},
	},
	{
		kind:          OpDrill,
		waitsFor:      []OperationKind{OpBackup, OpDrill, OpDump, OpDeleteBackup, OpRestore, OpClone},
		refusedDuring: []OperationKind{OpDelete},
	},
	{
		kind:          OpDump,
		waitsFor:      []OperationKind{OpBackup, OpDrill, OpDump, OpDeleteBackup, OpRestore, OpClone},
		refusedDuring: []OperationKind{OpDelete},
	},
	{
		kind:          OpDeleteBackup,
		waitsFor:      []OperationKind{OpBackup, OpDrill, OpDump, OpDeleteBackup},
		refusedDuring: []OperationKind{OpRestore, OpClone, OpDelete, OpRestoreObject},
	},
	{
		kind: OpRestore,
		cancels: []OperationKind{
			OpBackup, OpDrill, OpDump, OpDeleteBackup, OpRestore, OpClone, OpUpgrade, OpMove,
			OpRestart, OpReinit, OpSwitchover, OpScrub, OpRestoreObject,
		},
		refusedDuring: []OperationKind{OpCutover, OpDelete},
	},
	{
		kind:          OpClone,
		refusedDuring: []OperationKind{OpRestore, OpClone, OpUpgrade, OpMove, OpCutover, OpDelete},
	},
	{
		kind:          OpUpgrade,
		waitsFor:      []OperationKind{OpRestore, OpClone, OpMove, OpCutover, OpReinit, OpRestoreObject},
		cancels:       []OperationKind{OpUpgrade},
		refusedDuring: []OperationKind{OpDelete},
	},
	{
		kind:          OpMove,
		refusedDuring: []OperationKind{OpRestore, OpClone, OpUpgrade, OpMove, OpCutover, OpDelete},
	},
	{
		kind:          OpCutover,
		refusedDuring: []OperationKind{OpRestore, OpUpgrade, OpMove, OpCutover, OpDelete},
	},
	{
		kind:          OpRestart,
		refusedDuring: []OperationKind{OpRestore, OpDelete},
	},
	{
		kind:          OpReinit,
		refusedDuring: []OperationKind{OpDelete},
	},
	{
		kind:          OpSwitchover,
		refusedDuring: []OperationKind{OpRestore, OpDelete},
	},
	{
		kind:          OpRotation,
		refusedDuring: []OperationKind{OpDelete},
	},
	{
		kind: OpDelete,
		cancels: []OperationKind{
			OpBackup, OpDrill, OpDump, OpDeleteBackup, OpRestore, OpClone, OpUpgrade, OpMove, OpCutover,
			OpRestart, OpReinit, OpSwitchover, OpRotation, OpScrub, OpRestoreObject, OpCopy, OpAdopt, OpRelease,
		},
	},
	{
		kind:          OpScrub,
		refusedDuring: []OperationKind{OpRestore, OpDelete},
	},
	{
		kind:          OpRestoreObject,
		waitsFor:      []OperationKind{OpDeleteBackup, OpRestoreObject},
		refusedDuring: []OperationKind{OpRestore, OpClone, OpCutover, OpDelete},
	},
	{
		kind:          OpCopy,
		refusedDuring: []OperationKind{OpRestore, OpClone, OpDelete},
	},
	{
		kind:          OpRefresh,
		refusedDuring: []OperationKind{OpRefresh, OpRestore, OpClone, OpUpgrade, OpCutover, OpCopy, OpDelete},
	},
	{
		kind:          OpAdopt,
		refusedDuring: []OperationKind{OpAdopt, OpRelease, OpDelete},
	},
	{
		kind:    OpRelease,
		cancels: []OperationKind{OpBackup, OpDrill, OpDump, OpDeleteBackup, OpScrub},
		refusedDuring: []OperationKind{
			OpRestore, OpClone, OpUpgrade, OpMove, OpCutover, OpRestart, OpReinit, OpSwitchover, OpRotation, OpDelete,
			OpRestoreObject, OpCopy, OpRefresh, OpAdopt, OpRelease,
		},
	},
}

// MinLevel returns the store level that k needs.
func (k OperationKind) MinLevel() int {
	if k == OpRefresh {
		return 2
	}
	return 1
}

// OperationKinds returns all kinds of operations.
func OperationKinds() (kinds []OperationKind) {
	for _, rule := range admissions {
		kinds = append(kinds, rule.kind)
	}
	return kinds
}

// During returns how an operation of kind k is admitted while one of another kind is active. Unknown kinds exclude all.
func (k OperationKind) During(active OperationKind) Admission {
	kinds := OperationKinds()
	at := slices.Index(kinds, k)
	if at < 0 || !slices.Contains(kinds, active) {
		return AdmitNever
	}

	rule := admissions[at]
	switch {
	case slices.Contains(rule.refusedDuring, active):
		return AdmitNever
	case slices.Contains(rule.cancels, active):
		return AdmitReplacing
	case slices.Contains(rule.waitsFor, active):
		return AdmitQueued
	}
	return AdmitAlongside
}

// Admit returns a CodeConflict error if one of others, the operations of c, is active and excludes op. Repairs go
// first: an operation that only waits, or works beside the running cluster, excludes none. A scrub counts as a repair.
func (op Operation) Admit(c *Cluster, l *Leadership, others []Operation) error {
	if err := c.CheckNoOwnerChange(); err != nil && !c.Status.OwnerChange.admits(op.Kind, others) {
		return err
	}

	isRepair := op.Mode == ModeRepair || op.Kind == OpScrub
	for _, other := range others {
		if isRepair && other.yieldsToRepairs(c, l) {
			continue
		}
		if other.Active() && op.Kind.During(other.Kind) == AdmitNever {
			return Errorf(CodeConflict, "cannot start the %s of %s during %s", op.Kind, other.Cluster, other).
				WithHint("run pgctl operation wait %d, or pgctl operation cancel %[1]d", other.ID)
		}
	}
	return nil
}

// yieldsToRepairs reports whether op is in a phase in which instances may be replaced and the primary may change.
func (op Operation) yieldsToRepairs(c *Cluster, l *Leadership) bool {
	waits := op.Wait != nil
	switch op.Kind {
	case OpDelete:
		return false
	case OpRestore, OpClone: // before the cluster is stopped, and while its new primary waits for standbys
		return !c.Status.Restore.Stops() && l.Phase.Stable()
	case OpUpgrade:
		return waits || !c.Status.Upgrade.Exclusive()
	case OpMove: // repairs take turns
		return waits || op.Mode != ModeRepair
	}
	return waits
}

// OperationPhase is the state of an operation. The last three are final.
type OperationPhase string

// Phases of an operation.
const (
	OpPending   OperationPhase = "pending" // it has not begun, or was interrupted and will begin again
	OpRunning   OperationPhase = "running"
	OpSucceeded OperationPhase = "succeeded" // it has taken effect in PostgreSQL
	OpFailed    OperationPhase = "failed"
	OpCanceled  OperationPhase = "canceled"
)

// Operation is the record of one piece of long-running work in a cluster. The feature that does the work keeps it up to
// date; commands and the console follow it.
type Operation struct {
	ID      OperationID   `json:"id"`
	Cluster string        `json:"cluster"`
	Team    string        `json:"team,omitempty"` // of the cluster
	Kind    OperationKind `json:"kind"`
	Target  string        `json:"target,omitempty"` // what it acts on, such as a backup, an instance or a role
	// Mode is a variant of the kind, or empty.
	Mode OperationMode `json:"mode,omitempty"`
	// Repository is the one that a backup, drill, dump or deletion of a backup concerns.
	Repository RepositoryName `json:"repository,omitempty"`
	// Object is what a restore-object brings back.
	Object *ObjectRestore `json:"object,omitempty"`
	// NoRoomOn is the instance on which the previous attempt of a drill has lacked disk space.
	NoRoomOn string `json:"noRoomOn,omitempty"`

	Phase    OperationPhase `json:"phase"`
	Instance string         `json:"instance,omitempty"` // whose host does the work, and may report on it
	Step     string         `json:"step,omitempty"`     // what is being done, such as "copying the data"
	Progress Progress       `json:"progress,omitzero"`  // of the step
	Wait     *Wait          `json:"wait,omitempty"`     // why it does not proceed
	Result   string         `json:"result,omitempty"`   // what it has achieved, once it has succeeded in whole or in part
	Error    *Error         `json:"error,omitempty"`    // why it has failed or was canceled
	// Findings is what its drill or restore has found wrong in a repository.
	Findings RestoreFindings `json:"findings,omitzero"`

	Attempts int       `json:"attempts,omitempty"` // how often it has begun to run
	Created  time.Time `json:"created"`
	Started  time.Time `json:"started,omitzero"` // when it last began to run
	Finished time.Time `json:"finished,omitzero"`
	Index    uint64    `json:"index"`    // store index of its creation
	Revision uint64    `json:"revision"` // store index of the last change, for compare-and-set
}

// Active reports whether op exists and has not ended.
func (op Operation) Active() bool { return op.Phase == OpPending || op.Phase == OpRunning }

// Queued reports whether op waits for another operation. It cannot run until the store has cleared that wait.
func (op Operation) Queued() bool { return op.Wait != nil && op.Wait.For == WaitOperation }

// Scheduled reports whether op waits for the time that an operator has chosen.
func (op Operation) Scheduled() bool { return op.Wait != nil && op.Wait.For == WaitSchedule }

// Run returns op as running the step that the arguments describe.
func (op Operation) Run(format string, args ...any) Operation {
	op.Phase = OpRunning
	op.Wait = nil
	op.Step = fmt.Sprintf(format, args...)
	return op
}

// Await returns op as waiting. The arguments complete a sentence whose subject is the operation.
func (op Operation) Await(cause WaitCause, format string, args ...any) Operation {
	op.Wait = &Wait{For: cause, Message: fmt.Sprintf("%.1200s", fmt.Sprintf(format, args...))}
	op.Progress = Progress{}
	return op
}

// AwaitRetry is like Await, after an attempt that has failed for the given reasons.
func (op Operation) AwaitRetry(cause WaitCause, reasons []ErrorReason, format string, args ...any) Operation {
	op = op.Await(cause, format, args...)
	op.Wait.Failed = true
	op.Wait.Reasons = ReasonsOf(&Error{Reasons: reasons}) // a heartbeat may have any number of them
	return op
}

// WithFindings returns op with the findings of its latest attempt, or unchanged if there are none.
func (op Operation) WithFindings(found RestoreFindings) Operation {
	if found := found.Bounded(); !found.IsZero() {
		op.Findings = found
	}
	return op
}

// Succeed returns op as succeeded, with the result that the arguments describe.
func (op Operation) Succeed(format string, args ...any) Operation {
	op.Phase = OpSucceeded
	op.Result = fmt.Sprintf(format, args...)
	return op
}

// Fail returns op as failed. The code of err determines the exit status of a command that waits for op.
func (op Operation) Fail(err error) Operation {
	op.Phase = OpFailed
	op.Error = AsError(err)
	return op
}

// Cancel returns op as canceled, for the reason that the arguments describe.
func (op Operation) Cancel(format string, args ...any) Operation {
	op.Phase = OpCanceled
	op.Error = Errorf(CodeConflict, format, args...)
	return op
}

// Unfinished returns the error of a command that does not wait until op can go on. op must have a Wait.
// The error is FromJob if an attempt has failed, and otherwise has the reason ErrPending.
func (op Operation) Unfinished() error {
	e := Errorf(CodeRefused, "the %s of %s %s", op.Kind, op.Cluster, op.Wait.Message).
		WithReasons(op.Wait.Reasons...).
		WithHint("operation %d continues; pgctl status %s shows how to proceed", op.ID, op.Cluster)
	if op.Wait.Failed {
		e.FromJob = true
		return e
	}
	return e.WithReasons(ErrPending)
}

// Err returns the error of a command that has waited for op, or nil unless op has failed or was canceled. Work that has
// failed with CodeRefused is FromJob, so that nobody takes it for a request that has changed nothing.
func (op Operation) Err() error {
	switch {
	case op.Error == nil:
		return nil
	case op.Phase == OpCanceled:
		return AsError(fmt.Errorf("the %s of %s was canceled: %w", op.Kind, op.Cluster, op.Error))
	case op.Error.Is(ErrPending), op.Error.Is(ErrIncomplete):
		return op.Error
	}

	e := AsError(fmt.Errorf("the %s of %s failed: %w", op.Kind, op.Cluster, op.Error))
	e.FromJob = e.FromJob || e.Code == CodeRefused
	return e
}

// String returns a phrase such as "operation 12 (backup)".
func (op Operation) String() string { return fmt.Sprintf("operation %d (%s)", op.ID, op.Kind) }

// Describe returns what op is doing or waiting for, or how it has ended.
func (op Operation) Describe() string {
	switch {
	case op.Error != nil:
		return op.Error.Error()
	case !op.Active():
		return op.Result
	case op.Wait != nil:
		return op.Wait.Message
	case op.Progress.Done > 0:
		return op.Step + ": " + op.Progress.String()
	}
	return cmp.Or(op.Step, "about to begin")
}

// Progress measures a step in bytes. The worker reports Done and Total, and the store derives the rest.
type Progress struct {
	Done        int64     `json:"done"`
	Total       int64     `json:"total,omitempty"`       // an estimate; 0 if unknown
	Rate        int64     `json:"rate,omitempty"`        // bytes per second
	SecondsLeft int64     `json:"secondsLeft,omitempty"` // 0 if unknown
	At          time.Time `json:"at,omitzero"`           // when Done was reported
}

// rateWindow is the time constant with which Progress.Rate follows a change of speed.
const rateWindow = 20 * time.Second

// Next returns the progress after a report at the given time. The rate is a moving average, weighted by the time
// between reports.
func (p Progress) Next(done, total int64, at time.Time) Progress {
	next := Progress{Done: done, Total: total, At: at}
	elapsed := at.Sub(p.At).Seconds()
	if p.At.IsZero() || elapsed <= 0 || done < p.Done {
		return next
	}

	next.Rate = int64(min(float64(done-p.Done)/elapsed, 1<<50))
	if p.Rate > 0 {
		next.Rate = p.Rate + int64(float64(next.Rate-p.Rate)*min(elapsed/rateWindow.Seconds(), 1))
	}

	if next.Rate > 0 && total > done {
		next.SecondsLeft = (total-done)/next.Rate + 1
	}
	return next
}

// String returns a phrase such as "512 MiB of 2048 MiB, 64 MiB/s, 25s left".
func (p Progress) String() string {
	text := FormatBytes(p.Done)
	if p.Total >= p.Done {
		text += " of " + FormatBytes(p.Total)
	}
	if p.Rate > 0 {
		text += ", " + FormatBytes(p.Rate) + "/s"
	}
	if p.SecondsLeft > 0 {
		text += fmt.Sprintf(", %s left", time.Duration(p.SecondsLeft)*time.Second)
	}
	return text
}
