package control

import (
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/system/userfs"
)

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
	User        model.OSUser // replaces OSUser for a new incarnation; NewHandle sets it to that of an existing one
	CheckOnly   bool         // it has no data, and its tools check a user's input; under systemd they run in units
	Replaced    bool         // its directory has been set aside, and has model.ReplacedSuffix
	Processes   Processes
	DiskProbes  *DiskProbes       // shared by the instances of a host; may be nil
	Groups      func() []uint32   // further groups of the postmaster; may be nil
	MoreSockets func() []string   // further socket directories, which Start prepares; may be nil
	OnRepair    func(what string) // called for each configuration repair; may be nil, must not block
	Log         *slog.Logger

	// Stretch returns a timeout for the present load of the host. It may be nil.
	Stretch func(time.Duration) time.Duration
	// DataLink returns the link by which the next postmaster is to know its data directory, or "". It may be nil.
	DataLink func() string
	// HostCertificates is model.ClusterSpec.HasHostCertificates. It may be nil.
	HostCertificates func() bool
}

// A Handle gives access to a PostgreSQL instance on this host: its paths and files, new sessions, and jobs that run as
// its OS user. It is what features get. Only an [Instance] starts, stops, promotes or rewinds PostgreSQL.
//
// A Handle holds no connection, so it need not be closed. It is safe for concurrent use.
//
// Unless a method says otherwise, it fails in one of these ways and can be repeated:
//
//   - One that uses SQL returns the error of pgx, which wraps a *pgconn.PgError if PostgreSQL has answered, or
//     model.CodeConflict if the socket belongs to another data directory. A statement that has timed out may still
//     take effect.
//   - One that changes files returns the error of the file system. Each file then has its old or its new contents.
//     Removing a missing file is no error.
//   - One that runs a PostgreSQL binary returns model.CodeUnavailable if that is missing, and otherwise an error with
//     its last messages.
type Handle struct {
	Options
	uid, gid   int                 // owner of files and processes
	credential *syscall.Credential // for child processes; nil to keep the daemon's user

	onOtherPort atomic.Bool                  // the postmaster was started before a cutover
	noSpace     atomic.Pointer[spaceFailure] // set after a copy or restore ran out of space
}

// maxSocketPath is the size of sun_path without the terminating NUL.
const maxSocketPath = 107

// NewHandle returns a handle for an instance without touching its files. It fails if the incarnation is invalid,
// the OS user does not exist, or the socket path is too long.
func NewHandle(o Options) (*Handle, error) {
	if !o.Incarnation.Valid() {
		return nil, model.Errorf(model.CodeInvalid, "invalid incarnation %q", o.Incarnation)
	}

	h := &Handle{Options: o}
	if err := h.setUser(); err != nil {
		return nil, err
	}

	if path := h.socketPath(); len(path) > maxSocketPath {
		return nil, model.Errorf(model.CodeInvalid, "socket path %s is too long: %d bytes, maximum %d",
			path, len(path), maxSocketPath).WithHint("choose a shorter socket directory")
	}
	h.onOtherPort.Store(o.OtherPort != 0 && h.lockedPort() == o.OtherPort)
	return h, nil
}

// CredentialOf returns the credential of the processes of a new instance with the given Options.OSUser and
// Options.User, or nil if they run as the daemon's user. As root, it returns model.CodeInvalid if the user that
// postgres names does not exist.
func CredentialOf(postgres string, user model.OSUser) (*syscall.Credential, error) {
	h := &Handle{Options: Options{Data: os.DevNull, OSUser: postgres, User: user}}
	err := h.setUser()
	return h.credential, err
}

func (h *Handle) setUser() error {
	h.uid = os.Getuid()
	h.gid = os.Getgid()
	if h.uid != 0 {
		h.User = 0
		return nil
	}

	if h.OSUser == "" {
		h.OSUser = "postgres"
	}
	u, err := user.Lookup(h.OSUser)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "cannot run PostgreSQL: OS user %q does not exist", h.OSUser).
			WithHint("install the PostgreSQL package, or configure another user")
	}

	h.User = UserOf(h.Dir(), h.User)
	if h.User != 0 && h.User.ID() != u.Uid {
		h.uid = int(h.User)
		h.gid = int(h.User)
		h.credential = &syscall.Credential{Uid: uint32(h.User), Gid: uint32(h.User)}
		return nil
	}

	h.User = 0
	h.credential, err = userfs.CredentialOf(u)
	if err != nil {
		return err
	}
	h.uid = int(h.credential.Uid)
	h.gid = int(h.credential.Gid)
	return nil
}

// Files returns the file system as the instance's OS user may access it. All access below the directories of that user
// goes through it. The entries of Dir itself are the daemon's, for userfs.Own.
func (h *Handle) Files() userfs.Files { return userfs.As(h.credential) }

// Credential returns that of the instance's processes, or nil if they run as the daemon's user.
func (h *Handle) Credential() *syscall.Credential { return h.credential }

// Dir returns the directory of this incarnation, which holds the data directory, logs and state files.
// PostgreSQL can write only to its subdirectories; see ProtectState.
func (h *Handle) Dir() string {
	dir := filepath.Join(h.Data, "instances", h.Name, string(h.Incarnation))
	if h.Replaced {
		return dir + model.ReplacedSuffix
	}
	return dir
}

// PGData returns the data directory.
func (h *Handle) PGData() string { return filepath.Join(h.Dir(), "pgdata") }

const passfileName = "passfile"

// Passfile returns the path of the libpq password file for the replication role.
func (h *Handle) Passfile() string { return filepath.Join(h.Dir(), passfileName) }

// ServerLog returns the path of the PostgreSQL log.
func (h *Handle) ServerLog() string { return filepath.Join(h.Dir(), "log", "postgresql.log") }

// TLS returns the paths of the instance's TLS files.
func (h *Handle) TLS() config.TLS {
	dir := filepath.Join(h.Dir(), "tls")
	return config.TLS{
		Cert: filepath.Join(dir, "server.crt"),
		Key:  filepath.Join(dir, "server.key"),
		CA:   filepath.Join(dir, "ca.crt"),
	}
}

func (h *Handle) socketPath() string {
	return filepath.Join(h.Sockets(), fmt.Sprintf(".s.PGSQL.%d", h.listenPort()))
}

func (h *Handle) stagingDir() string { return h.PGData() + ".new" }

// Upstream returns the parameters for connecting to host and port with this instance's credentials and the
// given application_name.
func (h *Handle) Upstream(host string, port int, name string) config.Upstream {
	u := config.Upstream{Host: host, Port: port, Name: name, Passfile: h.Passfile(), CA: h.TLS().CA, Files: h.Files()}
	if h.HostCertificates != nil && h.HostCertificates() {
		return u.WithAnyCertificate()
	}
	return u
}
