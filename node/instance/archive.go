package instance

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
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
	health   archiveHealth
	reported model.Severity // of the ongoing failure, if any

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
func (a *archiver) scanBacklog(archives bool, now time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !archives {
		a.state = archiveState{}
		return
	}

	// The file exists only after a failure. It is empty while it is being written, and on a full disk.
	var lastError string
	if text, err := a.pg.Files().ReadFilePrefix(archiveErrorFile(a.pg), maxErrorText); err == nil {
		lastError = cmp.Or(untrusted.Line(string(text)), unknownArchiveError)
	}
	a.state.health.update(now, archive.ReadBacklog(a.pg.Files(), a.pg.PGData()), lastError)
}

// status returns the position up to which WAL is archived, and a description of any failure.
func (a *archiver) status() (archived model.LSN, failure string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.state.health.backlog.From, a.state.health.failure
}

// hasBacklog reports whether WAL is piling up: more than much bytes of it, or several files while archiving fails.
func (a *archiver) hasBacklog(much int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	h := &a.state.health
	return h.isStuck() || h.backlog.Bytes > much
}

// abandon gives up the backlog if archiving fails. The survey of the repository later records the gap, which causes a
// new backup.
func (a *archiver) abandon() error {
	a.mu.Lock()
	h := &a.state.health
	if !h.isStuck() {
		a.mu.Unlock()
		return nil
	}

	names, err := archive.Abandon(a.pg.Files(), a.pg.PGData())
	h.backlog = archive.ReadBacklog(a.pg.Files(), a.pg.PGData()) // or it would count as progress
	isNews := len(names) > 0 && h.abandonedAt <= h.emptyAt
	if isNews {
		h.abandonedAt = a.now()
	}
	a.mu.Unlock()

	if isNews {
		a.eventf(model.SeverityError, "archive.abandoned", "%s gives up unarchived WAL from %s on, to keep writing; "+
			"no restore will reach the time from there to the next backup", a.self.Name, names[0])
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
// promotion; the survey of the repository finds any gap.
func (a *archiver) prepareForPromotion(task node.Task) {
	if !task.Cluster.Spec.ArchivesWAL() {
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

	a.mu.Lock()
	defer a.mu.Unlock()
	a.state = archiveState{}
}

// Reconcile records events when archiving fails and when it recovers, and has a failing archiver retry.
func (a *archiver) Reconcile(context.Context, node.Task) error {
	a.mu.Lock()
	isNews := a.state.updateReported()
	s := a.state
	a.mu.Unlock()

	if now := a.now(); s.health.retryDue(now, a.wokenAt) {
		a.wokenAt = now
		a.pg.Processes.WakeArchiver(a.pg.PGData())
	}

	switch {
	case !isNews:
	case s.reported == "":
		a.eventf(model.SeverityInfo, "archive.recovered", "WAL archiving on %s has recovered", a.self.Name)
	default:
		a.eventf(s.reported, "archive.failing", "WAL archiving on %s is failing: %s", a.self.Name, s.health.failure)
	}
	return nil
}

// updateReported brings s.reported up to date, and reports whether that has changed it.
func (s *archiveState) updateReported() bool {
	var severity model.Severity
	switch {
	case s.health.critical:
		severity = model.SeverityError
	case s.health.failure != "":
		severity = model.SeverityWarning
	case s.health.lastFailed: // the backlog has shrunk, but not because it was archived
		return false
	}
	if severity == s.reported || severity != "" && s.reported == model.SeverityError {
		return false
	}

	s.reported = severity
	return true
}

// archiveHealth derives the health of archiving from successive samples of the backlog.
type archiveHealth struct {
	backlog    archive.Backlog
	progressAt time.Duration // when a file was last archived or the backlog was empty
	emptyAt    time.Duration // when the backlog was last empty
	failure    string        // empty while archiving keeps up
	critical   bool          // the backlog will fill the disk within diskFullCritical
	lastFailed bool          // archive_command has not succeeded since its last failure

	abandonedAt time.Duration // when WAL was first given up in the latest outage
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
	case stalled >= archiveStallTimeout || stalled >= archiveErrorTimeout && lastError != "":
		h.failure = "no WAL archived for " + stalled.Truncate(time.Second).String()
	case h.critical:
		h.failure = "WAL is archived more slowly than it is written"
	default:
		return
	}

	h.failure += fmt.Sprintf("; %d files (%s) pending; %.300s",
		b.Files, model.FormatBytes(b.Bytes), cmp.Or(lastError, unknownArchiveError))
	if fullIn < diskFullHorizon {
		h.failure += "; at this rate the disk will be full in " + formatForecast(fullIn)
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

// maxErrorText is how much is read of a file in which archive_command or restore_command has left its error, in bytes.
const maxErrorText = 4 << 10
