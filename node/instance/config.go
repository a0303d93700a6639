package instance

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// configurator renders PostgreSQL's configuration files from the spec and the runtime configuration.
type configurator struct {
	env
	state   *stateStore
	cluster *clusterCache
	trial   *specTrial
	gate    *clientGate
	space   *spaceKeeper

	listen, socketDir, daemonUser string

	allHaveLZ4 func(major int) bool // nil if this host lacks it

	hurryVacuum   atomic.Bool // see config.Settings
	archivesToEnd atomic.Bool // the primary is closed only for its shutdown, and keeps its archive_command

	// mu is held from reading the runtime configuration until the files reflect it. Otherwise a reconciler could
	// overwrite the files of a step with older ones.
	mu sync.Mutex
}

// update persists a change of the runtime configuration, writes the files and reloads PostgreSQL if it runs. With a
// nil change it only repeats the last two actions, which an earlier call may not have completed.
func (c *configurator) update(ctx context.Context, change func(*runtimeConfig)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.locked(func(st *protocolState) { st.opening = !st.runtime.Open })
	defer c.state.locked(func(st *protocolState) { st.opening = false })

	if change != nil {
		if err := c.state.updateRuntime(change); err != nil {
			return err
		}
	}

	defer c.gate.refresh()
	handled, rejected, err := c.applyLocked(ctx)
	if rejected != nil {
		c.log.Warn("PostgreSQL rejects the spec; keeping the previous one", "error", rejected)
	}
	if err != nil || handled {
		return err
	}

	if loaded, err := c.pg.ConfigLoaded(ctx); err != nil || loaded {
		return nil // an unreachable PostgreSQL is observed again before anything relies on its settings
	}
	return c.pg.Reload(ctx) // a previous daemon was killed between writing the files and reloading
}

// persist changes the runtime configuration without writing PostgreSQL's files.
func (c *configurator) persist(change func(*runtimeConfig)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.updateRuntime(change)
}

// apply writes the files for the current spec and reloads PostgreSQL if they changed. If PostgreSQL rejects the spec,
// apply uses an earlier one and returns the reason as rejected: a bad spec must not prevent an instance from being
// detached, closed or promoted.
func (c *configurator) apply(ctx context.Context) (rejected, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, rejected, err = c.applyLocked(ctx)
	return rejected, err
}

// applyLocked implements apply. See write for handled.
func (c *configurator) applyLocked(ctx context.Context) (handled bool, rejected, err error) {
	spec := c.cluster.spec()
	c.trial.forgetUnless(&spec)
	chosen, rejected := c.trial.choose(spec)
	handled, err = c.write(ctx, chosen)
	if err == nil {
		err = c.accept(&chosen.actual)
	}
	if model.CodeOf(err) != model.CodeInvalid {
		return handled, rejected, err
	}

	rejected = err
	loaded, _, _ := c.trial.current()
	if loaded == nil {
		return handled, nil, rejected
	}
	chosen, _ = c.trial.choose(*loaded)
	handled, err = c.write(ctx, chosen)
	return handled, rejected, err
}

// accept records spec as loaded if PostgreSQL is running and open. The pg_hba.conf of a closed instance omits the
// spec's lines, so they have not been validated.
func (c *configurator) accept(spec *model.ClusterSpec) error {
	if _, _, _, running := c.pg.Processes.Find(c.pg.PGData()); !running || !c.state.snapshot().runtime.Open {
		return nil
	}
	return c.trial.markLoaded(spec)
}

// write installs the files for r and reloads PostgreSQL if they changed. On success, handled is false only if
// PostgreSQL is running and was not reloaded.
func (c *configurator) write(ctx context.Context, r rendering) (handled bool, err error) {
	files, settings, err := c.render(r.actual)
	if err != nil {
		return false, err
	}
	if err := c.writeRestorePermit(); err != nil {
		return false, err
	}

	wanted := effectiveParameters(r.actual)
	r.limitsRaised = !maps.Equal(settings.RaiseLimits(wanted), wanted)
	r.actual.Parameters = settings.RaiseLimits(r.actual.Parameters)

	changed, err := c.pg.WriteFiles(ctx, files)
	_, _, _, running := c.pg.Processes.Find(c.pg.PGData())
	if err == nil {
		c.state.locked(func(st *protocolState) {
			c.trial.markWritten(&r, running)
			st.proof.fileChecksum = files.RecordedChecksum()
			st.proof.fileNames = st.runtime.SyncNames
		})
	}

	switch {
	case running && changed && model.CodeOf(err) == model.CodeInvalid:
		// pgctl's files are unchanged, but settings made by ALTER SYSTEM were removed.
		return true, errors.Join(err, c.pg.Reload(ctx))
	case err != nil || !running:
		return true, err
	case !changed:
		return false, nil
	}
	return true, c.pg.Reload(ctx)
}

