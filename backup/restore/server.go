package restore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/wal"
)

// server is the temporary PostgreSQL that recovers a backup.
type server struct {
	dir      string // of its socket
	cmd      *exec.Cmd
	promoted chan struct{}
	exited   chan struct{}
	restored func(segment string) // is called for each segment that restore_command has fetched
	waiter   *repository.Waiter

	wal     archive.WAL       // what restore_command reads
	source  map[string]string // the settings in the base backup
	partial bool              // most databases are holes

	redoBegan time.Time // valid once it is promoted

	// From its log; valid once it has exited.
	err      error
	failures []string
	unread   string // the file at which restore_command has aborted recovery
	commit   string
	atTarget bool // it has shut down because recovery had reached the target
}

// newServer returns a server that is not started yet, and adds its socket to the settings.
func (p replayer) newServer(settings map[string]string) *server {
	s := &server{
		wal:      p.wal,
		partial:  p.partial,
		promoted: make(chan struct{}),
		exited:   make(chan struct{}),
		restored: func(string) {},
		waiter:   p.waiter,
	}
	// The working directory is private and is removed with the job, but its real path may be too long for a socket.
	s.dir = fmt.Sprintf("/proc/%d/cwd", os.Getpid())
	settings["unix_socket_directories"] = s.dir
	settings["unix_socket_permissions"] = "0700"
	return s
}

// startRecovery starts PostgreSQL on the base backup in p.dataDir.
func (p replayer) startRecovery(ctx context.Context) (*server, error) {
	settings, source, err := p.sandboxSettings(ctx)
	if err != nil {
		return nil, err
	}

	s := p.newServer(settings)
	s.source = source
	m := datacopy.Meter{Report: p.report, Step: stepReplay, OfWAL: true, Total: int64(p.stop.End - p.backup.Start)}
	start, err := p.startOfRedo(ctx)
	if err != nil {
		return nil, err
	}
	feeder := startFeeder(p.spool, p.route, start, p.budget().Prefetch())
	s.restored = func(segment string) {
		feeder.restored(segment)
		m.Add(p.wal.SegmentSize)
	}

	maps.Copy(settings, p.recoverySettings())
	if p.unpromoted {
		settings["recovery_target_action"] = "shutdown"
	}
	if p.followed {
		if err := p.limitForStandbys(ctx, settings); err != nil {
			return nil, err
		}
	}
	if err := configureRecovery(p.dataDir, settings); err != nil {
		return nil, err
	}
	return s, s.start(ctx, p.Bin, p.dataDir)
}

// startOfRedo returns where the recovery will begin. That of a head start goes on from its last restartpoint.
func (p replayer) startOfRedo(ctx context.Context) (model.LSN, error) {
	if _, err := os.Stat(filepath.Join(p.dataDir, "backup_label")); err == nil {
		return p.backup.Start, nil
	}
	data, err := control.ReadControlData(ctx, p.Bin, p.dataDir)
	return data.Redo, err
}

// configureRecovery replaces the configuration in a base backup, which is the source's and may be torn.
func configureRecovery(pgdata string, settings map[string]string) (err error) {
	var conf string
	for name, value := range settings {
		conf += config.Line(name, value)
	}
	files := map[string]string{
		"postgresql.conf":      conf,
		"postgresql.auto.conf": "",
		"pg_hba.conf":          "local all all trust\n",
		"pg_ident.conf":        "",
		"recovery.signal":      "",
	}

	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(pgdata, name), []byte(text), 0o600))
	}
	return errors.Join(err, os.RemoveAll(filepath.Join(pgdata, "standby.signal")),
		os.MkdirAll(filepath.Join(pgdata, NotesDir), 0o700))
}

func (s *server) start(ctx context.Context, bin, pgdata string) error {
	s.redoBegan = time.Now() // in case it does not log that
	// See replayer.sync. As an option, the setting cannot outlast this server.
	s.cmd = exec.CommandContext(ctx, filepath.Join(bin, "postgres"), "-D", pgdata, "-c", "fsync=off")
	s.cmd.Cancel = func() error { return s.cmd.Process.Signal(syscall.SIGQUIT) }
	log, err := s.cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := s.cmd.Start(); err != nil {
		return err
	}

	go func() {
		defer close(s.exited)
		s.readLog(log)
		s.err = s.cmd.Wait()
	}()
	return nil
}

