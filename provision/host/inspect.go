package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pooler"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/netif"
	"github.com/pgctl/pgctl/system/userfs"
	"github.com/pgctl/pgctl/system/volume"
)

// PostgresPaths are glob patterns for the bin directories of distribution and PGDG packages.
var PostgresPaths = []string{"/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/usr/bin"}

// Inspect gathers facts about the local host. It also listens on those of q.Ports that are free until l is
// closed, so that other hosts can probe them. What the host lacks is a fact, not an error: Inspect fails if an existing
// file is unreadable, or if systemctl or the check for updates fails.
func Inspect(ctx context.Context, q *Query, l *Listeners) (*Facts, error) {
	data, err := configuredDataDir(ConfigPath)
	if err != nil {
		return nil, err
	}
	runningSum, err := fileSum("/proc/self/exe")
	if err != nil {
		return nil, err
	}

	f := &Facts{
		Clock:      time.Now(),
		RunningSum: runningSum,
		Files:      map[string]string{},
		Units:      map[string]Unit{},
		DataDir:    data,
		PGDG:       hasPGDG(ctx),
		Systemd:    exists("/run/systemd/system"),
		Packaged:   exists("/usr/lib/systemd/system/" + DaemonUnit),
		Arch:       runtime.GOARCH,
		Foreign:    foreignServers("/proc"),
		Member:     readMember(ConfigPath),

		LacksPgBouncer: pooler.Binary() == "",
	}
	f.Subnets, _ = netif.Subnets() // only for advice
	f.LacksAddress = q.Address != "" && netif.IsForeign(q.Address)
	f.OS, f.Packager = distribution()
	f.findPostgres(ctx)
	f.LacksLocale = !(&model.Host{Locales: control.Locales(ctx)}).HasLocale(model.DefaultLocale)
	f.LacksUser = !succeeds(ctx, "id", postgresUser)
	f.examineSoftware(ctx)
	f.LacksExtensions = missingPackages(ctx, f.Packager, q.Extensions)
	f.FreeBytes, err = freeBytes(q.DataDir)
	if err != nil {
		return nil, err
	}

	if err := f.sumFiles(append([]string{BinaryPath}, q.Files...)); err != nil {
		return nil, err
	}
	f.findBinaries(ctx, q.Rollback)
	if q.Trial {
		f.tryBinary(ctx)
	}

	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return nil, err
	}
	f.BootID = strings.TrimSpace(string(boot))

	f.OutdatedPoolers = outdatedPoolers("/proc")
	if q.Updates {
		f.Updates, err = availableUpdates(ctx)
		if err := cmp.Or(err, f.examineInstances(ctx)); err != nil {
			return nil, err
		}
	}
	if q.NewPackages {
		f.NewPackages, err = hasNewPackages(ctx)
		if err != nil {
			return nil, err
		}
	}

	if err := f.readCertificates(); err != nil {
		return nil, err
	}

	if f.Systemd && len(q.Units) > 0 {
		args := append([]string{"show", "-p", "Id,UnitFileState,ActiveState"}, q.Units...)
		out, err := exec.CommandContext(ctx, "systemctl", args...).Output()
		if err != nil {
			return nil, fmt.Errorf("systemctl show: %w", err)
		}
		f.Units = parseUnits(out)
	}

	f.PortErrors = l.open(ctx, q.Ports)
	f.PoolErrors = checkPools(ctx, q)
	f.Closed = ClosedPaths(slices.Concat(publicPaths, []string{q.DataDir}, q.Pools)...)
	f.LacksXFS = !volume.HasXFS()
	return f, nil
}

// findBinaries describes the running, the installed and the previous pgctl. f.Files must have the installed one.
func (f *Facts) findBinaries(ctx context.Context, forRollback bool) {
	f.RunningLevel = fsm.Level
	f.InstalledSum = f.Files[BinaryPath]
	if sum, err := fileSum(PreviousBinaryPath); err == nil {
		f.PreviousSum = sum
	}

	switch {
	case !forRollback:
	case f.PreviousSum != "":
		f.RollbackLevel = storeLevel(ctx, PreviousBinaryPath)
	default: // an interrupted rollback may have restored it already
		f.RollbackLevel = storeLevel(ctx, BinaryPath)
	}
}

// sumFiles adds the checksums of those files that exist to f.Files.
func (f *Facts) sumFiles(paths []string) error {
	for _, path := range paths {
		sum, err := fileSum(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err == nil {
			f.Files[path] = sum
		}
	}
	return nil
}

// freeBytes returns the space available in dir or its nearest existing ancestor.
func freeBytes(dir string) (uint64, error) {
	dir = filepath.Clean(dir)
	for !exists(dir) && filepath.Dir(dir) != dir {
		dir = filepath.Dir(dir)
	}
	space, err := userfs.Own.Space(dir)
	return uint64(space.Free), err
}

// parseUnits parses the output of `systemctl show`: key=value lines, with a blank line between units.
func parseUnits(output []byte) map[string]Unit {
	units := map[string]Unit{}
	for _, text := range strings.Split(strings.TrimSpace(string(output)), "\n\n") {
		values := map[string]string{}
		for _, line := range strings.Split(text, "\n") {
			key, value, _ := strings.Cut(line, "=")
			values[key] = value
		}
		units[values["Id"]] = Unit{
			Enabled: values["UnitFileState"] == "enabled",
			Active:  values["ActiveState"] == "active",
			Stale:   exists(filepath.Join(staleDir, values["Id"])),
		}
	}
	return units
}

var dataDirPattern = regexp.MustCompile(`(?m)^data_dir\s*=\s*"([^"]+)"`)

// configuredDataDir returns the data_dir of the configuration file at path, or "" if the file does not exist.
func configuredDataDir(path string) (string, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if match := dataDirPattern.FindSubmatch(text); match != nil {
		return string(match[1]), err
	}
	return DefaultDataDir, err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func fileSum(path string) (string, error) {
	text, err := os.ReadFile(path)
	return Sum(text), err
}

func succeeds(ctx context.Context, binary string, args ...string) bool {
	return exec.CommandContext(ctx, binary, args...).Run() == nil
}

// distribution reads /etc/os-release.
func distribution() (name string, packager PackageManager) {
	text, err := os.ReadFile("/etc/os-release")
	if err != nil {
		return "an unknown system", ""
	}
	return parseRelease(text)
}

func parseRelease(text []byte) (name string, packager PackageManager) {
	values := map[string]string{}
	for line := range strings.SplitSeq(string(text), "\n") {
		key, value, _ := strings.Cut(line, "=")
		values[key] = strings.Trim(value, `"'`)
	}

	for _, family := range strings.Fields(values["ID"] + " " + values["ID_LIKE"]) {
		switch family {
		case "debian":
			packager = Apt
		case "rhel", "fedora":
			packager = Dnf
		}
	}
	return strings.TrimSpace(values["ID"] + " " + values["VERSION_ID"]), packager
}

// findPostgres adds the supported major versions that are installed.
func (f *Facts) findPostgres(ctx context.Context) {
	for _, v := range control.Discover(ctx, PostgresPaths) {
		f.PostgresDirs = append(f.PostgresDirs, v.Bin)
		f.Majors = append(f.Majors, v.Major)
		if v.LacksAmcheck() {
			f.Software.LacksAmcheck = append(f.Software.LacksAmcheck, v.Major)
		}
	}
}

// lacks returns those of majors that are not installed, sorted.
func (f *Facts) lacks(majors []int) []int {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(majors))),
		func(major int) bool { return slices.Contains(f.Majors, major) })
}

// tryBinary notes why a host without pgctl could not run it in an unprivileged unit.
func (f *Facts) tryBinary(ctx context.Context) {
	if !f.Systemd || f.InstalledSum != "" {
		return
	}
	if err := tryBeforeInstalling(ctx); err != nil {
		f.Software.TrialFailure = err.Error()
	}
}

func (f *Facts) readCertificates() error {
	for path, into := range map[string]*string{CAPath: &f.CA, CertificatePath: &f.Certificate} {
		text, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		*into = string(text)
	}
	return nil
}
