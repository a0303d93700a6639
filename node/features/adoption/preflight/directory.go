package preflight

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/userfs"
)

// debianConfigs matches the configuration files of postgresql-common, by version and name.
const debianConfigs = "/etc/postgresql/*/*/postgresql.conf"

var dataDirectoryLine = regexp.MustCompile(`(?m)^\s*data_directory\s*=?\s*'([^']+)'`)

func examineDirectory(path string, request jobRequest) (directory, error) {
	if err := request.User.CheckOwns(path); err != nil {
		return directory{}, err
	}
	files := request.User.Files()
	version, err := files.ReadFile(filepath.Join(path, "PG_VERSION"))
	if err != nil {
		return directory{}, fmt.Errorf("%s is not a data directory: %w", path, err)
	}

	d := directory{
		Path:       path,
		ConfigFile: findConfig(files, path),
		Standby:    files.Exists(filepath.Join(path, "standby.signal")),
		Restored:   isRestored(files, path),
		Recovered:  files.Exists(filepath.Join(path, recoveryLog)),
		OfPgctl:    files.Exists(filepath.Join(path, control.MarkerName)),
		OfPatroni:  files.Exists(filepath.Join(path, "patroni.dynamic.json")),
		FrailLinks: frailLinks(files, path),
	}
	_, _ = fmt.Sscanf(string(version), "%d", &d.Major) // 0 is refused
	if wal := files.RealPath(filepath.Join(path, "pg_wal")); !isWithin(wal, path) {
		d.WAL = wal
	}

	_, _, _, d.Running = request.User.Postmaster(path)
	if d.Running { // Patroni's file is also in every backup of its cluster
		options, _ := files.ReadFile(filepath.Join(path, "postmaster.opts"))
		d.OfPatroni = d.OfPatroni && strings.Contains(string(options), `"--cluster_name=`)
	}

	err = d.readMounts(request.Pools)
	return d, err
}

func isRestored(files userfs.Files, dir string) bool {
	return files.Exists(filepath.Join(dir, "recovery.signal")) || files.Exists(filepath.Join(dir, "backup_label"))
}

// findConfig returns the postgresql.conf of a directory, or "".
func findConfig(files userfs.Files, dir string) string {
	paths, _ := files.Glob(debianConfigs) // there are few
	for _, path := range paths {
		text, _ := files.ReadFile(path) // it may be another user's
		if match := dataDirectoryLine.FindSubmatch(text); match != nil && files.SameFile(string(match[1]), dir) {
			return path
		}
	}

	if path := filepath.Join(dir, "postgresql.conf"); files.Exists(path) {
		return path
	}
	return ""
}

// debianUnit returns the unit with which postgresql-common starts the server of a configuration file, or "".
func debianUnit(configFile string) string {
	if matches, _ := filepath.Match(debianConfigs, configFile); !matches {
		return ""
	}
	version, name := filepath.Split(filepath.Dir(configFile))
	return "postgresql@" + filepath.Base(version) + "-" + name + ".service"
}

func frailLinks(files userfs.Files, dir string) (frail []string) {
	links, _ := files.Glob(filepath.Join(dir, pgdata.TablespaceDir, "*")) // there are few
	for _, link := range append(links, filepath.Join(dir, "pg_wal")) {
		to, err := files.Readlink(link)
		if err == nil && (!filepath.IsAbs(to) || isWithin(files.RealPath(to), dir)) {
			frail = append(frail, link)
		}
	}
	return frail
}

// readMounts compares mounts rather than devices, because a rename cannot cross a bind mount either.
func (d *directory) readMounts(pools map[string]string) error {
	points, err := mountPoints()
	d.Mounts = slices.DeleteFunc(slices.Clone(points), func(point string) bool { return !isWithin(point, d.Path) })
	d.Pools = nil
	if d.WAL != "" {
		d.WALRoot = walRootFor(d.WAL, mountOf(d.WAL, points))
	}

	for name, path := range pools {
		if mountOf(userfs.Own.RealPath(path), points) == mountOf(d.Path, points) {
			d.Pools = append(d.Pools, name)
		}
	}
	slices.Sort(d.Pools)
	return err
}

// walRootFor returns a model.ClusterSpec.WALDirectory on the mount of a WAL directory. Directly below a mount point,
// further hosts can create it by themselves.
func walRootFor(wal, mount string) string {
	parent := cmp.Or(mount, filepath.Dir(wal))
	for mount == "" && parent != "/" && !userfs.OnlyRootControls(parent) {
		parent = filepath.Dir(parent)
	}
	return filepath.Join(parent, "pgctl-wal")
}

func mountPoints() (points []string, err error) {
	mounts, err := procfs.GetMounts()
	for _, m := range mounts {
		if m.MountPoint != "/" {
			points = append(points, strings.ReplaceAll(m.MountPoint, `\040`, " "))
		}
	}
	return points, err
}

// mountOf returns the innermost mount point above path, or "" for the root.
func mountOf(path string, points []string) (mount string) {
	for _, point := range points {
		if isWithin(path, point) && len(point) > len(mount) {
			mount = point
		}
	}
	return mount
}

func isWithin(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }
