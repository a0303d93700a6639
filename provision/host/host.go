// Package host provisions a single host. [Inspect] gathers facts, [DesiredState.Plan] computes the missing
// steps without side effects, and [Apply] executes them. The sequence is idempotent. [Serve] offers these
// operations over an SSH session and runs as root on the host.
package host

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/volume"
)

const (
	// BinaryPath is the pgctl executable that the systemd units run.
	BinaryPath = "/usr/bin/pgctl"
	// PreviousBinaryPath is the executable kept for rolling back an upgrade.
	PreviousBinaryPath = BinaryPath + ".previous"
	// DaemonUnit is the systemd unit of the daemon.
	DaemonUnit = "pgctl.service"
	// SysctlUnit is the systemd unit that applies /etc/sysctl.d.
	SysctlUnit = "systemd-sysctl.service"
	// GuardUnit is the systemd unit of the guard.
	GuardUnit = "pgctl-guard.service"
	// CAPath is the CA certificate, which identifies the installation that a host belongs to.
	CAPath = "/etc/pgctl/tls/ca.pem"
	// ConfigPath is the daemon's configuration file.
	ConfigPath = "/etc/pgctl/pgctl.toml"
	// DefaultDataDir is the default of the daemon's data_dir.
	DefaultDataDir = "/var/lib/pgctl"
	// CertificatePath is the host's certificate.
	CertificatePath = "/etc/pgctl/tls/host.pem"
)

// DesiredState describes a fully provisioned host.
type DesiredState struct {
	Files    []File
	Units    []string               // units to enable and start, in order
	Address  string                 // IP address of the host
	Ports    []Port                 // ports that the daemon will listen on
	Packages []File                 // PostgreSQL packages for an offline install; if empty, the distribution's are used
	DataDir  string                 // the daemon's data_dir
	Pools    map[string]volume.Pool // by name

	Extensions []string // names of packages to install from the host's repositories
	Majors     []int    // PostgreSQL versions to install; if empty, any one will do
	PGDG       bool     // add the PostgreSQL project's repository
	Witness    bool     // install no packages at all
}

// File is a file to install on a host.
type File struct {
	Path         string      `json:"path"`
	Text         []byte      `json:"text"`
	Mode         fs.FileMode `json:"mode"`
	RestartUnits []string    `json:"restartUnits,omitempty"` // units to restart when the file changes
}

// Port is a listen address of a host.
type Port struct {
	Network string `json:"network"` // tcp or udp
	Address string `json:"address"` // ip:port
}

// String returns the port in the form "tcp 10.0.0.11:7433".
func (p Port) String() string { return p.Network + " " + p.Address }

// Query selects the files, units, ports and directories that Inspect examines.
type Query struct {
	Files        []string `json:"files"`
	Units        []string `json:"units"`
	Address      string   `json:"address,omitempty"` // IP address that the host should have
	Ports        []Port   `json:"ports"`
	DataDir      string   `json:"dataDir"`         // directory whose free space is reported
	Pools        []string `json:"pools,omitempty"` // directories
	VolumeGroups []string `json:"volumeGroups,omitempty"`
	// Extensions names the packages to look for.
	Extensions []string `json:"extensions,omitempty"`
	// Updates requests a check for newer PostgreSQL packages, which takes several seconds.
	Updates bool `json:"updates,omitempty"`
	// Rollback requests Facts.RollbackLevel, for which Inspect runs the binary.
	Rollback bool `json:"rollback,omitempty"`

	NewPackages bool `json:"newPackages,omitempty"` // find Facts.NewPackages
	// Trial requests Software.TrialFailure for a host that has no pgctl yet.
	Trial bool `json:"trial,omitempty"`
}

