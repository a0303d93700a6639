package host

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// installPostgres takes the distribution's packages, or the files that are named.
func installPostgres(ctx context.Context, packages []string) error {
	_, packager := distribution()
	install := installByApt
	if packager == Dnf {
		install = installByDnf
	}
	if err := install(ctx, packages); err != nil {
		return err
	}
	if len(postgresDirs(ctx)) == 0 {
		return model.Errorf(model.CodeRefused, "the distribution's PostgreSQL is older than version %d", oldestPostgres).
			WithHint("add the repository of https://www.postgresql.org/download to the host's sources, or have newer packages installed with --packages; then run this again")
	}
	return nil
}

// installByApt also keeps the packages' scripts from creating and starting a cluster "main". Clusters that are there already are
// left alone.
func installByApt(ctx context.Context, packages []string) error {
	const folder = "/etc/postgresql-common/createcluster.d"
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	off := filepath.Join(folder, "pgctl-install.conf")
	if err := os.WriteFile(off, []byte("create_main_cluster = false\n"), 0o644); err != nil {
		return err
	}
	defer os.Remove(off)
	if len(packages) == 0 {
		if err := run(ctx, "apt-get", "update", "-q"); err != nil {
			return err
		}
		packages = []string{"postgresql"}
	}
	if err := run(ctx, "apt-get", append([]string{"install", "-qy", "--no-install-recommends"}, packages...)...); err != nil {
		return err
	}
	return keepMajors(ctx)
}

// major is the name of a package of one major version.
var major = regexp.MustCompile(`^postgresql-(client-)?\d+$`)

// keepMajors has apt not take the servers' packages for unused when the metapackage has moved on to the next major version: the
// distribution's tools keep only those of their own clusters.
func keepMajors(ctx context.Context) error {
	names, err := installed(ctx)
	names = slices.DeleteFunc(names, func(name string) bool { return !major.MatchString(name) })
	if err != nil || len(names) == 0 {
		return err
	}
	return run(ctx, "apt-mark", append([]string{"manual"}, names...)...)
}

// installByDnf takes the newest module of PostgreSQL where the system has any, since without one it would be an old release.
func installByDnf(ctx context.Context, packages []string) error {
	if succeeds(ctx, "rpm", "-q", "postgresql-server") {
		return model.Errorf(model.CodeRefused, "this host has an older PostgreSQL, which would be replaced, and not start with its data").
			WithHint("install another one beside it, as https://www.postgresql.org/download has them; or remove the package if nobody needs it")
	}
	if len(packages) > 0 {
		return run(ctx, "dnf", append([]string{"install", "-y", "--disablerepo=*"}, packages...)...)
	}
	for _, module := range []string{"postgresql:16", "postgresql:15"} {
		if succeeds(ctx, "dnf", "module", "enable", "-y", module) {
			break
		}
	}
	return run(ctx, "dnf", "install", "-y", "postgresql-server", "postgresql-contrib")
}

// installed are the packages of PostgreSQL that are there, of every major version.
func installed(ctx context.Context) ([]string, error) {
	out, err := exec.CommandContext(ctx, "dpkg-query", "-f", "${db:Status-Abbrev} ${Package}\n", "-W", "postgresql*", "libpq5").Output()
	if err != nil {
		return nil, model.Errorf(model.CodeRefused, "the packages of PostgreSQL are not known here: %v", err).
			WithHint("pgctl upgrades them on Debian and Ubuntu; elsewhere do it by hand, then `pgctl restart CLUSTER --rolling`")
	}
	var names []string
	for lines := bufio.NewScanner(bytes.NewReader(out)); lines.Scan(); {
		var status, name string
		if n, _ := fmt.Sscan(lines.Text(), &status, &name); n == 2 && status == "ii" && !metapackages[name] { // else it has no name
			names = append(names, name)
		}
	}
	return names, nil
}

// metapackages bring the next major version, with a cluster of its own.
var metapackages = map[string]bool{"postgresql": true, "postgresql-client": true, "postgresql-contrib": true, "postgresql-all": true, "postgresql-doc": true}

// updates lists newer packages of PostgreSQL than those that are installed.
func updates(ctx context.Context) ([]string, error) {
	names, err := installed(ctx)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	if err := run(ctx, "apt-get", "update", "-q"); err != nil {
		return nil, err
	}
	out, err := exec.CommandContext(ctx, "apt-get", append([]string{"install", "--only-upgrade", "--simulate", "-qq"}, names...)...).Output()
	if err != nil {
		return nil, fmt.Errorf("apt-get --simulate: %w", err)
	}
	return parseUpdates(out), nil
}

var updatePattern = regexp.MustCompile(`(?m)^Inst (\S+) \[(\S+)\] \((\S+) `)

// parseUpdates reads what apt-get would install.
func parseUpdates(simulated []byte) []string {
	var all []string
	for _, m := range updatePattern.FindAllSubmatch(simulated, -1) {
		all = append(all, fmt.Sprintf("%s %s -> %s", m[1], m[2], m[3]))
	}
	return all
}

// upgradePostgres renews the installed packages. Their scripts stop clusters of the distribution's own tools, and start only some of
// them again; the others are started here.
func upgradePostgres(ctx context.Context) error {
	names, err := installed(ctx)
	if err != nil {
		return err
	}
	others, err := exec.CommandContext(ctx, "systemctl", "list-units", "--plain", "--no-legend", "--state=active", "postgresql@*").Output()
	if err != nil {
		return fmt.Errorf("systemctl list-units: %w", err)
	}
	err = run(ctx, "apt-get", append([]string{"install", "-qy", "--only-upgrade", "-o", "Dpkg::Options::=--force-confold"}, names...)...)
	for line := range strings.Lines(string(others)) {
		if unit := strings.Fields(line); len(unit) > 0 {
			err = errors.Join(err, run(ctx, "systemctl", "start", unit[0]))
		}
	}
	return err
}

var serverPattern = regexp.MustCompile(`/instances/([a-z0-9-]+)/[a-z0-9]{8}/pgdata$`)

// outdated are the instances of this host whose server still runs a program that a newer package replaced.
func outdated(proc string) []string {
	links, err := filepath.Glob(filepath.Join(proc, "[0-9]*", "exe"))
	if err != nil {
		return nil // a pattern of ours is never malformed
	}
	var found []string
	for _, link := range links {
		program, err := os.Readlink(link)
		if err != nil || !strings.HasSuffix(program, "/postgres (deleted)") {
			continue // a process may have ended since
		}
		folder, err := os.Readlink(filepath.Join(filepath.Dir(link), "cwd"))
		if name := serverPattern.FindStringSubmatch(folder); err == nil && name != nil && !slices.Contains(found, name[1]) {
			found = append(found, name[1])
		}
	}
	return found
}
