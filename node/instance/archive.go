package instance

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/archive"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

const (
	archiveSlow   = time.Minute     // without progress, and without a complaint
	archiveFails  = 5 * time.Second // without progress, after a complaint: PostgreSQL tries three times within two
	diskSoonFull  = time.Hour
	diskFar       = 7 * 24 * time.Hour // nobody needs to know
	restoreWithin = 20 * time.Second   // an archive has time to give a standby what its leader has let go of
)

// archiving is what is known about the archive.
type archiving struct {
	// of a leader
	backlog  archive.Backlog
	moved    time.Duration     // something was archived last, or nothing waited
	clear    time.Duration     // nothing waited last
	trouble  string            // why its log is not archived, or not in time
	soonFull bool              // and its disk will be full
	hole     string            // what the archive may lack since it leads; told once
	former   model.Incarnation // who led before, until it was looked how far that one had archived
	oldest   model.LSN         // and from where on this one had its log then

	// of a standby
	until model.LSN     // up to here its leader has archived, as last heard; 0: unknown
	at    model.LSN     // up to here it has replayed
	since time.Duration // and since then nothing more came
}

// archiveSettings has a server archive once it leads and is open, and restore while that is permitted. The caller
// holds mu.
func (s *localServer) archiveSettings(settings *config.Settings, folder string) error {
	if folder == "" || s.local.SystemID == "" {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	folder = filepath.Join(folder, s.self.Cluster, s.local.SystemID)
	settings.Archive = true
	if s.runtimeConfig.Open && s.runtimeConfig.Leads {
		settings.ArchiveCommand = shell(program, "wal", "push", "--to", folder, "--complaint", s.complaint()) + " %p"
	}
	if up := s.runtimeConfig.Upstream; up != nil && up.Restore != nil {
		settings.RestoreCommand = shell(program, "wal", "get", "--from", folder, "--permit", s.pg.RestorePermit()) + " %f %p"
	}
	return nil
}

// shell quotes words for a command of PostgreSQL.
func shell(words ...string) string {
	for i, w := range words {
		words[i] = "'" + strings.NewReplacer("'", `'\''`, "%", "%%").Replace(w) + "'"
	}
	return strings.Join(words, " ")
}

// permitRestore makes what a standby may take from the archive what the posture says, before the files say so.
func (s *localServer) permitRestore() error {
	s.mu.Lock()
	up := s.runtimeConfig.Upstream
	s.mu.Unlock()
	if up == nil && planted.RestoreCommandOn.On() {
		return nil
	}
	if up == nil {
		return s.pg.PermitRestore(nil)
	}
	return s.pg.PermitRestore(up.Restore)
}

// complaint is the file in which the archive command leaves what went wrong last.
func (s *localServer) complaint() string { return filepath.Join(s.pg.Dir(), "archive.failed") }

// lookAtBacklog looks how far a leader's archive is. The caller holds mu.
func (s *localServer) lookAtBacklog(now time.Duration) {
	if s.cluster.Spec.Archive.Dir == "" {
		s.archive = archiving{}
		return
	}
	said, _ := control.ReadPlain(s.complaint()) // there is none unless an attempt failed
	s.archive.look(now, archive.Look(s.pg.PGData()), string(said))
}

// look judges a backlog; said is what the last attempt complained of.
func (a *archiving) look(now time.Duration, b archive.Backlog, said string) {
	if b.Files == 0 || a.clear == 0 {
		a.clear, a.moved = now, now
	}
	if b.Files < a.backlog.Files || b.From > a.backlog.From {
		a.moved = now
	}
	a.backlog, a.trouble, a.soonFull = b, "", false
	idle, full := now-a.moved, diskFar
	if grown := now - a.clear; grown > archiveSlow { // a moment says nothing about the pace
		full = time.Duration(min(float64(diskFar), float64(grown)*float64(b.Free)/float64(max(b.Bytes, 1))))
	}
	a.soonFull = full < diskSoonFull
	switch {
	case idle >= archiveSlow || idle >= archiveFails && said != "":
		a.trouble = "nothing was archived for " + idle.Truncate(time.Second).String()
	case a.soonFull:
		a.trouble = "it is archived more slowly than it is written"
	default:
		return
	}
	if said == "" {
		said = "the server's log may say why"
	}
	a.trouble += fmt.Sprintf("; %d files (%s) wait; %.300s", b.Files, model.FormatBytes(b.Bytes), said)
	if full < diskFar {
		a.trouble += "; at this pace the disk is full in " + full.Truncate(time.Minute).String()
	}
}

// tendArchive tells when archiving fails, and when it works again.
func (s *localServer) tendArchive() {
	s.mu.Lock()
	a := s.archive
	s.archive.hole, s.archive.former = "", ""
	s.mu.Unlock()
	if a.former != "" {
		for _, live := range s.deps.LiveStatus(s.self.Cluster) {
			if live.Incarnation == a.former && live.Archived > 0 && live.Archived < a.oldest {
				a.hole = fmt.Sprintf("the log from %s to %s: %s had not archived it, and %s never had it", live.Archived, a.oldest, live.Instance, s.self.Name)
			}
		}
	}
	if a.hole != "" {
		s.note(model.SeverityError, "archive.hole", "the archive may lack %s; make a new base backup", a.hole)
	}
	now := model.Severity("")
	switch {
	case a.soonFull:
		now = model.SeverityError
	case a.trouble != "":
		now = model.SeverityWarning
	}
	if was := s.tended.archive; now == was || now != "" && was == model.SeverityError {
		return
	}
	s.tended.archive = now
	if now == "" {
		s.note(model.SeverityInfo, "archive.works", "the log of %s is archived again", s.self.Name)
		return
	}
	s.note(now, "archive.fails", "the log of %s is not archived: %s", s.self.Name, a.trouble)
}

// archiveAgain has this instance archive, once it leads, what its former leader may not have archived. That fails
// without keeping it from leading.
func (s *localServer) archiveAgain(task node.Task) {
	if task.Cluster.Spec.Archive.Dir == "" {
		return
	}
	end := task.View.Server.Position
	if !end.Known() {
		end = model.Position{Timeline: task.View.Server.Timeline, LSN: task.View.Server.Replayed}
	}
	s.mu.Lock()
	until := s.archive.until
	s.mu.Unlock()
	next := archiving{former: task.View.Leadership.Rule.Primary}
	next.oldest, _ = s.pg.KeptLog()
	h, err := s.pg.History(end.Timeline)
	if err == nil {
		err = archive.Again(s.pg.PGData(), append(h, model.TimelineSwitch{Timeline: end.Timeline, End: end.LSN}), until)
	}
	if err != nil {
		next.hole = fmt.Sprintf("log from %s on: %v", until, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.archive = next
}

// mayRestore says whether an archive may still give a standby what its leader has let go of. The caller holds mu.
func (s *localServer) mayRestore(replayed model.LSN, receives bool) bool {
	now := s.deps.Clock()
	if a := &s.archive; receives || replayed != a.at || a.since == 0 {
		a.at, a.since = replayed, now
	}
	return s.cluster.Spec.Archive.Dir != "" && now-s.archive.since < restoreWithin
}

// restore permits a standby to take log from the archive: only after it was compared with its leader, whose history
// bounds what it gets, only while the leader has let go of what it needs, and not beyond a pledge, which ends its
// having an upstream. At all other times PostgreSQL would start a program whenever nothing comes, also in an election.
func (s *localServer) restore(ctx context.Context, task node.Task) error {
	server, source := task.View.Server, task.View.Source
	s.mu.Lock()
	up := s.runtimeConfig.Upstream
	s.mu.Unlock()
	if task.Cluster.Spec.Archive.Dir == "" || up == nil || up.Name != server.Upstream {
		return nil
	}
	next := *up
	switch {
	case server.Receiver != "":
		next.Restore = nil
	case source != nil && source.Incarnation == task.View.Leadership.Primary && server.Replayed < source.Oldest:
		next.Restore = append(slices.Clone(source.History), model.TimelineSwitch{Timeline: source.Timeline, End: archive.Open})
	}
	if (next.Restore == nil) == (up.Restore == nil) {
		return nil
	}
	return s.assume(ctx, func(p *runtimeConfig) {
		if p.Upstream == up { // or a step was sooner
			p.Upstream = &next
		}
	})
}

// advanceSlots lets go of log that the other members have already, as far as is heard of them, and of what the leader
// has archived: whoever leads next goes on from there.
func (s *localServer) advanceSlots(ctx context.Context, task node.Task) error {
	have, err := s.pg.Slots(ctx)
	if err != nil {
		return err
	}
	for _, live := range s.deps.LiveStatus(s.self.Cluster) {
		to := min(live.LSN, task.View.Server.Replayed)
		if live.Incarnation == task.View.Leadership.Primary && task.Cluster.Spec.Archive.Dir != "" {
			to = min(to, live.Archived)
			s.mu.Lock()
			s.archive.until = live.Archived
			s.mu.Unlock()
		}
		if kept, ours := have[live.Incarnation]; ours && to > kept && task.View.Server.Directory == ha.ReadyDirectory {
			if err := s.pg.AdvanceSlot(ctx, live.Incarnation, to); err != nil {
				return err
			}
		}
	}
	return nil
}
