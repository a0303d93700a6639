package daemon

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/system/userfs"
)

// clearPostgresEnvironment removes PostgreSQL's variables, such as PGPASSWORD and PGOPTIONS, from the environment.
// They would override parts of the daemon's connection settings. pgx reads them from the process, with no way to opt
// out.
func clearPostgresEnvironment() error {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, "PG") || strings.HasPrefix(name, "PGCTL_") {
			continue
		}
		if err := os.Unsetenv(name); err != nil {
			return err
		}
	}
	return nil
}

// repairModes opens the directories above the instances, which may have been created under a strict umask.
func (d *daemon) repairModes() {
	if os.Getuid() != 0 {
		return // PostgreSQL runs as the same user
	}

	instances := filepath.Join(d.config.DataDir, "instances")
	dirs := []string{d.config.SocketDir, d.config.DataDir, instances}
	entries, _ := userfs.Own.ReadDir(instances) // there may be none yet
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
			dirs = append(dirs, filepath.Join(instances, e.Name()))
		}
	}

	for _, dir := range host.ClosedPaths(dirs...) {
		if err := host.OpenPath(dir); err != nil {
			d.log.Warn("failed to let PostgreSQL enter a directory", "error", err)
		}
	}
}
