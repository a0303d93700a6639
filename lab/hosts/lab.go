// Package hosts runs several hosts on one Linux machine and injects faults into them. Each host is a
// container with systemd, sshd, PostgreSQL and pgctl. A user-space router connects the data centers, which
// are isolated from the machine's own network. See lab/DESIGN.md.
package hosts

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// DefaultName is the default lab name. A lab's directory, namespaces and cgroups are named after it.
const DefaultName = "pgctl-lab"

const (
	markerFile    = "lab.json" // only a directory that contains this file is ever removed
	layoutVersion = 1          // version of the directory layout
	maxSites      = 9
	maxHosts      = 20 // per site
	maxVoters     = 3
	outside       = "outside" // the site of the clients
	clientName    = "client"
)

// Config describes a new lab.
type Config struct {
	Name  string // a-z, 0-9 and -, at most 12 characters; empty means DefaultName
	Sites []int  // hosts per data center (a, b, c, ...); nil means the existing layout, or 1,1,1
	// Packages lists additional Debian packages to install.
	Packages []string
	Bare     bool // set up SSH access only, without pgctl
	// Suites gives the Debian release of h1, h2 and so on. The last one also applies to all further hosts.
	Suites     []Suite
	FileSystem FileSystem // of the data disks
	// CPUWeights gives each host an equal share of the CPUs, which its systemd divides by the weights of its units.
	// Otherwise the kernel weighs the sessions of all hosts against each other.
	CPUWeights bool
}

// Lab is a set of hosts. All its state is in its directory and in the kernel, so it outlives the process that
// created it.
type Lab struct {
	Name   string `json:"-"`
	Dir    string `json:"-"`
	Layout int    `json:"pgctlLab"`
	Sites  []int  `json:"sites"`
	Bare   bool   `json:"bare,omitempty"`

	FileSystem FileSystem `json:"fileSystem,omitempty"`
	CPUWeights bool       `json:"cpuWeights,omitempty"`
	Origin     string     `json:"origin,omitempty"` // of a clone: the directory of the lab that it was made from
}

// Host is a container in a Lab.
type Host struct {
	Name       string     // h1, h2 …
	DataCenter string     // a, b, c …
	Address    netip.Addr // in the network of its data center
	Server     bool       // the daemon is a Raft member
	dir        string
	namespace  string // network namespace
}

