package host

import (
	"context"
	"errors"
	"regexp"
	"slices"
)

const pgBouncerUnit = "pgbouncer.service"

// installPgBouncer installs the distribution's PgBouncer. Debian would start its service, which pgctl does not use, so
// that is masked during the installation and left disabled.
func installPgBouncer(ctx context.Context) error {
	if slices.Contains(foreignServers("/proc"), "pgbouncer") { // the package would take its unit and its files
		return errors.New("a PgBouncer runs that is not in the PATH; link it into /usr/local/bin")
	}
	if _, packager := distribution(); packager == Dnf {
		return run(ctx, "dnf", "install", "-y", "pgbouncer")
	}

	if err := run(ctx, "systemctl", "mask", pgBouncerUnit); err != nil {
		return err
	}

	install := func() error { return aptInstall(ctx, "pgbouncer") }
	err := install()
	if err != nil && run(ctx, "apt-get", "update", "-q") == nil { // the package lists may be missing or outdated
		err = install()
	}

	if err := errors.Join(err, run(context.WithoutCancel(ctx), "systemctl", "unmask", pgBouncerUnit)); err != nil {
		return err
	}
	return run(ctx, "systemctl", "disable", pgBouncerUnit)
}

var poolerUnitPattern = regexp.MustCompile(`/pgctl-pooler@([a-z0-9-]+)-pooler(-repl)?\.service$`)

// outdatedPoolers returns the clusters that have a local pooler whose binary has been replaced.
func outdatedPoolers(procRoot string) (clusters []string) {
	for _, proc := range outdatedProcesses(procRoot, "pgbouncer") {
		groups, _ := proc.Cgroups() // the process may have exited
		for _, group := range groups {
			if match := poolerUnitPattern.FindStringSubmatch(group.Path); match != nil {
				clusters = append(clusters, match[1])
			}
		}
	}

	slices.Sort(clusters)
	return slices.Compact(clusters)
}
