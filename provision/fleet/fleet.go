// Package fleet installs, upgrades and reboots the hosts of an installation.
//
// Each operation connects to the hosts, over SSH or locally, inspects them, presents a plan and applies it after
// confirmation. Up, Join and Upgrade plan only what is missing, so an interrupted run can be repeated. The work on
// each host is done by provision/host. The REST API is reached through the SSH connections, so the workstation needs
// no other route to the hosts.
package fleet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/host"
)

// Options holds the settings common to all operations. The functions are required.
type Options struct {
	// SSH connects to the hosts. If it is nil, the only host is the local machine, and the caller must be root.
	SSH *provision.Dialer
	// Binary is the path of the pgctl binary to install; the default is the running one. Setting it permits a
	// downgrade.
	Binary string
	// Version is the version of the running binary.
	Version string
	// DryRun stops the operation after its plan has been shown.
	DryRun bool
	// Confirm is called before a plan is applied, with a phrase that completes "this would". Its error ends the operation.
	Confirm func(effect string) error
	// Changed is called at least once if the operation changes the hosts or the installation or, with DryRun, would.
	Changed func()
	// Progress prints one line. It may be called concurrently.
	Progress func(format string, args ...any)
}

// fleet holds the connections of one operation.
type fleet struct {
	Options
	dir      string // local directory with the installation's credentials
	binary   *provision.Binary
	platform string // OS and architecture of binary
	targets  []*target
	api      *client.Client // client for the Raft servers; set by connectAPI

	tally    tally
	selected []string // the only clusters that an upgrade of PostgreSQL restarts; nil for all
}

// openFleet prepares an operation on an existing installation. It does not connect yet.
func openFleet(opts Options, list *provision.HostList) (*fleet, error) {
	dir, err := installationDir(list.Installation)
	if err != nil {
		return nil, err
	}
	f := &fleet{Options: opts}
	f.addTargets(list.Hosts, dir)
	return f, f.loadBinary()
}

// approve has a plan that is not empty confirmed, except in a dry run, and reports it as a change.
func (f *fleet) approve(effect string) error {
	if !f.DryRun {
		if err := f.Confirm(effect); err != nil {
			return err
		}
	}
	f.Changed()
	return nil
}

// loadBinary reads the binary to install on the hosts.
func (f *fleet) loadBinary() error {
	path := f.Binary
	if path == "" {
		own, err := os.Executable()
		if err != nil {
			return err
		}
		path = own
	}

	binary, err := os.ReadFile(path)
	if err == nil {
		f.platform, err = host.PlatformOf(binary)
	}
	if err != nil {
		return model.Errorf(model.CodeInvalid, "cannot use %s as the binary for the hosts: %w", path, err).
			WithHint("use --binary with a Linux build of pgctl")
	}
	f.binary = provision.NewBinary(binary)
	return nil
}

func (f *fleet) addTargets(hosts []provision.HostEntry, dir string) {
	f.dir = dir
	for _, h := range hosts {
		f.targets = append(f.targets, &target{entry: h})
	}
}

// forEach calls do for all targets concurrently. A single failure is returned; several are reported through Progress
// and summarized in the returned error.
func (f *fleet) forEach(ctx context.Context, targets []*target, do func(*target) error) error {
	failures := make([]error, len(targets))
	var wg sync.WaitGroup
	for i, t := range targets {
		wg.Go(func() { failures[i] = do(t) })
	}
	wg.Wait()
	if err := ctx.Err(); err != nil {
		return err // canceled; the per-host errors are only symptoms
	}

	var failed []error
	for i, err := range failures {
		if err != nil {
			failed = append(failed, targets[i].wrapError(err))
		}
	}
	if len(failed) < 2 {
		return errors.Join(failed...)
	}

	for _, err := range failed {
		f.Progress("%s", model.Message(err))
	}
	return model.Errorf(model.CodeOf(failed[0]), "%d of %d hosts failed", len(failed), len(targets)).
		WithHint("fix the errors and rerun the command to continue")
}

// close closes the connections to all hosts.
func (f *fleet) close() {
	for _, t := range f.targets {
		if t.executor != nil {
			_ = t.executor.Close() // every request has already been answered
		}
		if remote := t.remote.Load(); remote != nil {
			_ = remote.Close()
		}
	}
}

// connectAPI asks any daemon for the Raft servers, points f.api at them and returns them.
func (f *fleet) connectAPI(ctx context.Context) ([]api.Server, error) {
	var addresses []string
	for _, t := range f.targets {
		addresses = append(addresses, t.apiAddress())
	}
	anyDaemon, err := client.New(f.clientConfig(addresses))
	if err != nil {
		return nil, err
	}
	defer anyDaemon.Close()

	out, err := anyDaemon.Servers(ctx)
	if err != nil {
		return nil, err
	}

	addresses = nil
	for _, t := range f.targets { // only servers have the heartbeat data for health checks
		if slices.ContainsFunc(out.Servers, func(s api.Server) bool { return s.Name == t.entry.Name }) {
			addresses = append(addresses, t.apiAddress())
		}
	}
	f.api, err = client.New(f.clientConfig(addresses))
	return out.Servers, err
}

// dialAPI connects to a daemon's API through the SSH connection to its host.
func (f *fleet) dialAPI(ctx context.Context, network, address string) (net.Conn, error) {
	if f.SSH == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	for _, t := range f.targets {
		if remote := t.remote.Load(); t.apiAddress() == address && remote != nil {
			return remote.DialContext(ctx, network, address)
		}
	}
	return nil, fmt.Errorf("no SSH connection to %s", address)
}

// clientConfig returns an API client configuration with the operator certificate issued by Up.
func (f *fleet) clientConfig(addresses []string) client.Config {
	return client.Config{
		Addresses: addresses,
		Dial:      f.dialAPI,
		UserAgent: "pgctl/" + f.Version,
		CA:        filepath.Join(f.dir, "ca.pem"),
		Cert:      filepath.Join(f.dir, "operator.pem"),
		Key:       filepath.Join(f.dir, "operator-key.pem"),
	}
}