// Open returns an existing lab. The error wraps fs.ErrNotExist if there is none.
func Open(name string) (*Lab, error) {
	l, err := newLab(name)
	if err != nil {
		return nil, err
	}

	text, err := os.ReadFile(filepath.Join(l.Dir, markerFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("lab %q does not exist; create it with `lab up`: %w", l.Name, err)
	}
	if err == nil {
		err = json.Unmarshal(text, l)
	}
	if err != nil || l.Layout != layoutVersion {
		return nil, fmt.Errorf("%s is not a valid lab marker file: %w", filepath.Join(l.Dir, markerFile), err)
	}
	return l, nil
}

var validName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,11}$`)

func newLab(name string) (*Lab, error) {
	if name == "" {
		name = DefaultName
	}
	if !validName.MatchString(name) {
		return nil, fmt.Errorf("invalid lab name %q: use a-z, 0-9 and -, at most 12 characters", name)
	}
	return &Lab{Name: name, Dir: filepath.Join("/var/lib", name)}, nil
}

// create creates the lab's directory and marker file. It refuses to use a directory that is not empty.
func create(config Config, origin string) (*Lab, error) {
	l, err := newLab(config.Name)
	if err != nil {
		return nil, err
	}

	if config.Sites == nil {
		config.Sites = []int{1, 1, 1}
	}
	if len(config.Sites) < 1 || len(config.Sites) > maxSites ||
		slices.Min(config.Sites) < 1 || slices.Max(config.Sites) > maxHosts {
		return nil, fmt.Errorf("invalid sites %v: need 1 to %d data centers with 1 to %d hosts each",
			config.Sites, maxSites, maxHosts)
	}
	l.Layout = layoutVersion
	l.Sites = config.Sites
	l.Bare = config.Bare
	l.FileSystem = config.FileSystem
	l.CPUWeights = config.CPUWeights
	l.Origin = origin

	if entries, err := os.ReadDir(l.Dir); err == nil && len(entries) > 0 {
		return nil, fmt.Errorf("%s is not empty and does not contain a lab", l.Dir)
	}
	text, err := json.Marshal(l)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(l.Dir, 0o755); err != nil {
		return nil, err
	}
	return l, os.WriteFile(l.file(markerFile), append(text, '\n'), 0o644)
}

func (l *Lab) file(name string) string { return filepath.Join(l.Dir, name) }

// OriginDir returns the directory with the shared storage and the credentials: Dir, unless the lab is a clone.
func (l *Lab) OriginDir() string { return cmp.Or(l.Origin, l.Dir) }

func (l *Lab) originFile(name string) string { return filepath.Join(l.OriginDir(), name) }

// sites returns the names of the data centers, followed by the client site.
func (l *Lab) sites() []string {
	var all []string
	for i := range l.Sites {
		all = append(all, string(rune('a'+i)))
	}
	return append(all, outside)
}

// Hosts returns all hosts, ordered by data center. Three of them, spread over the data centers, are servers;
// a lab with fewer than three hosts has one server.
func (l *Lab) Hosts() []Host {
	var all []Host
	for site, count := range l.Sites {
		for n := range count {
			name := fmt.Sprintf("h%d", len(all)+1)
			all = append(all, l.newHost(name, l.sites()[site], address(site, n)))
		}
	}

	voters := maxVoters
	if len(all) < voters {
		voters = 1
	}
	for n := 0; voters > 0; n++ {
		for i := range all {
			if voters > 0 && all[i].indexInSite() == n {
				all[i].Server = true
				voters--
			}
		}
	}

	for i, h := range all {
		all[i] = h.withSavedAddress()
	}
	return all
}

func (l *Lab) newHost(name, dataCenter string, address netip.Addr) Host {
	return Host{Name: name, DataCenter: dataCenter, Address: address, dir: l.file(name), namespace: l.Name + "-" + name}
}

// Host returns the host or duplicate with the given name. For an unknown name, the error lists the hosts.
func (l *Lab) Host(name string) (Host, error) {
	var names []string
	for _, h := range l.Machines() {
		if h.Name == name {
			return h, nil
		}
		names = append(names, h.Name)
	}
	return Host{}, fmt.Errorf("unknown host %q; the hosts are %s", name, strings.Join(names, ", "))
}

// HostsIn returns the hosts of a data center.
func (l *Lab) HostsIn(dataCenter string) []Host {
	return slices.DeleteFunc(l.Hosts(), func(h Host) bool { return h.DataCenter != dataCenter })
}

func (l *Lab) client() Host { return l.newHost(clientName, outside, address(len(l.Sites), 0)) }

// MissingPrerequisites returns the privileges, binaries and kernel features that this machine lacks to run a
// lab.
func MissingPrerequisites() []string {
	var missing []string
	if os.Getuid() != 0 {
		missing = append(missing, "root")
	}

	packages := map[string]string{
		"systemd-nspawn": "systemd-container",
		"mmdebstrap":     "mmdebstrap",
		"nft":            "nftables",
		"ip":             "iproute2",
		"nsenter":        "util-linux",
		"mkfs.ext4":      "e2fsprogs",
		"mkfs.xfs":       "xfsprogs",
		"ssh-keygen":     "openssh-client",
	}
	for binary, from := range packages {
		if _, err := exec.LookPath(binary); err != nil {
			missing = append(missing, fmt.Sprintf("%s (package %s)", binary, from))
		}
	}

	for _, device := range []string{"/dev/net/tun", "/dev/loop-control"} {
		if _, err := os.Stat(device); err != nil {
			missing = append(missing, device)
		}
	}
	if _, err := cgroupMount(); err != nil {
		missing = append(missing, err.Error())
	}

	slices.Sort(missing)
	return missing
}

// run runs a command and returns its combined output, which is also included in any error.
func run(ctx context.Context, binary string, args ...string) (string, error) {
	return runWithInput(ctx, "", binary, args...)
}

// runWithInput is like run but supplies standard input.
func runWithInput(ctx context.Context, input, binary string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, binary, args...)
	var out bytes.Buffer
	c.Stdin = strings.NewReader(input)
	c.Stdout = &out
	c.Stderr = &out
	if err := c.Run(); err != nil {
		return out.String(), fmt.Errorf("%s %s: %w: %s",
			binary, strings.Join(args, " "), err, strings.TrimSpace(out.String()))
	}
	return out.String(), nil
}
