// Package control operates one local PostgreSQL instance: it creates, starts, stops, promotes, rewinds and
// observes it. Callers decide what to do; the operations here are safe to retry, and honor their context even
// if PostgreSQL hangs.
//
// "Fact P1" to "fact P12" refer to PostgreSQL behavior demonstrated in package facts.
package control

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/system/userfs"
)

// Processes manages operating system processes, either directly (process.Local) or through systemd. A process
// is identified by its PID and start time, so a reused PID is never signaled. Except in Start and StartJob,
// dir is a data directory.
type Processes interface {
	// Start starts a process that outlives the daemon, appending its output to the file log. The PID is 0 if
	// the process has already exited.
	Start(
		ctx context.Context, path string, args, env []string, dir, log string, as *syscall.Credential,
	) (pid int, started uint64, err error)
	// StartJob starts a process with low CPU and I/O priority that outlives the daemon. Its stdout and stderr share
	// the open file description of output.
	StartJob(
		ctx context.Context, path string, args, env []string, dir string, output *os.File, as *syscall.Credential,
	) error
	// StartUrgentJob is like StartJob with the normal priorities.
	StartUrgentJob(
		ctx context.Context, path string, args, env []string, dir string, output *os.File, as *syscall.Credential,
	) error
	// Find returns the postmaster of dir and the status line of postmaster.pid.
	Find(dir string) (pid int, started uint64, status string, running bool)
	// Alive reports whether the process is still running.
	Alive(pid int, started uint64) bool
	// Signal sends sig to the process. It returns os.ErrProcessDone if the process has exited.
	Signal(pid int, started uint64, sig syscall.Signal) error
	// Environment returns the initial environment of a process, or nil if it cannot be read.
	Environment(pid int) []string
	// Frozen reports whether the postmaster is suspended, as by SIGSTOP.
	Frozen(dir string) bool
	// Runnable reports whether a process of the instance is running or waiting for a CPU.
	Runnable(dir string) bool
	// TerminateConnecting signals backends that are still connecting, and so are not in pg_stat_activity, to exit. It
	// returns their start times by PID.
	TerminateConnecting(dir string) map[int]uint64
	// TerminateReceiver signals the WAL receiver to exit and returns its start time by PID.
	TerminateReceiver(dir string) map[int]uint64
	// TerminateOneSender does the same to one WAL sender of a role other than those spared.
	TerminateOneSender(dir string, spared []string) map[int]uint64
	// RecoveryActivity returns the segment that the startup process last read or waits for, its CPU time in clock
	// ticks, and whether a WAL receiver exists that is not streaming yet. segment is empty while WAL is
	// streaming.
	RecoveryActivity(dir string) (segment string, ticks uint64, hasReceiver bool)
	// TerminateArchiver signals the archiver and its archive_command to exit.
	TerminateArchiver(dir string)
	// WakeArchiver makes an archiver that has given up for a while try again.
	WakeArchiver(dir string)
	// AwaitExit waits for a process to exit. It returns false if waiting is unsupported or ctx is done.
	AwaitExit(ctx context.Context, pid int, started uint64) bool
	// Progress returns an I/O counter that changes while recovery or pg_rewind makes progress in dir.
	Progress(dir string) (bytes uint64)
	// KillAll kills the processes working in dir until none remain.
	KillAll(ctx context.Context, dir string) error
}

// Options identifies an instance and its location.
type Options struct {
	Data        string // storage root; the instance is in Data/instances/Name/Incarnation
	WALRoot     string // storage root of pg_wal; empty if that is in the data directory
	Name        string
	Cluster     string
	Incarnation model.Incarnation
	Version     model.PostgresVersion
	SocketDir   string // see Instance.Sockets; the socket path is limited to 107 bytes
	Port        int
	OtherPort   int          // see model.Cluster.OtherPort
	OSUser      string       // runs PostgreSQL if the daemon is root; defaults to "postgres"
	User        model.OSUser // replaces OSUser for a new incarnation; New sets it to that of an existing one
	CheckOnly   bool         // it has no data, and its tools check a user's input; under systemd they run in units
	Processes   Processes
	DiskProbes  *DiskProbes       // shared by the instances of a host; may be nil
	Groups      func() []uint32   // further groups of the postmaster; may be nil
	MoreSockets func() []string   // further socket directories, which Start prepares; may be nil
	OnRepair    func(what string) // called for each configuration repair; may be nil, must not block
	Log         *slog.Logger

	// DataLink returns the link by which the next postmaster is to know its data directory, or "". It may be nil.
	DataLink func() string
	// HostCertificates is model.ClusterSpec.HasHostCertificates. It may be nil.
	HostCertificates func() bool
}

