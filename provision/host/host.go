// Package host makes a bare server what an installation wants it to be. Look says what is there, Plan (pure) what is
// missing, and Do does it, one typed step after the other; all can be repeated at any time. Serve does this for somebody
// at the other end of an SSH connection: it runs on that server, as root.
package host

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

const (
	// Program is where the units look for pgctl.
	Program = "/usr/bin/pgctl"
	// Previous is the one before it.
	Previous = Program + ".previous"
	// Daemon is the unit of the daemon: while it runs, the installation's ports are its own.
	Daemon = "pgctl.service"
	// Kernel is the unit that applies what /etc/sysctl.d says.
	Kernel = "systemd-sysctl.service"
	// Guard is the unit of the guard.
	Guard = "pgctl-guard.service"
	// CA is the certificate that says to which installation a host belongs.
	CA = "/etc/pgctl/tls/ca.pem"
	// Config is the daemon's configuration.
	Config = "/etc/pgctl/pgctl.toml"
	// DefaultData is the folder for data where the configuration names none.
	DefaultData = "/var/lib/pgctl"
	// Certificate is the host's own.
	Certificate = "/etc/pgctl/tls/host.pem"
)

// Wish is what a host is to have.
type Wish struct {
	Files    []File
	Units    []string // enabled and running, in the order in which they are started
	Ports    []Port   // that the daemon will listen on
	Packages []File   // of PostgreSQL, where it cannot be downloaded; none: the distribution's
	Data     string   // the folder for data
	Pools    []string // folders for data on other disks
}

// File is one that is to be there with exactly this text.
type File struct {
	Path string      `json:"path"`
	Text []byte      `json:"text"`
	Mode fs.FileMode `json:"mode"`
	For  []string    `json:"for,omitempty"` // units that read it only when they start
}

// Port is a listener on this host.
type Port struct {
	Network string `json:"network"` // tcp or udp
	Address string `json:"address"` // ip:port
}

// String is "tcp 10.0.0.11:7433".
func (p Port) String() string { return p.Network + " " + p.Address }

// Question is what Look wants to know.
type Question struct {
	Files []string `json:"files"`
	Units []string `json:"units"`
	Ports []Port   `json:"ports"`
	Data  string   `json:"data"` // how much room there is
	Pools []string `json:"pools,omitempty"`
	// Updates asks for newer packages of PostgreSQL, which takes some seconds.
	Updates bool `json:"updates,omitempty"`
}

// Question asks for what Plan needs.
func (w *Wish) Question() *Question {
	q := &Question{Units: append([]string{Kernel}, w.Units...), Ports: w.Ports, Data: w.Data, Pools: w.Pools}
	for _, f := range w.Files {
		q.Files = append(q.Files, f.Path)
	}
	return q
}

// Facts are what was found on a host.
type Facts struct {
	OS          string            `json:"os"`        // "debian 12"
	Packager    Packager          `json:"packager"`  // that installs packages there
	Systemd     bool              `json:"systemd"`   // it runs the host
	Clock       time.Time         `json:"clock"`     // the wall clock there
	FreeBytes   uint64            `json:"freeBytes"` // for data
	Data        string            `json:"data"`      // the folder for data that its daemon has; empty: there is no daemon
	Postgres    []string          `json:"postgres"`  // folders with a server of a supported version
	Program     string            `json:"program"`   // SHA-256 of the program that is installed
	Own         string            `json:"own"`       // of the one that answers
	Previous    string            `json:"previous"`  // of the one before; empty: there is none
	Updates     []string          `json:"updates"`   // "postgresql-15 15.17-0+deb12u1 -> 15.18-0+deb12u1"
	Outdated    []string          `json:"outdated"`  // instances whose server runs a program that was replaced since
	Boot        string            `json:"boot"`      // id of this boot
	Files       map[string]string `json:"files"`     // SHA-256 by path, of those that are there
	CA          string            `json:"authority"` // PEM; empty: the host belongs to no installation
	Certificate string            `json:"certificate"`
	Units       map[string]Unit   `json:"units"`
	Packaged    bool              `json:"packaged"` // the units came with a package of pgctl
	Taken       map[string]string `json:"taken"`    // why nobody can listen there, by port
	Pools       []*model.Error    `json:"pools"`    // why some of the folders cannot be used
}

// Packager is a program that installs packages, or "" where none is known.
type Packager string

// The packagers.
const (
	Apt Packager = "apt" // Debian, Ubuntu
	Dnf Packager = "dnf" // Red Hat's family
)

// takes says whether a file is a package for it.
func (p Packager) takes(file string) bool {
	return p == Apt && filepath.Ext(file) == ".deb" || p == Dnf && filepath.Ext(file) == ".rpm"
}

// Unit is the state of a systemd unit.
type Unit struct {
	Enabled bool `json:"enabled"`
	Active  bool `json:"active"`
	Stale   bool `json:"stale,omitempty"` // something that it reads when it starts was changed since
}

// runs says whether it runs as it is to, now and after a boot.
func (u Unit) runs() bool { return u.Enabled && u.Active && !u.Stale }

// Kind is what a step does.
type Kind string

