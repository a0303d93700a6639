package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/scenario"
)

const (
	scriptPath = "/usr/local/sbin/peer"
	dataDir    = "/var/lib/pgctl/postgres"
	database   = "app" // also the user name and password
)

// scriptedSystem is a system managed by a script that is installed on every host. The script's commands are:
//
//	setup       stop pgctl, then configure and start the host's services (every host, servers first)
//	app         create the client's role and database (on the primary)
//	version     print the name and version of the system
//	primary     print the name of the primary's host
//	healthy     exit with 0 if three instances are running and replication is synchronous
//	store       print the host name of the consensus leader or monitor
//	switchover  move the primary to another host (on the primary)
type scriptedSystem struct {
	lab           *hosts.Lab
	service       string
	servers, data []hosts.Host
}

// newScriptedSystem sets up a system and waits until it is healthy.
func newScriptedSystem(ctx context.Context, lab *hosts.Lab, script, service, speed string) (*scriptedSystem, error) {
	p := &scriptedSystem{lab: lab, service: service}
	for _, h := range lab.Hosts() {
		if h.Server {
			p.servers = append(p.servers, h)
		} else {
			p.data = append(p.data, h)
		}
	}

	for _, h := range slices.Concat(p.servers, p.data) {
		err := errors.Join(
			os.WriteFile(filepath.Join(h.Root(), scriptPath), []byte(script), 0o755),
			os.WriteFile(filepath.Join(h.Root(), "etc/peer.env"), []byte(p.environment(h, speed)), 0o644))
		if err != nil {
			return nil, err
		}
		if _, err := p.call(ctx, h, "setup"); err != nil {
			return nil, err
		}
		if err := lab.Sync(h); err != nil {
			return nil, err
		}
	}
	if err := p.waitHealthy(ctx); err != nil {
		return nil, err
	}

	primary, _, err := p.primary(ctx)
	if err != nil {
		return nil, err
	}
	version, err := p.call(ctx, primary, "version")
	if err != nil {
		return nil, err
	}
	logf("%s is running", version)

	_, err = p.call(ctx, primary, "app")
	return p, err
}

// environment returns the contents of /etc/peer.env, which the script sources.
func (p *scriptedSystem) environment(h hosts.Host, speed string) string {
	list := func(all []hosts.Host) string {
		var words []string
		for _, h := range all {
			words = append(words, h.Name+"="+h.Address.String())
		}
		return strings.Join(words, " ")
	}

	role := "data"
	if h.Server {
		role = "server"
	}
	return fmt.Sprintf("NAME=%s\nADDRESS=%s\nROLE=%s\nSPEED=%s\nSERVERS=%q\nDATA=%q\n",
		h.Name, h.Address, role, speed, list(p.servers), list(p.data))
}

// call runs the script on h and returns its output.
func (p *scriptedSystem) call(ctx context.Context, h hosts.Host, command string) (string, error) {
	timeoutCtx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	c, err := p.lab.Command(timeoutCtx, h, scriptPath, command)
	if err != nil {
		return "", err
	}

	var stderr strings.Builder
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		err = fmt.Errorf("%s on %s: %w: %s%s", command, h.Name, err, out, stderr.String())
	}
	return strings.TrimSpace(string(out)), err
}

// lookupHost runs a script command that prints a host name. It requires the first data host to be up.
func (p *scriptedSystem) lookupHost(ctx context.Context, command string) (hosts.Host, error) {
	name, err := p.call(ctx, p.data[0], command)
	if err != nil {
		return hosts.Host{}, err
	}
	return p.lab.Host(name)
}

func (p *scriptedSystem) unit() string { return p.service }

// failoverStats returns zero values: only pgctl reports them.
func (p *scriptedSystem) failoverStats(context.Context) (scenario.FailoverStats, error) {
	return scenario.FailoverStats{}, nil
}

func (p *scriptedSystem) waitHealthy(ctx context.Context) error {
	return harness.Poll(ctx, recoveryTimeout, "three healthy instances", func(ctx context.Context) error {
		_, err := p.call(ctx, p.data[0], "healthy")
		return err
	})
}

func (p *scriptedSystem) dsn(context.Context) (string, error) {
	var all []string
	for _, h := range p.data {
		all = append(all, h.Address.String()+":5432")
	}
	return fmt.Sprintf("postgres://%[1]s:%[1]s@%[2]s/%[1]s?sslmode=disable&target_session_attrs=read-write",
		database, strings.Join(all, ",")), nil
}

func (p *scriptedSystem) primary(ctx context.Context) (hosts.Host, string, error) {
	h, err := p.lookupHost(ctx, "primary")
	return h, dataDir, err
}

func (p *scriptedSystem) consensusLeader(ctx context.Context) (hosts.Host, error) {
	return p.lookupHost(ctx, "store")
}

func (p *scriptedSystem) switchover(ctx context.Context, primary hosts.Host) error {
	_, err := p.call(ctx, primary, "switchover")
	return err
}

func (p *scriptedSystem) close() {}
