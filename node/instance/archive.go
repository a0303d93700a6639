package instance

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
)

const (
	archiveStallTimeout = time.Minute        // without progress, if archive_command reported no error
	archiveErrorTimeout = 5 * time.Second    // without progress after an error; PostgreSQL tries 3 times in 2 s
	diskFullCritical    = time.Hour          // a backlog that fills the disk sooner is an error
	diskFullHorizon     = 7 * 24 * time.Hour // longer forecasts are not shown
	restoreStallTimeout = 20 * time.Second   // how long a standby waits for WAL from the archive
)

const unknownArchiveError = "see the PostgreSQL log"

// archiver monitors WAL archiving and keeps the archive complete across a promotion.
type archiver struct {
	env
	wokenAt time.Duration // used only by Reconcile

	mu    sync.Mutex
	state archiveState
}

// archiveState is reset by a promotion.
type archiveState struct {
	// On a primary:
	repository, command archiveHealth // zero for a destination that the cluster lacks
	shared              bool          // it has both
	archived            model.LSN     // up to which all destinations have the WAL; 0 if unknown

	// On a standby:
	primaryArchived model.LSN // archive position in the primary's last heartbeat; 0 if unknown
	replayed        model.LSN
	replayedAt      time.Duration // when replay last advanced or a WAL receiver ran
}

// archiveErrorFile returns the file in which archive_command leaves its last error.
func archiveErrorFile(pg *control.Instance) string {
	return filepath.Join(filepath.Dir(pg.ServerLog()), "archive.failed")
}

// scanBacklog measures the WAL that a primary has yet to archive.
func (a *archiver) scanBacklog(spec model.ClusterSpec, now time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := &a.state
	if !spec.ArchiveMode() {
		*s = archiveState{}
		return
	}

	s.shared = spec.ArchivesWAL() && spec.ArchiveCommand != ""
	s.archived = archive.OpenEnded
	scan := func(h *archiveHealth, used bool, to archive.Destination, errorFile string) {
		if !used {
			*h = archiveHealth{}
			return
		}
		backlog := to.Backlog(a.pg.Files(), a.pg.PGData())
		message, reasons := a.lastError(errorFile)
		h.update(now, backlog, message)
		h.reasons = reasons
		s.archived = min(s.archived, h.backlog.From)
	}
	scan(&s.repository, spec.ArchivesWAL(), archive.ToRepository, archiveErrorFile(a.pg))
	scan(&s.command, spec.ArchiveCommand != "", archive.ToCommand, archive.CommandErrorFile(archiveErrorFile(a.pg)))
}

// lastError reads a file that exists only after a failure. It is empty while it is being written, and on a full disk.
func (a *archiver) lastError(file string) (message string, reasons []model.ErrorReason) {
	line, err := a.pg.Files().ReadFilePrefix(file, process.MaxFailureLine)
	if err != nil {
		return "", nil
	}

	failure, ok := process.ParseFailure(line)
	if !ok {
		return unknownArchiveError, nil
	}
	return cmp.Or(failure.Error(), unknownArchiveError), failure.Reasons
}

// describe sets the position up to which WAL is archived, and any failures.
func (a *archiver) describe(d *model.InstanceDetails) {
	a.mu.Lock()
	defer a.mu.Unlock()
	d.Archived = a.state.archived
	d.ArchiveError = a.state.repository.failure
	if d.ArchiveError != "" {
		d.ArchiveErrorReasons = a.state.repository.reasons
	}
	d.ArchiveCommandError = a.state.command.failure
	d.ArchiveCommandPending = a.state.command.backlog.Files
}

func (a *archiver) isFailing() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.state.repository.failure != "" || a.state.command.failure != ""
}

// hasBacklog reports whether WAL is piling up: more than much bytes of it, or several files while archiving fails.
func (a *archiver) hasBacklog(much int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := &a.state
	return s.repository.isStuck() || s.command.isStuck() || max(s.repository.backlog.Bytes, s.command.backlog.Bytes) > much
}

