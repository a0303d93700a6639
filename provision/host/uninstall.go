package host

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/packaging/pam"
	"github.com/pgctl/pgctl/postgres/release"
	"github.com/pgctl/pgctl/system/gate"
	"github.com/pgctl/pgctl/system/systemd"
)

// SysctlPath holds pgctl's kernel settings.
const SysctlPath = "/etc/sysctl.d/60-pgctl.conf"

// NeedrestartPath keeps needrestart from restarting pgctl's units.
const NeedrestartPath = "/etc/needrestart/conf.d/pgctl.conf"

// uninstalledDir, in data_dir, receives the daemon's state. That may have the only copy of the keys to the backups.
const uninstalledDir = "uninstalled"

// stateFiles are the entries of data_dir that tie a host to its installation.
var stateFiles = []string{
	"adopted", "certificates", "clients", "duplicate", "generation", "grants", "heartbeat-keys.json",
	"keyring.json", "last-watched", "load", "pgview", "postgres.pem", "raft", "secret.key", "servers.json",
	"store-evidence", "virtual-ip-connections.json",
}

// programFiles are what pgctl up installs outside /etc/pgctl, apart from BinaryPath, and what the daemon keeps outside
// data_dir.
var programFiles = []string{
	"/etc/systemd/system/" + DaemonUnit, "/etc/systemd/system/" + GuardUnit,
	pam.ServicePath, filepath.Dir(pam.LibraryPath), SysctlPath, NeedrestartPath, PreviousBinaryPath,
	trustPath, string(release.DefaultRoot),
	"/run/pgctl", "/run/pgctl-pam", "/run/pgctl-pool", "/run/pgctl-private", "/run/pgctl-relay", "/run/pgctl-sockets",
	"/run/pgctl-vip", staleDir,
}

// disableUnits also asks systemd about instances, because a restored store may not know all of them.
func disableUnits(ctx context.Context) error {
	const instances = "pgctl-postgres@*"
	if succeeds(ctx, "systemctl", "is-active", "--quiet", instances) {
		return model.Errorf(model.CodeRefused, "an instance of pgctl is still running").
			WithHint("see systemctl status '%s' on the host", instances)
	}

	for _, unit := range []string{DaemonUnit, GuardUnit} {
		if succeeds(ctx, "systemctl", "is-enabled", "--quiet", unit) {
			if err := run(ctx, "systemctl", "disable", "--quiet", unit); err != nil {
				return err
			}
		}
	}
	return nil
}

// stopUnits uses patterns, which may match nothing. The daemon is first, since it would start the others again.
func stopUnits(ctx context.Context) error {
	if err := run(ctx, "systemctl", "stop", DaemonUnit+"*"); err != nil {
		return err
	}
	return run(ctx, "systemctl", "stop", "pgctl-*guard.service", systemd.RelayUnit+"*")
}

func setStateAside(ctx context.Context, dataDir string) error {
	if !filepath.IsAbs(dataDir) {
		return model.Errorf(model.CodeInvalid, "the data directory must be an absolute path")
	}

	if err := removeTLSKeys(filepath.Dir(CertificatePath)); err != nil {
		return err
	}

	var paths []string
	for _, name := range stateFiles {
		found := []string{filepath.Join(dataDir, name)}
		if IsMountPoint(found[0]) { // the Raft log can have a disk of its own
			found, _ = filepath.Glob(found[0] + "/*")
		}
		paths = append(paths, found...)
	}
	paths = slices.DeleteFunc(append(paths, filepath.Dir(ConfigPath)), func(path string) bool { return !exists(path) })
	if len(paths) == 0 {
		return nil
	}

	to := filepath.Join(dataDir, uninstalledDir)
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	for _, path := range paths {
		if err := moveInto(ctx, to, path); err != nil {
			return err
		}
	}
	return nil
}

// removeTLSKeys deletes the keys of the host's certificates in dir, with their backups. Those last a year, and name an
// address that pgctl may use again.
func removeTLSKeys(dir string) (err error) {
	for _, name := range []string{"host-key.pem", "postgres.pem"} {
		paths, _ := filepath.Glob(filepath.Join(dir, name+"*")) // it fails only for a malformed pattern
		for _, path := range paths {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}

// moveInto moves path into dir, where an earlier entry of its name gets a number. Between file systems, mv alone would
// delete the original before the copy is on disk.
func moveInto(ctx context.Context, dir, path string) error {
	target := filepath.Join(dir, filepath.Base(path))
	if !exists(target) && os.Rename(path, target) == nil {
		return nil
	}

	staged := filepath.Join(dir, ".incoming", filepath.Base(path))
	if err := errors.Join(os.RemoveAll(filepath.Dir(staged)), os.Mkdir(filepath.Dir(staged), 0o700)); err != nil {
		return err
	}

	if err := run(ctx, "cp", "--archive", "--no-target-directory", path, staged); err != nil {
		return err
	}
	if err := run(ctx, "mv", "--backup=numbered", "--target-directory="+dir, staged); err != nil {
		return err
	}
	if err := errors.Join(os.Remove(filepath.Dir(staged)), durable.SyncFileSystems(dir)); err != nil {
		return err
	}

	return errors.Join(os.RemoveAll(path), durable.SyncDirs(filepath.Dir(path)))
}

// removeProgram removes the binary last: while that exists, there is something left to do.
func removeProgram(ctx context.Context) (err error) {
	gate.RemoveTables()
	err = unloadPolicy(ctx)
	for _, path := range programFiles {
		err = errors.Join(err, os.RemoveAll(path), os.RemoveAll(path+BackupSuffix))
	}
	if err != nil {
		return err
	}

	switch {
	case succeeds(ctx, "dpkg-query", "--search", BinaryPath):
		err = run(ctx, "dpkg", "--purge", "pgctl")
	case succeeds(ctx, "rpm", "--query", "pgctl"):
		err = run(ctx, "rpm", "--erase", "pgctl")
	default:
		err = os.RemoveAll(BinaryPath)
	}
	return errors.Join(err, run(ctx, "systemctl", "daemon-reload"))
}
