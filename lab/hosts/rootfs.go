package hosts

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	rootCache   = "/var/cache/pgctl-lab"
	suite       = "bookworm"
	rootTimeout = 15 * time.Minute
)

// rootPackages are installed on every host. PostgreSQL's default cluster is not created.
var rootPackages = []string{
	"systemd", "systemd-sysv", "dbus", "openssh-server", "iproute2", "procps", "ca-certificates", "sudo",
	"postgresql-15", "pgbouncer",
}

// rootMasked lists units that are masked because they only slow the lab down.
var rootMasked = []string{
	"apt-daily.timer", "apt-daily-upgrade.timer", "dpkg-db-backup.timer", "e2scrub_all.timer",
	"e2scrub_reap.service", "systemd-tmpfiles-clean.timer", "console-getty.service", "postgresql.service",
	"systemd-networkd.service", "systemd-resolved.service", "systemd-timesyncd.service", "pgbouncer.service",
}

const (
	noCluster = `mkdir -p "$1/etc/postgresql-common/createcluster.d" && ` +
		`echo "create_main_cluster = false" >"$1/etc/postgresql-common/createcluster.d/lab.conf"`
	maskUnits = `for unit in %s; do ln -sf /dev/null "$1/etc/systemd/system/$unit"; done`
)

// EnsureRootFS returns the directory of the root file system that all hosts share, and builds it if it is not
// cached. Building needs a Debian mirror and takes about a minute. Each list of extraPackages is cached
// separately.
func EnsureRootFS(ctx context.Context, extraPackages []string, logf func(string, ...any)) (string, error) {
	packages := slices.Concat(rootPackages, extraPackages)
	args := []string{
		"--quiet", "--variant=minbase", "--format=directory", "--include=" + strings.Join(packages, ","),
		`--aptopt=Acquire::Languages "none"`, "--essential-hook=" + noCluster,
		"--customize-hook=" + fmt.Sprintf(maskUnits, strings.Join(rootMasked, " ")), suite,
	}
	// Key the cache by the arguments: the lower layer of an existing host's overlay must never change.
	sum := sha256.Sum256([]byte(strings.Join(args, "\n")))
	root := filepath.Join(rootCache, fmt.Sprintf("root-%x", sum[:6]))
	if _, err := os.Stat(root); err == nil {
		return root, nil
	}
	if err := os.MkdirAll(rootCache, 0o755); err != nil {
		return "", err
	}
	work, err := os.MkdirTemp(rootCache, ".root-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(work)
	logf("building the root file system (mmdebstrap, Debian %s); this takes about a minute, once", suite)
	ctx, cancel := context.WithTimeout(ctx, rootTimeout)
	defer cancel()
	made := filepath.Join(work, "root")
	if _, err := run(ctx, "mmdebstrap", append(args, made)...); err != nil {
		return "", err
	}
	return root, os.Rename(made, root) // publish atomically
}