// abandon gives up the backlog of a destination that fails. The check of the repository later records a gap there,
// which causes a new backup.
func (a *archiver) abandon(to archive.Destination) error {
	h := &a.state.repository
	kind := model.EventArchiveAbandoned
	what := "unarchived WAL"
	if to == archive.ToCommand {
		h = &a.state.command
		kind = model.EventArchiveCommandGap
		what = "the WAL for the team's archive command"
	}

	a.mu.Lock()
	if !h.isStuck() {
		a.mu.Unlock()
		return nil
	}

	names, err := to.Abandon(a.pg.Files(), a.pg.PGData(), a.state.shared)
	h.backlog = to.Backlog(a.pg.Files(), a.pg.PGData()) // or it would count as progress
	isNews := len(names) > 0 && h.abandonedAt <= h.emptyAt
	if isNews {
		h.abandonedAt = a.now()
	}
	a.mu.Unlock()

	if isNews {
		a.eventf(model.SeverityError, kind, "%s gives up %s from %s on, to keep writing; "+
			"no restore will reach the time from there to the next backup", a.self.Name, what, names[0])
	}
	return err
}

func (a *archiver) setPrimaryArchived(lsn model.LSN) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.state.primaryArchived = lsn
}

// trackReplay records a standby's replay position and reports whether it has advanced or streamed within
// restoreStallTimeout. Until then the archive may still supply WAL that the primary has removed.
func (a *archiver) trackReplay(replayed model.LSN, streaming bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := &a.state
	now := a.now()
	if streaming || replayed != s.replayed || s.replayedAt == 0 {
		s.replayed = replayed
		s.replayedAt = now
	}
	return now-s.replayedAt < restoreStallTimeout
}

