// Package dev implements pgctl dev: a playground installation whose hosts are daemons on loopback addresses
// of the local machine.
package dev

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
)

// SystemDir is the default playground directory for root.
const SystemDir = "/var/lib/pgctl-dev"

const (
	markerFile        = ".pgctl-dev" // only a directory that contains this file is ever removed
	maxHosts          = 9
	firstPostgresPort = 15432 // avoids a system PostgreSQL on 5432
)

// Playground is a directory that holds the hosts of one installation. Its JSON form is the marker file.
type Playground struct {
	Dir     string `json:"-"`
	Version int    `json:"pgctlDev"` // version of the directory layout
	Count   int    `json:"hosts"`
	// Network replaces the first three bytes of the addresses. Tests with a network namespace of their own set it,
	// because Kubernetes refuses loopback addresses.
	Network string `json:"network,omitempty"`
}

// Host is a simulated host: a daemon with its own loopback address and directory.
type Host struct {
	Name       string // dev-N
	Address    string // 127.0.0.N
	DataCenter string // a, b, c, a …
	Dir        string
	Server     bool // whether it is an initial Raft server
}

func (h Host) configFile() string    { return filepath.Join(h.Dir, "pgctl.toml") }
func (h Host) logFile() string       { return filepath.Join(h.Dir, "daemon.log") }
func (h Host) pidFile() string       { return filepath.Join(h.Dir, "daemon.pid") }
func (h Host) dataDir() string       { return filepath.Join(h.Dir, "data") }
func (h Host) secretKeyFile() string { return filepath.Join(h.Dir, "secret.key") }
func (h Host) socketDir() string     { return filepath.Join(h.Dir, "run") }
func (h Host) listen(port int) string {
	return h.Address + ":" + strconv.Itoa(port)
}

func (p *Playground) file(name string) string { return filepath.Join(p.Dir, name) }

// Hosts returns all hosts. The first three are Raft servers; with fewer than three, only the first is.
func (p *Playground) Hosts() []Host {
	servers := 3
	if p.Count < servers {
		servers = 1
	}

	all := make([]Host, p.Count)
	for i := range all {
		name := fmt.Sprintf("dev-%d", i+1)
		all[i] = Host{
			Name:       name,
			Address:    fmt.Sprintf("%s.%d", cmp.Or(p.Network, "127.0.0"), i+1),
			DataCenter: string(rune('a' + i%3)),
			Dir:        p.file(name),
			Server:     i < servers,
		}
	}
	return all
}

// Host returns the named host, or a CodeNotFound error.
func (p *Playground) Host(name string) (Host, error) {
	var names []string
	for _, h := range p.Hosts() {
		if h.Name == name {
			return h, nil
		}
		names = append(names, h.Name)
	}
	return Host{}, model.Errorf(model.CodeNotFound, "host %q not found in the playground", name).
		WithHint("available hosts: %s", strings.Join(names, ", "))
}

func (p *Playground) apiAddresses() []string {
	var all []string
	for _, h := range p.Hosts() {
		all = append(all, h.listen(apiPort))
	}
	return all
}

// DefaultDir returns the current user's default playground directory. It returns CodeInvalid if that depends on a home
// directory and there is none.
func DefaultDir() (string, error) {
	if os.Getuid() == 0 {
		return SystemDir, nil
	}
	if data := os.Getenv("XDG_DATA_HOME"); filepath.IsAbs(data) {
		return filepath.Join(data, "pgctl-dev"), nil
	}

	home, err := os.UserHomeDir()
	if err != nil {
		return "", model.Errorf(model.CodeInvalid, "cannot determine the playground directory: %w", err).
			WithHint("use --dir")
	}
	return filepath.Join(home, ".local/share/pgctl-dev"), nil
}

