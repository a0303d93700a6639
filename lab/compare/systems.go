package main

import (
	"context"
	_ "embed"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/scenario"
)

// newestPatroni is where scripts/install-unstable unpacks Patroni for root.
const newestPatroni = "/var/cache/pgctl-test/unstable-patroni"

//go:embed patroni
var patroniScript string

//go:embed autofailover
var autofailoverScript string

// scriptedSystems lists the other systems in table order.
var scriptedSystems = []struct {
	name   string // <systemd unit>-<timing profile>
	script string
}{
	{"patroni-fastest", patroniScript},
	{"patroni-default", patroniScript},
	{"autofailover-tuned", autofailoverScript},
	{"autofailover-default", autofailoverScript},
}

const pgctlName = "pgctl"

func systemNames() []string {
	names := []string{pgctlName}
	for _, p := range scriptedSystems {
		names = append(names, p.name)
	}
	return names
}

// newSystem sets up the named system in a new lab.
func newSystem(ctx context.Context, name string, lab *hosts.Lab) (system, error) {
	for _, p := range scriptedSystems {
		if p.name == name {
			service, speed, _ := strings.Cut(name, "-")
			if service == "patroni" {
				if err := copyPatroni(ctx, lab); err != nil {
					return nil, err
				}
			}
			return newScriptedSystem(ctx, lab, p.script, service, speed)
		}
	}

	env, err := scenario.New(lab, logf)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return &pgctlSystem{env: env}, env.ResetCluster(ctx)
}

// copyPatroni puts newestPatroni on each host, for the script to install.
func copyPatroni(ctx context.Context, lab *hosts.Lab) error {
	for _, h := range lab.Hosts() {
		target := filepath.Join(h.Root(), "opt/patroni")
		if out, err := exec.CommandContext(ctx, "cp", "-aT", newestPatroni, target).CombinedOutput(); err != nil {
			return fmt.Errorf("failed to copy Patroni; run scripts/install-unstable patroni: %w: %s", err, out)
		}
	}
	return nil
}

// pgctlSystem implements system for pgctl.
type pgctlSystem struct{ env *scenario.Env }

func (p *pgctlSystem) unit() string { return "pgctl" }

func (p *pgctlSystem) close() { p.env.Close() }

func (p *pgctlSystem) waitHealthy(ctx context.Context) error { return p.env.WaitHealthy(ctx) }

func (p *pgctlSystem) dsn(ctx context.Context) (string, error) { return p.env.DSN(ctx) }

func (p *pgctlSystem) consensusLeader(ctx context.Context) (hosts.Host, error) {
	return p.env.RaftLeader(ctx)
}

func (p *pgctlSystem) switchover(ctx context.Context, _ hosts.Host) error {
	return p.env.Switchover(ctx)
}

func (p *pgctlSystem) primary(ctx context.Context) (hosts.Host, string, error) {
	return p.env.Primary(ctx)
}

func (p *pgctlSystem) failoverStats(ctx context.Context) (scenario.FailoverStats, error) {
	return p.env.FailoverStats(ctx)
}
