package control

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

const fenceSQL = "coalesce(current_setting('" + config.FenceSetting + "', true), '')"

// EnforceFence verifies that PostgreSQL has loaded the configuration with the given fence. Unless that is empty, it
// then terminates all sessions but pgctl's own, and waits for them to exit. It returns model.CodeUnavailable if another
// fence is loaded.
func (i *Instance) EnforceFence(ctx context.Context, want model.Fence) error {
	if err := i.AwaitConfigLoaded(ctx); err != nil || want == "" {
		return err
	}

	var loaded model.Fence
	if err := i.queryValue(ctx, &loaded, "select "+fenceSQL); err != nil {
		return err
	}
	if loaded != want {
		return model.Errorf(model.CodeUnavailable, "%s has not closed to clients", i.Name)
	}

	arriving := i.Processes.TerminateConnecting(i.PGData())
	for {
		left, err := i.terminateAll(ctx, func() int { return i.countAlive(arriving) },
			`select count(pg_terminate_backend(pid)) from `+activitySQL+` where `+ClientFilterSQL+`
			and coalesce(pg_get_userbyid(usesysid), '') not in ($1, $2)`, config.MigrationRole, config.FeedRole)
		if err != nil || left == 0 {
			return err
		}
	}
}

// OnOtherPort reports whether the last postmaster was started with Options.OtherPort.
func (h *Handle) OnOtherPort() bool { return h.onOtherPort.Load() }

func (h *Handle) listenPort() int {
	if h.OnOtherPort() && h.lockedPort() != h.Port { // another handle may have restarted it
		return h.OtherPort
	}
	return h.Port
}

func (h *Handle) lockedPort() int { return h.readLockFile(h.file("postmaster.pid")).port }

// lockFile is the beginning of postmaster.pid, or of the lock file of a socket. See PostgreSQL's utils/pidfile.h.
type lockFile struct {
	pid, port int
	dataDir   string
	listen    string // the first of listen_addresses; empty until the postmaster listens on TCP
}

// readLockFile returns the zero value if the file is missing or incomplete.
func (h *Handle) readLockFile(path string) (f lockFile) {
	text, _ := h.Files().ReadFile(path)
	lines := strings.Split(string(text), "\n")
	if len(lines) > 3 {
		f.pid, _ = strconv.Atoi(lines[0])
		f.port, _ = strconv.Atoi(lines[3])
		f.dataDir = lines[1]
	}
	if len(lines) > 5 {
		f.listen = lines[5]
	}
	return f
}

// portTimeout bounds the wait for the other side of a cutover to shut down.
const portTimeout = time.Minute

// awaitPort waits until the instance that had the port before a cutover has released it.
func (i *Instance) awaitPort(ctx context.Context) {
	i.onOtherPort.Store(false)
	if i.OtherPort == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, portTimeout)
	defer cancel()
	_ = i.wait(ctx, func() (bool, error) { // otherwise the start fails with PostgreSQL's message
		holder := i.readLockFile(i.socketPath() + ".lock")
		return holder.pid == 0 || !i.isPostmaster(holder), nil
	})
}

func (i *Instance) isPostmaster(f lockFile) bool {
	pid, _, _, running := i.Processes.Find(f.dataDir)
	return running && pid == f.pid
}
