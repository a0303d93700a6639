package host

import (
	"context"
	"errors"
)

const pgBouncerUnit = "pgbouncer.service"

// installPgBouncer installs the distribution's PgBouncer. Debian would start its service, which pgctl does not use, so
// that is masked during the installation and left disabled.
func installPgBouncer(ctx context.Context) error {
	if _, packager := distribution(); packager == Dnf {
		return run(ctx, "dnf", "install", "-y", "pgbouncer")
	}

	if err := run(ctx, "systemctl", "mask", pgBouncerUnit); err != nil {
		return err
	}

	install := func() error { return run(ctx, "apt-get", "install", "-qy", "--no-install-recommends", "pgbouncer") }
	err := install()
	if err != nil && run(ctx, "apt-get", "update", "-q") == nil { // the package lists may be missing or outdated
		err = install()
	}

	if err := errors.Join(err, run(context.WithoutCancel(ctx), "systemctl", "unmask", pgBouncerUnit)); err != nil {
		return err
	}
	return run(ctx, "systemctl", "disable", pgBouncerUnit)
}