// prepareForPromotion queues the WAL that the previous primary may not have archived. A failure does not prevent the
// promotion; the check of the repository finds any gap.
func (a *archiver) prepareForPromotion(task node.Task) {
	if !task.Cluster.Spec.ArchiveMode() {
		return
	}

	end := task.View.Postgres.Position
	if !end.Known() {
		end = model.Position{Timeline: task.View.Postgres.Timeline, LSN: task.View.Postgres.Replayed}
	}
	a.mu.Lock()
	archived := a.state.primaryArchived
	a.mu.Unlock()

	history, err := a.pg.History(end.Timeline)
	if err == nil {
		history = append(history, model.TimelineSwitch{Timeline: end.Timeline, End: end.LSN})
		err = archive.Requeue(a.pg.Files(), a.pg.PGData(), history, archived)
	}
	if err != nil {
		a.log.Warn("failed to queue the WAL of the previous primary for archiving", "from", archived, "error", err)
	}
	if task.Cluster.Spec.ArchiveCommand != "" { // pgctl cannot check that archive
		oldest, _ := a.pg.WALRange()
		lacksUnarchivedWAL := archived != 0 && archived < oldest
		if err != nil || lacksUnarchivedWAL {
			a.eventf(model.SeverityError, model.EventArchiveCommandGap,
				"%s cannot give the archive command all WAL from %s on, "+
					"which the previous primary may not have archived; take a new backup with the team's tool", a.self.Name, archived)
		}
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.state = archiveState{}
}

// Reconcile records events when archiving fails and when it recovers, and has a failing archiver retry.
func (a *archiver) Reconcile(context.Context, node.Task) error {
	a.mu.Lock()
	repositoryChanged := a.state.repository.updateReported()
	commandChanged := a.state.command.updateReported()
	s := a.state
	a.mu.Unlock()

	if now := a.now(); s.repository.retryDue(now, a.wokenAt) || s.command.retryDue(now, a.wokenAt) {
		a.wokenAt = now
		a.pg.Processes.WakeArchiver(a.pg.PGData())
	}

	if repositoryChanged {
		a.announce(&s.repository, "WAL archiving", model.EventArchiveFailing, model.EventArchiveRecovered)
	}
	if commandChanged {
		a.announce(&s.command, "the team's archive command", model.EventArchiveCommandFailing,
			model.EventArchiveCommandRecovered)
	}
	return nil
}

// announce records an event of the kind failing or recovered.
func (a *archiver) announce(h *archiveHealth, subject string, failing, recovered model.EventKind) {
	if h.reported == "" {
		a.eventf(model.SeverityInfo, recovered, "%s on %s has recovered", subject, a.self.Name)
		return
	}
	a.eventf(h.reported, failing, "%s on %s is failing: %s", subject, a.self.Name, h.failure)
}

// updateReported brings h.reported up to date, and reports whether that has changed it.
func (h *archiveHealth) updateReported() bool {
	var severity model.Severity
	switch {
	case h.critical:
		severity = model.SeverityError
	case h.failure != "":
		severity = model.SeverityWarning
	case h.lastFailed: // the backlog has shrunk, but not because it was archived
		return false
	}
	if severity == h.reported || (severity != "" && h.reported == model.SeverityError) {
		return false
	}

	h.reported = severity
	return true
}

// archiveHealth derives the health of archiving from successive samples of the backlog.
type archiveHealth struct {
	backlog    archive.Backlog
	progressAt time.Duration       // when a file was last archived or the backlog was empty
	emptyAt    time.Duration       // when the backlog was last empty
	failure    string              // empty while archiving keeps up
	critical   bool                // the backlog will fill the disk within diskFullCritical
	lastFailed bool                // archive_command has not succeeded since its last failure
	reasons    []model.ErrorReason // of that failure

	abandonedAt time.Duration  // when WAL was first given up in the latest outage
	reported    model.Severity // of the ongoing failure, if any
}

func (h *archiveHealth) isStuck() bool { return h.failure != "" && h.backlog.Files > 2 }

// retryDue reports whether a failing archiver should try again. The pause is a quarter of the outage so far, so a short
// one does not hold up the archive for the minute that PostgreSQL would wait, and a long one does not flood its log.
func (h *archiveHealth) retryDue(now, last time.Duration) bool {
	return h.failure != "" && now-last >= max(2*time.Second, (now-h.progressAt)/4)
}

// update adds a sample. lastError is the error of the last archive_command, if it failed.
func (h *archiveHealth) update(now time.Duration, b archive.Backlog, lastError string) {
	if b.Files == 0 || h.emptyAt == 0 {
		h.emptyAt = now
		h.progressAt = now
	}
	if b.Files < h.backlog.Files || b.From > h.backlog.From {
		h.progressAt = now
	}

	stalled := now - h.progressAt
	fullIn := diskFullHorizon
	if growing := now - h.emptyAt; growing > archiveStallTimeout { // a shorter period gives no reliable rate
		fullIn = time.Duration(min(float64(diskFullHorizon), float64(growing)*float64(b.Free)/float64(max(b.Bytes, 1))))
	}

	h.backlog = b
	h.lastFailed = lastError != ""
	h.failure = ""
	h.critical = fullIn < diskFullCritical
	switch {
	case stalled >= archiveStallTimeout || (stalled >= archiveErrorTimeout && lastError != ""):
		h.failure = "no WAL archived for " + stalled.Truncate(time.Second).String()
	case h.critical:
		h.failure = "WAL is archived more slowly than it is written"
	default:
		return
	}

	h.failure += fmt.Sprintf("; %d files (%s) pending; %.300s",
		b.Files, model.FormatBytes(b.Bytes), cmp.Or(lastError, unknownArchiveError))
	if fullIn < diskFullHorizon {
		h.failure += "; at this rate the disk will be full in " + disk.FormatForecast(fullIn)
	}
}

// restoreReconciler enables restore_command on a standby only while the primary has removed WAL that it needs.
// Otherwise PostgreSQL would run the command whenever streaming stops, including during an election.
//
// The permission is part of the upstream. It therefore starts after the standby was checked against the primary's
// timeline history, is bounded by that history, and ends when the standby detaches to make a promise.
type restoreReconciler struct {
	state  *stateStore
	config *configurator
}

// Reconcile grants the permission when the standby has fallen behind and revokes it once it streams again.
func (r *restoreReconciler) Reconcile(ctx context.Context, task node.Task) error {
	observed := task.View.Postgres
	source := task.View.Source
	up := r.state.snapshot().runtime.Upstream
	if !task.Cluster.Spec.ArchivesWAL() || up == nil || up.Name != observed.Upstream {
		return nil
	}

	next := *up
	switch {
	case observed.Receiver != "":
		next.Restore = nil
	case source != nil && source.Incarnation == task.View.Leadership.Primary && observed.Replayed < source.OldestWAL:
		current := model.TimelineSwitch{Timeline: source.Timeline, End: archive.OpenEnded}
		next.Restore = append(slices.Clone(source.History), current)
	}
	if (next.Restore == nil) == (up.Restore == nil) {
		return nil
	}

	return r.config.update(ctx, func(rc *runtimeConfig) {
		if rc.Upstream == up { // unless a step has replaced it in the meantime
			rc.Upstream = &next
		}
	})
}

// maxErrorText is how much is read of a file in which restore_command has left its error, in bytes.
const maxErrorText = 4 << 10