var (
	commitPattern  = regexp.MustCompile(`LOG:  last completed transaction was at log time (.*)`)
	segmentPattern = regexp.MustCompile(`LOG:  restored log file "(\w+)" from archive`) // other files have a suffix
	unreadPattern  = regexp.MustCompile(`FATAL:  could not restore file "(\w+)" from archive`)
	failurePattern = regexp.MustCompile(`(?:FATAL:  |PANIC:  |^pgctl: |^error: )(.*)`)
)

// WaitingPrefix begins a line in which restore_command says why it waits for the repository.
const WaitingPrefix = "pgctl waits: "

func (s *server) readLog(log io.Reader) {
	defer s.waiter.Waiting(nil)
	promoted := s.promoted
	lines := bufio.NewScanner(log)
	for lines.Scan() {
		line := lines.Text()
		if m := commitPattern.FindStringSubmatch(line); m != nil {
			s.commit = m[1]
		}
		if promoted != nil && strings.Contains(line, "LOG:  redo starts at ") {
			s.redoBegan = time.Now()
		}
		if m := segmentPattern.FindStringSubmatch(line); m != nil && promoted != nil {
			s.waiter.Waiting(nil)
			s.restored(m[1])
		}
		if cause, ok := strings.CutPrefix(line, WaitingPrefix); ok {
			s.waiter.Waiting(errors.New(cause))
		}
		if m := unreadPattern.FindStringSubmatch(line); m != nil {
			s.unread = m[1]
		}
		if m := failurePattern.FindStringSubmatch(line); m != nil && len(s.failures) < 3 {
			s.failures = append(s.failures, redact.Text(m[1]))
		}
		if strings.HasSuffix(line, "LOG:  shutdown at recovery target") {
			s.atTarget = true
		}
		if promoted != nil && strings.HasSuffix(line, "LOG:  database system is ready to accept connections") {
			close(promoted)
			promoted = nil
		}
	}
	_, _ = io.Copy(io.Discard, log) // after an overlong line
}

func (s *server) awaitPromotion(ctx context.Context) error {
	select {
	case <-s.promoted:
		return nil
	case <-s.exited:
		return s.recoveryError(ctx)
	}
}

// awaitShutdown is like awaitPromotion for a recovery that ends with a shutdown.
func (s *server) awaitShutdown(ctx context.Context) error {
	<-s.exited
	if s.atTarget && s.err == nil {
		return ctx.Err()
	}
	return s.recoveryError(ctx)
}

func (s *server) recoveryError(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := s.checkUnread(); errors.Is(err, model.ErrDamaged) {
		return fmt.Errorf("recovery failed: %w", err)
	}
	return fmt.Errorf("recovery failed: %s (%w)", strings.Join(s.failures, "; "), s.err)
}

// checkUnread reads the segment again at which restore_command has failed, if any. That command's error has passed
// through PostgreSQL's log, and lost its type there.
func (s *server) checkUnread() error {
	file := wal.ParseName(s.unread)
	if file.Kind != wal.Segment || s.wal.Store == nil {
		return nil
	}
	return s.wal.CheckSegment(file.Start(s.wal.SegmentSize))
}

// stop shuts PostgreSQL down cleanly.
func (s *server) stop(ctx context.Context) error {
	_ = s.cmd.Process.Signal(syscall.SIGINT) // if it has exited, s.err says why
	<-s.exited
	if err := errors.Join(s.err, ctx.Err()); err != nil {
		return fmt.Errorf("stop PostgreSQL after recovery: %s (%w)", strings.Join(s.failures, "; "), err)
	}
	return nil
}

func (s *server) close() {
	_ = s.cmd.Process.Signal(syscall.SIGQUIT) // it has usually exited
	select {
	case <-s.exited:
	case <-time.After(10 * time.Second): // the daemon kills whatever remains
	}
}
