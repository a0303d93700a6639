package hosts

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	rootCache   = "/var/cache/pgctl-lab"
	rootTimeout = 15 * time.Minute
)

// Suite is the code name of a Debian release that hosts can run. Empty means Bookworm.
type Suite string

// The supported suites.
const (
	Bookworm Suite = "bookworm" // Debian 12
	Trixie   Suite = "trixie"   // Debian 13, with Debian 12's package of PostgreSQL 15
)

// ParseSuites splits a comma-separated list. EnsureRootFS rejects unknown names.
func ParseSuites(list string) (suites []Suite) {
	for name := range strings.SplitSeq(list, ",") {
		suites = append(suites, Suite(name))
	}
	return suites
}

// rootPackages are installed on every host. PostgreSQL's default cluster is not created.
var rootPackages = []string{
	"systemd", "systemd-sysv", "dbus", "openssh-server", "iproute2", "procps", "ca-certificates", "sudo",
	"postgresql-15", "pgbouncer",
}

// PeerPackages are the Debian packages of Patroni and pg_auto_failover, for Config.Packages. The labs that need any of
// them install all, and so share one root file system.
var PeerPackages = []string{
	"patroni", "python3-etcd", "etcd-server", "etcd-client", "pg-auto-failover-cli", "postgresql-15-auto-failover",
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
	// Replication needs one major version on all hosts, and Debian 13 has only 17. APT takes from these sources only
	// what Debian 13 lacks: PostgreSQL 15 and libraries such as ICU 72. The C library is that of Debian 13.
	addBookworm = `mkdir -p "$1/etc/apt/sources.list.d" && printf 'deb %s main\n' ` +
		`'http://deb.debian.org/debian bookworm' 'http://security.debian.org/debian-security bookworm-security' ` +
		`>"$1/etc/apt/sources.list.d/bookworm.list"`
)

// rootBuilds keeps labs that start together from building the same root file system.
var rootBuilds sync.Mutex

// EnsureRootFS returns the directory of the root file system that all hosts of a suite share, and builds it if it
// is not cached. Building needs a Debian mirror and takes about a minute. Each list of extraPackages is cached
// separately. It fails for an unknown suite, and with the output of mmdebstrap if that fails or takes over 15 minutes.
// A failed build is not cached.
func EnsureRootFS(ctx context.Context, suite Suite, extraPackages []string, logf func(string, ...any)) (string, error) {
	packages := slices.Concat(rootPackages, extraPackages)
	args := []string{
		"--quiet", "--variant=minbase", "--format=directory", "--include=" + strings.Join(packages, ","),
		`--aptopt=Acquire::Languages "none"`, "--essential-hook=" + noCluster,
		"--customize-hook=" + fmt.Sprintf(maskUnits, strings.Join(rootMasked, " ")),
	}
	suite = cmp.Or(suite, Bookworm)
	switch suite {
	case Bookworm:
	case Trixie:
		args = append(args, "--setup-hook="+addBookworm)
	default:
		return "", fmt.Errorf("unknown suite %q: use %s or %s", suite, Bookworm, Trixie)
	}
	args = append(args, string(suite))

	rootBuilds.Lock()
	defer rootBuilds.Unlock()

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
	err = os.Rename(made, root)      // publish atomically
	if errors.Is(err, os.ErrExist) { // another process was faster
		return root, nil
	}
	return root, err
}

// InstallLocale gives a running host en_US.UTF-8 in place of its locales. The result is cached beside the root file
// system, because compiling it takes most of the time of pgctl up. It fails if h is not running.
func (l *Lab) InstallLocale(ctx context.Context, h Host) error {
	root, err := os.Readlink(h.file("base"))
	if err != nil {
		return err
	}
	cached := filepath.Join(rootCache, "locale-of-"+filepath.Base(root))
	archive := filepath.Join(h.Root(), "usr/lib/locale/locale-archive")

	rootBuilds.Lock()
	defer rootBuilds.Unlock()
	if _, err := os.Stat(cached); err == nil {
		return errors.Join(copyFile(cached, archive), l.Sync(h))
	}

	if err := l.shell(ctx, h, "localedef -i en_US -f UTF-8 en_US.UTF-8; sync -f /"); err != nil {
		return err
	}
	if err := copyFile(archive, cached+"."+l.Name); err != nil {
		return err
	}
	return os.Rename(cached+"."+l.Name, cached)
}