// changedSinceStart returns the settings that changes of the spec have affected since PostgreSQL was started. A plan
// has announced the restart for those that need one. The HotStandbyLimits are always included: only the manifest can
// set them, and a standby must follow its primary's.
func (c *configurator) changedSinceStart() ([]string, error) {
	_, started, written := c.trial.current()
	if started == nil || written == nil {
		return config.HotStandbyLimits, nil
	}

	before, _, beforeErr := c.render(*started)
	after, _, afterErr := c.render(written.actual)
	declared := model.ChangedParameters(started.Parameters, written.actual.Parameters)
	return slices.Concat(config.HotStandbyLimits, declared, config.ChangedSettings(before, after)),
		errors.Join(beforeErr, afterErr)
}

// writeRestorePermit updates the file that bounds what restore_command may fetch. It precedes the configuration files.
func (c *configurator) writeRestorePermit() error {
	up := c.state.snapshot().runtime.Upstream
	if up == nil {
		return c.pg.PermitRestore(nil)
	}
	return c.pg.PermitRestore(up.Restore)
}

// withFilesLocked calls f with the files for the last loaded spec, with parameters that PostgreSQL has started with.
// It blocks all other writers until f returns.
func (c *configurator) withFilesLocked(f func(config.Files) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	spec := c.cluster.spec()
	loaded, started, _ := c.trial.current()
	if loaded != nil {
		spec = *loaded
	}
	if started != nil {
		spec.Parameters = started.Parameters
	}

	files, _, err := c.render(spec)
	if err != nil {
		return err
	}
	return f(files)
}

// render returns the files for spec, and the settings from which they were made.
func (c *configurator) render(spec model.ClusterSpec) (files config.Files, settings config.Settings, err error) {
	c.state.locked(func(st *protocolState) { settings, err = c.settings(spec, st) })
	if err != nil {
		return files, settings, err
	}
	files, err = config.Render(settings)
	return files, settings, err
}

// effectiveParameters returns the parameters of spec, adjusted for spec.ExtensionWorkers. The result must not be stored
// as a spec's parameters, because a rollback would make it the cluster's.
func effectiveParameters(spec model.ClusterSpec) map[string]string {
	if len(spec.StoppedLibraries()) > 0 {
		return config.WithoutWorkers(spec.Parameters)
	}
	return spec.Parameters
}

