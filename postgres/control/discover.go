package control

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/system/userfs"
)

// BinDirs lists glob patterns for the directories where distributions install PostgreSQL binaries.
var BinDirs = []string{"/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/usr/local/pgsql/bin"}

var versionPattern = regexp.MustCompile(`^postgres \(PostgreSQL\) (([0-9]+)\.([0-9]+))`)

// Discover returns the newest installation of each major version from config.OldestMajor on in the directories that
// match globs, in ascending order. Binaries that fail to run are skipped.
func Discover(ctx context.Context, globs []string) []model.PostgresVersion {
	newest := map[int]model.PostgresVersion{}
	minors := map[int]int{}
	for _, glob := range globs {
		found, err := userfs.Own.Glob(filepath.Join(glob, "postgres"))
		if err != nil {
			continue
		}
		for _, path := range found {
			v, minor, err := versionOf(ctx, path)
			if err == nil && (newest[v.Major].Major == 0 || minor > minors[v.Major]) {
				newest[v.Major] = v
				minors[v.Major] = minor
			}
		}
	}

	var all []model.PostgresVersion
	for _, major := range slices.Sorted(maps.Keys(newest)) {
		if v := newest[major]; major >= config.OldestMajor {
			v.Libraries = baseNames(libraryDir(v), ".so")
			v.Extensions = baseNames(extensionDir(v), ".control")
			v.LacksPAM = lacksPAM(v)
			v.LacksLZ4 = lacksLZ4(v)
			all = append(all, v)
		}
	}
	return all
}

func versionOf(ctx context.Context, path string) (v model.PostgresVersion, minor int, err error) {
	out, err := exec.CommandContext(ctx, path, "--version").Output()
	if err != nil {
		return v, 0, err
	}
	m := versionPattern.FindStringSubmatch(string(out))
	if m == nil {
		return v, 0, fmt.Errorf("%s is not a released PostgreSQL version: %s", path, out)
	}

	v = model.PostgresVersion{Version: m[1], Bin: filepath.Dir(path)}
	v.Major, err = strconv.Atoi(m[2])
	if err != nil {
		return v, 0, err
	}
	minor, err = strconv.Atoi(m[3])
	return v, minor, err
}

// LoadCatalog returns the parameter catalog of the postgres binary in directory bin. It fails if the binary does not
// run or config.ParseCatalog rejects its output.
func LoadCatalog(ctx context.Context, bin string) (config.Catalog, error) {
	out, err := exec.CommandContext(ctx, filepath.Join(bin, "postgres"), "--describe-config").Output()
	if err != nil {
		return nil, fmt.Errorf("list parameters of PostgreSQL in %s: %w", bin, err)
	}
	return config.ParseCatalog(string(out))
}
