package host

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
)

// serverPackages has Debian's packages by the name of their process. Their upgrade restarts it or replaces its code.
var serverPackages = map[string]string{
	"etcd": "etcd-server", "haproxy": "haproxy", "patroni": "patroni", "pgbouncer": "pgbouncer",
	"postgres": "postgresql", "postmaster": "postgresql",
}

var (
	ownUnit        = lazyregexp.New(`/pgctl[^/\n]*\.service`)
	debianPostgres = lazyregexp.New(`^/usr/lib/postgresql/(\d+)/`)
)

// foreignServers returns the sorted packages of the servers that run outside pgctl's units, and not in a container.
func foreignServers(procRoot string) (packages []string) {
	own, _ := os.Readlink(filepath.Join(procRoot, "self/ns/pid"))
	dirs, _ := filepath.Glob(filepath.Join(procRoot, "[0-9]*"))
	for _, dir := range dirs { // a process may exit at any point
		command, _ := os.ReadFile(filepath.Join(dir, "comm"))
		name := serverPackages[strings.TrimSpace(string(command))]
		if name == "" {
			continue
		}

		cgroup, _ := os.ReadFile(filepath.Join(dir, "cgroup"))
		namespace, _ := os.Readlink(filepath.Join(dir, "ns/pid"))
		binary, err := os.Readlink(filepath.Join(dir, "exe"))
		if err != nil || namespace != own || ownUnit.MatchString(string(cgroup)) {
			continue
		}
		if match := debianPostgres.FindStringSubmatch(binary); match != nil {
			name += "-" + match[1]
		}
		packages = append(packages, name)
	}

	slices.Sort(packages)
	return slices.Compact(packages)
}

// RunsForeignPostgres reports whether a PostgreSQL server runs that pgctl does not manage.
func (f *Facts) RunsForeignPostgres() bool {
	return slices.ContainsFunc(f.Foreign, func(name string) bool { return strings.HasPrefix(name, "postgresql") })
}

// CheckUpdates returns CodeRefused if one of Updates is for a package in Foreign.
func (f *Facts) CheckUpdates() error {
	for _, update := range f.Updates {
		if name, _, _ := strings.Cut(update, " "); slices.Contains(f.Foreign, name) {
			return model.Errorf(model.CodeRefused, "the upgrade %s would affect a server that pgctl does not manage", update).
				WithHint("upgrade that package yourself when its server may restart, then run this command again")
		}
	}
	return nil
}

// aptInstall installs packages, unless they need an upgrade that Facts.CheckUpdates refuses.
func aptInstall(ctx context.Context, packages ...string) error {
	args := append([]string{"install", "-qy", "--no-install-recommends"}, packages...)
	if now := (Facts{Foreign: foreignServers("/proc")}); len(now.Foreign) > 0 {
		args = append(args, "--no-upgrade", "--no-remove")
		// If this fails, so does the installation, which says why.
		simulated, _ := exec.CommandContext(ctx, "apt-get", append(args, "--simulate")...).Output()
		now.Updates = parseUpdates(simulated)
		if err := now.CheckUpdates(); err != nil {
			return err
		}
	}
	return run(ctx, "apt-get", args...)
}