// Query returns the query for the facts that Plan and Preflight need.
func (d *DesiredState) Query() *Query {
	q := &Query{Units: append([]string{SysctlUnit}, d.Units...), Ports: d.Ports, DataDir: d.DataDir, Trial: true}
	for _, name := range slices.Sorted(maps.Keys(d.Pools)) {
		if pool := d.Pools[name]; pool.Type == volume.LVM {
			q.VolumeGroups = append(q.VolumeGroups, pool.VolumeGroup)
		} else {
			q.Pools = append(q.Pools, pool.Path)
		}
	}
	q.Address = d.Address
	q.Extensions = d.Extensions
	for _, f := range d.Files {
		q.Files = append(q.Files, f.Path)
	}
	return q
}

// Facts describes the current state of a host.
type Facts struct {
	OS           string            `json:"os"`           // "debian 12"
	Packager     PackageManager    `json:"packager"`     // empty if unsupported
	Systemd      bool              `json:"systemd"`      // booted with systemd
	Clock        time.Time         `json:"clock"`        // wall clock time
	FreeBytes    uint64            `json:"freeBytes"`    // available in Query.DataDir
	DataDir      string            `json:"dataDir"`      // configured data_dir; empty without a configuration
	PostgresDirs []string          `json:"postgres"`     // bin directories of supported PostgreSQL versions
	InstalledSum string            `json:"installedSum"` // SHA-256 of BinaryPath
	RunningSum   string            `json:"runningSum"`   // SHA-256 of the executable that gathered the facts
	PreviousSum  string            `json:"previousSum"`  // SHA-256 of PreviousBinaryPath; empty if absent
	Updates      []string          `json:"updates"`      // "postgresql-15 15.17-0+deb12u1 -> 15.18-0+deb12u1"
	Outdated     []string          `json:"outdated"`     // instances that need a restart for the installed packages
	BootID       string            `json:"boot"`         // kernel boot ID
	Files        map[string]string `json:"files"`        // SHA-256 of the existing files, by path
	CA           string            `json:"ca"`           // PEM; empty if not part of an installation
	Certificate  string            `json:"certificate"`
	Units        map[string]Unit   `json:"units"`
	Packaged     bool              `json:"packaged"`   // the units were installed by a deb or rpm package
	PortErrors   map[string]string `json:"portErrors"` // listen errors, by Port.String
	PoolErrors   []*model.Error    `json:"pools"`      // one error per unusable pool

	// The store levels of the executable that gathered the facts, and of the one that a rollback would run. 0 is unknown.
	RunningLevel  int `json:"runningLevel,omitempty"`
	RollbackLevel int `json:"rollbackLevel,omitempty"`

	Member       Member   `json:"member,omitzero"`
	Subnets      []string `json:"subnets,omitempty"`      // see model.Host
	LacksAddress bool     `json:"lacksAddress,omitempty"` // no interface has Query.Address

	Arch   string `json:"arch,omitempty"`   // GOARCH
	Majors []int  `json:"majors,omitempty"` // of PostgresDirs
	PGDG   bool   `json:"pgdg,omitempty"`   // APT has the PostgreSQL project's repository

	Software Software `json:"software,omitzero"`

	LacksLocale    bool `json:"lacksLocale,omitempty"` // model.DefaultLocale is not installed
	LacksXFS       bool `json:"lacksXFS,omitempty"`
	LacksPgBouncer bool `json:"lacksPgBouncer,omitempty"`
	LacksUser      bool `json:"lacksUser,omitempty"` // there is no OS user postgres

	LacksExtensions []string `json:"lacksExtensions,omitempty"` // those of Query.Extensions that are not installed
	Closed          []string `json:"closed,omitempty"`          // paths that other users need; see ClosedPaths
	OutdatedPoolers []string `json:"outdatedPoolers,omitempty"` // clusters running a since-replaced PgBouncer

	Exposed     []string `json:"exposed,omitempty"`     // instances that an upgrade of the packages would break
	NewPackages bool     `json:"newPackages,omitempty"` // packages have changed since the boot

	// Foreign has the packages of the running servers that pgctl does not manage, such as "postgresql-15".
	Foreign []string `json:"foreign,omitempty"`
}

// PackageManager identifies a host's package manager. It is empty on unsupported distributions.
type PackageManager string

// Supported package managers.
const (
	Apt PackageManager = "apt" // Debian, Ubuntu
	Dnf PackageManager = "dnf" // RHEL, Fedora and derivatives
)

// accepts reports whether p can install the package file.
func (p PackageManager) accepts(file string) bool {
	return (p == Apt && filepath.Ext(file) == ".deb") || (p == Dnf && filepath.Ext(file) == ".rpm")
}

// Unit is the state of a systemd unit.
type Unit struct {
	Enabled bool `json:"enabled"`
	Active  bool `json:"active"`
	Stale   bool `json:"stale,omitempty"` // its binary or configuration changed after it started
}

// upToDate reports whether the unit is enabled and running with its current files.
func (u Unit) upToDate() bool { return u.Enabled && u.Active && !u.Stale }

// Kind is the type of a Step.
type Kind string

// Steps that Plan returns, in execution order.
const (
	RepairMode        Kind = "repair-mode"       // see OpenPath
	AddUser           Kind = "add-user"          // postgres, on a witness
	AddPGDG           Kind = "add-pgdg"          // the PostgreSQL project's repository
	InstallPostgres   Kind = "install-postgres"  // without creating the distribution's default cluster
	InstallLocale     Kind = "install-locale"    // model.DefaultLocale
	InstallPgBouncer  Kind = "install-pgbouncer" // optional: only clusters with a pooler need it
	InstallExtensions Kind = "install-extensions"
	InstallXFS        Kind = "install-xfs" // for pools that enforce sizes
	LoadPolicy        Kind = "load-policy" // pgctl's SELinux module
	InstallBinary     Kind = "install-binary"
	WriteFile         Kind = "write-file"
	StartUnit         Kind = "start-unit" // enable, and start or restart
)

// Steps that run only on explicit request.
const (
	RemovePreviousBinary Kind = "remove-previous-binary" // prevent a rollback to an earlier upgrade's binary
	RestoreBinary        Kind = "restore-binary"         // roll back to PreviousBinaryPath
	UpgradePostgres      Kind = "upgrade-postgres"       // minor upgrade; does not restart instances
	LeaveAddress         Kind = "leave-address"          // stop the daemon, the instances and the poolers
	Reboot               Kind = "reboot"                 // returns without waiting
)

// Steps that uninstall pgctl, in execution order.
const (
	DisableUnits  Kind = "disable-units" // CodeRefused while an instance runs
	StopUnits     Kind = "stop-units"
	SetStateAside Kind = "set-state-aside"
	RemoveProgram Kind = "remove-program"
)

// Step is a single provisioning action.
type Step struct {
	Kind Kind   `json:"kind"`
	File *File  `json:"file,omitempty"`
	Unit string `json:"unit,omitempty"`
	Path string `json:"path,omitempty"` // for RepairMode; the data_dir for SetStateAside and LeaveAddress
	// Address is the former one, for LeaveAddress.
	Address string `json:"address,omitempty"`
	// Packages lists package files on the host that InstallPostgres installs instead of the distribution's, or
	// the names of the packages for InstallExtensions.
	Packages []string `json:"packages,omitempty"`
	Majors   []int    `json:"majors,omitempty"` // for InstallPostgres; if empty, the distribution's default
}

// String describes the step in one line. It omits file contents, which may be secret.
func (s Step) String() string {
	switch s.Kind {
	case RepairMode:
		return "make " + s.Path + " readable for all users"
	case AddUser:
		return "add the OS user " + postgresUser
	case AddPGDG:
		return "add the repository " + pgdgHost
	case InstallPostgres:
		return "install " + describeMajors(s.Majors)
	case InstallLocale:
		return "install locale " + model.DefaultLocale
	case InstallPgBouncer:
		return "install PgBouncer"
	case InstallExtensions:
		return "install " + strings.Join(s.Packages, ", ")
	case InstallXFS:
		return "install xfsprogs"
	case LoadPolicy:
		return "load pgctl's SELinux module"
	case InstallBinary:
		return "install " + BinaryPath
	case RemovePreviousBinary:
		return "remove " + PreviousBinaryPath
	case RestoreBinary:
		return "restore the previous " + BinaryPath
	case UpgradePostgres:
		return "upgrade the PostgreSQL and PgBouncer packages"
	case DisableUnits:
		return "disable pgctl's units"
	case StopUnits:
		return "stop pgctl's units"
	case SetStateAside:
		return "move /etc/pgctl and the daemon's state to " + filepath.Join(s.Path, uninstalledDir)
	case RemoveProgram:
		return "remove pgctl's binary, units, PAM module, firewall rules and kernel settings"
	case LeaveAddress:
		return "stop pgctl and PostgreSQL to leave " + s.Address
	case Reboot:
		return "reboot"
	case WriteFile:
		return "write " + s.File.Path
	}
	return "start " + s.Unit
}

// Plan returns the steps that bring a host with the given facts to the desired state. Units are restarted if
// their binary or files change; this does not affect running PostgreSQL instances.
func (d *DesiredState) Plan(facts *Facts) []Step {
	steps := facts.ModeRepairs()
	if !d.Witness {
		steps = append(steps, d.packageSteps(facts)...)
	} else if facts.LacksUser {
		steps = append(steps, Step{Kind: AddUser})
	}

	if facts.Software.LacksPolicy {
		steps = append(steps, Step{Kind: LoadPolicy})
	}
	newBinary := facts.InstalledSum != facts.RunningSum
	if newBinary {
		steps = append(steps, Step{Kind: InstallBinary})
	}
	stale := map[string]bool{}
	for _, f := range d.Files {
		if facts.Files[f.Path] == Sum(f.Text) {
			continue
		}
		steps = append(steps, Step{Kind: WriteFile, File: &f})
		for _, unit := range f.RestartUnits {
			stale[unit] = true
		}
	}

	if stale[SysctlUnit] || facts.Units[SysctlUnit].Stale { // a oneshot unit
		steps = append(steps, Step{Kind: StartUnit, Unit: SysctlUnit})
	}
	for _, unit := range d.Units {
		if newBinary || facts.Software.LacksPolicy || stale[unit] || !facts.Units[unit].upToDate() {
			steps = append(steps, Step{Kind: StartUnit, Unit: unit})
		}
	}
	return steps
}

// packageSteps returns the steps that install what instances need.
func (d *DesiredState) packageSteps(facts *Facts) (steps []Step) {
	if d.PGDG && !facts.PGDG && len(d.Packages) == 0 {
		steps = append(steps, Step{Kind: AddPGDG})
	}
	if lacking := facts.lacks(d.Majors); len(facts.PostgresDirs) == 0 || len(lacking) > 0 {
		install := Step{Kind: InstallPostgres, Majors: lacking}
		for _, p := range d.Packages {
			if facts.Packager.accepts(p.Path) {
				steps = append(steps, Step{Kind: WriteFile, File: &p})
				install.Packages = append(install.Packages, p.Path)
			}
		}
		steps = append(steps, install)
	}

	// Debian generates the locale from files that PostgreSQL depends on. dnf has to download it.
	if facts.LacksLocale && (facts.Packager == Apt || (facts.Packager == Dnf && len(d.Packages) == 0)) {
		steps = append(steps, Step{Kind: InstallLocale})
	}
	if facts.LacksPgBouncer && facts.Packager != "" && len(d.Packages) == 0 {
		steps = append(steps, Step{Kind: InstallPgBouncer})
	}
	if len(facts.LacksExtensions) > 0 {
		steps = append(steps, Step{Kind: InstallExtensions, Packages: facts.LacksExtensions})
	}
	if facts.LacksXFS && d.enforcesSizes() && facts.Packager != "" {
		steps = append(steps, Step{Kind: InstallXFS})
	}
	return steps
}