// The steps, in the order in which they are done.
const (
	InstallPostgres Kind = "install-postgres" // the distribution's, without a cluster of its own
	InstallProgram  Kind = "install-program"
	WriteFile       Kind = "write-file"
	StartUnit       Kind = "start-unit" // enabled, and started anew when it ran
)

// The steps that are only done when somebody asks for them.
const (
	ForgetPrevious  Kind = "forget-previous"  // so that only what is installed from now on can be taken back
	RestoreProgram  Kind = "restore-program"  // the previous one
	UpgradePostgres Kind = "upgrade-postgres" // packages of the same major version; servers that run go on with the old ones
	Reboot          Kind = "reboot"           // ordered, not awaited
)

// Step is one thing to do on a host.
type Step struct {
	Do   Kind   `json:"do"`
	File *File  `json:"file,omitempty"`
	Unit string `json:"unit,omitempty"`
	// Packages are files that were written before, to be installed instead of the distribution's.
	Packages []string `json:"packages,omitempty"`
}

// String says it in a line, without the text of a file: that can be a key.
func (s Step) String() string {
	switch s.Do {
	case InstallPostgres:
		return "install PostgreSQL"
	case InstallProgram:
		return "install " + Program
	case ForgetPrevious:
		return "remove " + Previous
	case RestoreProgram:
		return "take back the previous " + Program
	case UpgradePostgres:
		return "upgrade the packages of PostgreSQL"
	case Reboot:
		return "reboot"
	case WriteFile:
		return "write " + s.File.Path
	}
	return "start " + s.Unit
}

// Plan says what is missing. A daemon is started anew when something that it reads changed; PostgreSQL servers outlive
// that.
func (w *Wish) Plan(found *Facts) []Step {
	var steps []Step
	if len(found.Postgres) == 0 {
		install := Step{Do: InstallPostgres}
		for _, p := range w.Packages {
			if found.Packager.takes(p.Path) {
				steps = append(steps, Step{Do: WriteFile, File: &p})
				install.Packages = append(install.Packages, p.Path)
			}
		}
		steps = append(steps, install)
	}
	changed := found.Program != found.Own
	if changed {
		steps = append(steps, Step{Do: InstallProgram})
	}
	stale := map[string]bool{}
	for _, f := range w.Files {
		if found.Files[f.Path] == Sum(f.Text) {
			continue
		}
		steps = append(steps, Step{Do: WriteFile, File: &f})
		for _, unit := range f.For {
			stale[unit] = true
		}
	}
	if stale[Kernel] || found.Units[Kernel].Stale { // once: it does not go on running
		steps = append(steps, Step{Do: StartUnit, Unit: Kernel})
	}
	for _, unit := range w.Units {
		if changed || stale[unit] || !found.Units[unit].runs() {
			steps = append(steps, Step{Do: StartUnit, Unit: unit})
		}
	}
	return steps
}

const (
	leastFree = 1 << 30
	mostSkew  = 5 * time.Minute // certificates bear an hour, people who read logs of two hosts do not
)

// Problems are why a host cannot be taken as it is. now is the clock of who asks; authority the certificate of the
// installation, in PEM.
func (w *Wish) Problems(found *Facts, now time.Time, authority string) []*model.Error {
	var all []*model.Error
	refuse := func(hint, format string, args ...any) {
		all = append(all, model.Errorf(model.CodeRefused, format, args...).WithHint("%s", hint))
	}
	if !found.Systemd {
		refuse("pgctl runs as a systemd unit", "systemd does not run this host (%s)", found.OS)
	}
	if len(found.Postgres) == 0 && found.Packager == "" {
		refuse("install version 15 or newer there, without a cluster, and run this again",
			"there is no PostgreSQL, and pgctl cannot install it on %s", found.OS)
	}
	if found.CA != "" && found.CA != authority {
		refuse("if it does not any more: stop pgctl there and move /etc/pgctl and /var/lib/pgctl away", "it belongs to another installation")
	}
	if found.Data != "" && found.Data != w.Data {
		refuse("write `dataDir: "+found.Data+"`; to move it, drain and remove the host, and set it up anew", "its data lies in %s, not in %s", found.Data, w.Data)
	}
	if skew := found.Clock.Sub(now); skew.Abs() > mostSkew {
		refuse("set up time synchronization there, chrony for example", "its clock differs by %s from this machine's", skew.Round(time.Second))
	}
	all = append(all, found.Pools...)
	if found.FreeBytes < leastFree {
		refuse("make room, or mount a disk there", "there are %d MB free for %s", found.FreeBytes>>20, w.Data)
	}
	if !found.Units[Daemon].Active {
		for _, p := range w.Ports {
			if why := found.Taken[p.String()]; why != "" {
				refuse("`ss -lnp` there shows who listens; the address must be the host's own", "nothing can listen on %s: %s", p, why)
			}
		}
	}
	return all
}

// Sum is the SHA-256 of a text, in hexadecimal digits.
func Sum(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// SystemOf is the system that a program was built for: linux/amd64.
func SystemOf(program []byte) (string, error) {
	file, err := elf.NewFile(bytes.NewReader(program))
	if err != nil {
		return "no program of Linux", err
	}
	names := map[elf.Machine]string{elf.EM_X86_64: "amd64", elf.EM_AARCH64: "arm64"}
	return "linux/" + cmp.Or(names[file.Machine], file.Machine.String()), nil
}