// Open opens the playground in dir. It returns CodeNotFound if dir is missing or empty. To protect unrelated
// data, it refuses a symbolic link, another user's directory and a directory without the marker file.
func Open(dir string) (*Playground, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}

	info, err := os.Lstat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, notFoundError(dir)
	}
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "cannot access the playground: %w", err)
	}
	owner := info.Sys().(*syscall.Stat_t).Uid
	if !info.IsDir() || int(owner) != os.Getuid() {
		return nil, model.Errorf(model.CodeRefused, "%s is not a directory owned by user %d", dir, os.Getuid()).
			WithHint("run as its owner, or choose another directory with --dir")
	}

	text, err := os.ReadFile(filepath.Join(dir, markerFile))
	if errors.Is(err, fs.ErrNotExist) {
		entries, err := os.ReadDir(dir)
		if err == nil && len(entries) == 0 {
			return nil, notFoundError(dir)
		}
		return nil, model.Errorf(model.CodeRefused, "%s is not empty and is not a playground", dir).
			WithHint("choose an empty or new directory with --dir")
	}

	p := &Playground{Dir: dir}
	if err == nil {
		err = json.Unmarshal(text, p)
	}
	if err != nil || p.Version != 1 || p.Count < 1 || p.Count > maxHosts {
		return nil, model.Errorf(model.CodeInvalid, "invalid marker file %s", filepath.Join(dir, markerFile)).
			WithHint("the playground may have been created by another version of pgctl")
	}
	return p, nil
}

func notFoundError(dir string) error {
	return model.Errorf(model.CodeNotFound, "no playground in %s", dir).WithHint("create one with `pgctl dev up`")
}

func checkCount(hosts int) error {
	if hosts < 1 || hosts > maxHosts {
		return model.Invalid("hosts", "invalid number of hosts: %d", hosts).WithHint("use 1 to %d", maxHosts)
	}
	return nil
}

// create creates the playground's directory and marker file.
func create(dir string, count int) (*Playground, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if err := checkCount(count); err != nil {
		return nil, err
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "cannot create the playground: %w", err).
			WithHint("choose another directory with --dir")
	}
	// Override the umask so that the postgres user can traverse the directory.
	if err := os.Chmod(dir, 0o755); err != nil {
		return nil, err
	}
	if os.Getuid() == 0 {
		if err := checkTraversable(dir); err != nil {
			return nil, errors.Join(err, os.Remove(dir))
		}
	}

	p := &Playground{Dir: dir, Version: 1, Count: count}
	text, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	return p, os.WriteFile(p.file(markerFile), append(text, '\n'), 0o644)
}

// checkTraversable verifies that the postgres user has search permission on dir and all its parents.
func checkTraversable(dir string) error {
	u, err := user.Lookup(config.Default().PostgresUser)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "%w", err).
			WithHint("install PostgreSQL, which creates the user, or run as a non-root user")
	}
	groups, err := u.GroupIds()
	if err != nil {
		return err
	}

	resolved, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	for d := resolved; ; d = filepath.Dir(d) {
		var s syscall.Stat_t
		if err := syscall.Stat(d, &s); err != nil {
			return fmt.Errorf("%s: %w", d, err)
		}

		bit := uint32(syscall.S_IXOTH)
		if fmt.Sprint(s.Uid) == u.Uid {
			bit = syscall.S_IXUSR
		} else if gid := fmt.Sprint(s.Gid); gid == u.Gid || slices.Contains(groups, gid) {
			bit = syscall.S_IXGRP
		}
		if s.Mode&bit == 0 {
			return model.Errorf(model.CodeInvalid, "user postgres cannot access %s (mode %o)",
				d, s.Mode&0o777).WithHint("choose another directory with --dir, or run: chmod o+x %s", d)
		}

		if d == "/" {
			return nil
		}
	}
}

// Remove deletes the playground's directory after verifying its marker file. It fails as Open does, or with the file
// system's error, after which it may be repeated.
func (p *Playground) Remove() error {
	if _, err := Open(p.Dir); err != nil {
		return err
	}

	// Remove the marker last so that an interrupted removal can be repeated.
	entries, err := os.ReadDir(p.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() != markerFile {
			if err := os.RemoveAll(p.file(e.Name())); err != nil {
				return err
			}
		}
	}
	return os.RemoveAll(p.Dir)
}