func (c *configurator) settings(spec model.ClusterSpec, st *protocolState) (config.Settings, error) {
	rc := st.runtime
	port, members := c.cluster.endpoints()
	settings := config.Settings{
		Major:           spec.Version,
		Instance:        c.self.Name,
		Port:            port,
		Listen:          strings.Join(spec.ListensOn(c.listen), ","),
		SocketDir:       strings.Join(append([]string{c.socketDir}, spec.SocketDirs...), ","),
		TLS:             c.pg.TLS(),
		Parameters:      effectiveParameters(spec),
		SyncNames:       rc.SyncNames,
		Open:            rc.Open,
		ReplayNow:       rc.ReplayNow,
		FastPromotion:   rc.Candidate,
		ReplayDelay:     rc.applyDelay(spec.Tags[c.self.Name]),
		SyncSlots:       rc.SyncSlots,
		HurryVacuum:     c.hurryVacuum.Load(),
		SlotCopies:      len(rc.LogicalSlots) > 0,
		ClosedLibraries: c.pg.ClosedLibraries(),
		Members:         members,
		HBA:             spec.HBA,
		AddedHBA:        spec.AddedHBA,
		Ident:           spec.Ident,
		LDAPPassword:    spec.LDAPSecret != "",
		SourceRanges:    spec.SourceRanges,
		DaemonUser:      c.daemonUser,
		Shortage:        c.space.state().wanted,
	}
	settings.TryRules = c.cluster.get().Status.OwnerChange.In(model.StepStart)
	settings.Statements = c.pg.MayLoadStatements()
	settings.LZ4 = c.allHaveLZ4 != nil && c.allHaveLZ4(spec.Version)
	sizes := c.space.state().sizes
	settings.SlotWALKeep = sizes.slotLimit(c.cluster.get())
	settings.Disks = sizes.limits(c.cluster.get())
	if rest, declared := config.WithoutOutputPlugins(settings.Parameters); declared && !c.pg.AcceptsOutputPlugins() {
		settings.Parameters = rest
	}

	if c.hooks.TokenRole != nil && !c.pg.Version.LacksPAM {
		settings.TokenRole = c.hooks.TokenRole()
	}
	if c.hooks.CloneAddresses != nil {
		settings.CloneHosts = withLoopback(c.hooks.CloneAddresses(c.self.Cluster))
	}
	if c.hooks.Migration != nil {
		settings.Migration = c.hooks.Migration(c.self)
		settings.Migration.Hosts = withLoopback(settings.Migration.Hosts)
	}
	if c.hooks.Subscribers != nil {
		settings.Subscribers = c.hooks.Subscribers(c.self.Cluster)
		for database, addresses := range settings.Subscribers {
			settings.Subscribers[database] = withLoopback(addresses)
		}
	}

	if spec.HasOwnCertificate() {
		settings.TLS.ClientCA = c.pg.ClientCA()
	}
	if spec.TLS.CRLFile != "" || spec.HostTLS.CRL != "" {
		// One file has both, so they change together. While it lacks a list, PostgreSQL runs and refuses all certificates.
		settings.TLS.CRL = c.pg.ClientCA()
	}
	settings.WALSegmentMB, _ = strconv.Atoi(spec.InitDB["wal-segsize"]) // validated by initdb

	settings.Standby = hasStandbySignal(c.pg)
	if settings.Standby {
		data, err := c.pg.ControlData(context.Background())
		if err != nil {
			return settings, err
		}
		settings.DefaultLocks, err = c.pg.DefaultLocks(context.Background())
		if err != nil {
			return settings, err
		}
		settings.PrimaryLimits = data.PrimaryLimits // replay stops if max_connections and the like are below the primary's
	}

	if spec.ArchiveMode() && st.local.SystemID != "" {
		if err := c.setArchiving(&settings, spec, st); err != nil {
			return settings, err
		}
	} else if !spec.ArchiveMode() {
		// archive_mode stays on until the next restart, which may be days away. Without a command, WAL would pile up.
		settings.ArchiveCommand = "true"
	}

	if up := rc.Upstream; up != nil && up.Outside != nil {
		up.Outside.apply(&settings)
	} else if up != nil {
		name := model.LabelMemberName(up.Name, c.self.Name)
		settings.PrimaryConninfo = config.Conninfo(c.pg.Upstream(up.Host, up.Port, name))
		settings.PrimarySlot = c.self.Incarnation.Slot()
	}
	return settings, nil
}

// setArchiving sets archive_command on an open primary, and restore_command on a standby that may restore.
func (c *configurator) setArchiving(settings *config.Settings, spec model.ClusterSpec, st *protocolState) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}

	rc := st.runtime
	push := []string{binary, "wal", "push"}
	if spec.ArchivesWAL() {
		dir := c.cluster.get().RepositoryPath(st.local.SystemID)
		settings.KeepsWAL = c.pg.OutboxPath(filepath.Base(dir)) != ""
		settings.ArchiveTimeout = strconv.Itoa(int(spec.Backup.ArchiveTimeout().Seconds())) + "s"

		access := c.pg.RepositoryFile(model.FirstRepository)
		push = append(push, "--to", dir, "--repository", access)
		if up := rc.Upstream; up != nil && up.Restore != nil {
			settings.RestoreCommand = config.ShellCommand(binary, "wal", "get", "--from", dir, "--repository", access,
				"--permit", c.pg.RestorePermitFile()) + " %f %p"
		}
	}
	if spec.ArchiveCommand != "" { // not in a file, because pgBackRest looks for its name in archive_command
		push = append(push, "--command", spec.ArchiveCommand)
	}

	settings.Archive = true
	if rc.OpenedPrimary && (rc.Open || c.archivesToEnd.Load()) {
		settings.ArchiveCommand = config.ShellCommand(append(push, "--error-file", archiveErrorFile(c.pg))...) + " %p"
	}
	return nil
}

func hasStandbySignal(pg *control.Instance) bool {
	_, err := pg.Files().Stat(filepath.Join(pg.PGData(), "standby.signal"))
	return err == nil
}