const (
	minFreeBytes = 1 << 30
	maxClockSkew = 5 * time.Minute // certificates tolerate an hour, but logs become hard to correlate
)

// Preflight returns the problems that prevent provisioning the host. It compares the host's clock with now,
// and its CA certificate with caPEM.
func (d *DesiredState) Preflight(facts *Facts, now time.Time, caPEM string) []*model.Error {
	all := d.checkSoftware(facts)
	refuse := func(hint, format string, args ...any) {
		all = append(all, model.Errorf(model.CodeRefused, format, args...).WithHint("%s", hint))
	}

	if !facts.Systemd {
		refuse("pgctl runs as a systemd unit", "the host is not running systemd (%s)", facts.OS)
	}
	if len(facts.PostgresDirs) == 0 && facts.Packager == "" && !d.Witness {
		refuse("install PostgreSQL 15 or newer without creating a cluster, then retry",
			"PostgreSQL is not installed, and pgctl cannot install it on %s", facts.OS)
	}
	if lacking := facts.lacks(d.Majors); len(lacking) > 0 && facts.Packager != Apt && len(d.Packages) == 0 {
		refuse("install it manually, or supply the packages with --packages",
			"pgctl cannot install %s on %s", describeMajors(lacking), facts.OS)
	}
	if d.PGDG && facts.Packager != Apt {
		refuse("add it manually, and remove postgresql.repository from the host list",
			"pgctl cannot add the PostgreSQL project's repository on %s", facts.OS)
	}
	if len(d.Extensions) > 0 && facts.Packager == "" {
		refuse("install them manually, and remove them from the host list",
			"pgctl cannot install extensionPackages on %s", facts.OS)
	}

	if facts.CA != "" && facts.CA != caPEM {
		refuse("to reuse the host, stop pgctl on it and move /etc/pgctl and /var/lib/pgctl aside",
			"the host belongs to another installation")
	}
	if facts.DataDir != "" && facts.DataDir != d.DataDir {
		refuse("set `dataDir: "+facts.DataDir+"`; to change it, drain and remove the host, then add it again",
			"the host's data directory is %s, not %s", facts.DataDir, d.DataDir)
	}

	if skew := facts.Clock.Sub(now); skew.Abs() > maxClockSkew {
		refuse("set up time synchronization on the host, for example with chrony",
			"the host's clock differs by %s from this machine's", skew.Round(time.Second))
	}
	all = append(all, facts.PoolErrors...)
	if facts.FreeBytes < minFreeBytes {
		refuse("free up space, or mount a disk there", "only %d MB free for %s", facts.FreeBytes>>20, d.DataDir)
	}

	if facts.LacksAddress {
		refuse("give the host that address, or list one that it has", "no interface of the host has address %s", d.Address)
	} else if !facts.Units[DaemonUnit].Active {
		for _, p := range d.Ports {
			if cause := facts.PortErrors[p.String()]; cause != "" {
				refuse("check that the address belongs to the host; `ss -lnp` shows which process uses the port",
					"cannot listen on %s: %s", p, cause)
			}
		}
	}
	return all
}

// Sum returns the hex-encoded SHA-256 of text.
func Sum(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// PlatformOf returns the GOOS/GOARCH of an ELF executable, such as "linux/amd64". For any other file, it returns the
// error of debug/elf.
func PlatformOf(binary []byte) (string, error) {
	file, err := elf.NewFile(bytes.NewReader(binary))
	if err != nil {
		return "an unknown platform", err
	}
	names := map[elf.Machine]string{elf.EM_X86_64: "amd64", elf.EM_AARCH64: "arm64"}
	return "linux/" + cmp.Or(names[file.Machine], file.Machine.String()), nil
}