// Instance is a PostgreSQL instance on this host. It is safe for concurrent use.
//
// Unless a method says otherwise, it fails in one of these ways and can be repeated:
//
//   - One that uses SQL returns the error of pgx, which wraps a *pgconn.PgError if PostgreSQL has answered, or
//     model.CodeConflict if the socket belongs to another data directory. Most share the agent's session, in which an
//     exchange times out after one second. A statement that has timed out may still take effect.
//   - One that changes files returns the error of the file system. Each file then has its old or its new contents.
//     Removing a missing file is no error.
//   - One that runs a PostgreSQL binary returns model.CodeUnavailable if that is missing, and otherwise an error with
//     its last messages.
type Instance struct {
	Options
	uid, gid   int                 // owner of files and processes
	credential *syscall.Credential // for child processes; nil to keep the daemon's user

	connLock chan struct{} // holds one token; receive it to use conn
	conn     *pgx.Conn     // the agent's persistent session

	identified *pgx.Conn // the session that has reported systemID; guarded by connLock
	systemID   string

	replayed model.Position // the last replay position whose timeline is known; guarded by connLock

	validConf atomic.Pointer[string] // last validated postgresql.conf, without generatedSettings
	validHBA  atomic.Pointer[string] // last validated pg_hba.conf and pg_ident.conf of the open instance

	loadedConf   atomic.Pointer[string] // "PID checksum" last verified by AwaitConfigLoaded; nil if unknown
	signaledConf atomic.Pointer[string] // checksum of the files at the last Reload; nil once they are rewritten

	defaultLocks atomic.Int64 // result of DefaultLocks; 0 until known

	onOtherPort atomic.Bool // the postmaster was started before a cutover

	noSpace       atomic.Pointer[spaceFailure] // set after a copy or restore ran out of space
	skipChecksums atomic.Bool                  // set after a base backup failed checksum verification

	diskProbe, loginProbe attempt
	query                 atomic.Pointer[attempt] // the latest of patientSession
}

// maxSocketPath is the size of sun_path without the terminating NUL.
const maxSocketPath = 107

// New returns a handle for an instance without touching its files. It fails if the incarnation is invalid,
// the OS user does not exist, or the socket path is too long.
func New(o Options) (*Instance, error) {
	if !o.Incarnation.Valid() {
		return nil, model.Errorf(model.CodeInvalid, "invalid incarnation %q", o.Incarnation)
	}

	i := &Instance{Options: o, connLock: make(chan struct{}, 1)}
	i.connLock <- struct{}{}
	if err := i.setUser(); err != nil {
		return nil, err
	}

	if path := i.socketPath(); len(path) > maxSocketPath {
		return nil, model.Errorf(model.CodeInvalid, "socket path %s is too long: %d bytes, maximum %d",
			path, len(path), maxSocketPath).WithHint("choose a shorter socket directory")
	}
	i.onOtherPort.Store(o.OtherPort != 0 && i.lockedPort() == o.OtherPort)
	return i, nil
}

// CredentialOf returns the credential of the processes of a new instance with the given Options.OSUser and
// Options.User, or nil if they run as the daemon's user. As root, it returns model.CodeInvalid if the user that
// postgres names does not exist.
func CredentialOf(postgres string, user model.OSUser) (*syscall.Credential, error) {
	i := &Instance{Options: Options{Data: os.DevNull, OSUser: postgres, User: user}}
	err := i.setUser()
	return i.credential, err
}

func (i *Instance) setUser() error {
	i.uid = os.Getuid()
	i.gid = os.Getgid()
	if i.uid != 0 {
		i.User = 0
		return nil
	}

	if i.OSUser == "" {
		i.OSUser = "postgres"
	}
	u, err := user.Lookup(i.OSUser)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "cannot run PostgreSQL: OS user %q does not exist", i.OSUser).
			WithHint("install the PostgreSQL package, or configure another user")
	}

	i.User = UserOf(i.Dir(), i.User)
	if i.User != 0 && i.User.ID() != u.Uid {
		i.uid = int(i.User)
		i.gid = int(i.User)
		i.credential = &syscall.Credential{Uid: uint32(i.User), Gid: uint32(i.User)}
		return nil
	}

	i.User = 0
	i.credential, err = userfs.CredentialOf(u)
	if err != nil {
		return err
	}
	i.uid = int(i.credential.Uid)
	i.gid = int(i.credential.Gid)
	return nil
}

// Files returns the file system as the instance's OS user may access it. All access below the directories of that user
// goes through it. The entries of Dir itself are the daemon's, for userfs.Own.
func (i *Instance) Files() userfs.Files { return userfs.As(i.credential) }

// Dir returns the directory of this incarnation, which holds the data directory, logs and state files.
// PostgreSQL can write only to its subdirectories; see ProtectState.
func (i *Instance) Dir() string {
	return filepath.Join(i.Data, "instances", i.Name, string(i.Incarnation))
}

// PGData returns the data directory.
func (i *Instance) PGData() string { return filepath.Join(i.Dir(), "pgdata") }

const passfileName = "passfile"

// Passfile returns the path of the libpq password file for the replication role.
func (i *Instance) Passfile() string { return filepath.Join(i.Dir(), passfileName) }

// ServerLog returns the path of the PostgreSQL log.
func (i *Instance) ServerLog() string { return filepath.Join(i.Dir(), "log", "postgresql.log") }

// TLS returns the paths of the instance's TLS files.
func (i *Instance) TLS() config.TLS {
	dir := filepath.Join(i.Dir(), "tls")
	return config.TLS{
		Cert: filepath.Join(dir, "server.crt"),
		Key:  filepath.Join(dir, "server.key"),
		CA:   filepath.Join(dir, "ca.crt"),
	}
}

func (i *Instance) socketPath() string {
	return filepath.Join(i.Sockets(), fmt.Sprintf(".s.PGSQL.%d", i.listenPort()))
}

func (i *Instance) stagingDir() string { return i.PGData() + ".new" }

// Upstream returns the parameters for connecting to host and port with this instance's credentials and the
// given application_name.
func (i *Instance) Upstream(host string, port int, name string) config.Upstream {
	u := config.Upstream{Host: host, Port: port, Name: name, Passfile: i.Passfile(), CA: i.TLS().CA}
	if i.HostCertificates != nil && i.HostCertificates() {
		return u.WithAnyCertificate()
	}
	return u
}
