package main

import (
	"context"
	_ "embed"
	"fmt"
	"strings"

	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/scenario"
)

// packages lists the Debian packages of the other systems. They are installed for pgctl's runs too, so that
// all hosts are identical.
var packages = []string{
	"patroni", "python3-etcd", "etcd-server", "etcd-client", "pg-auto-failover-cli", "postgresql-15-auto-failover",
}

//go:embed patroni
var patroniScript string

//go:embed autofailover
var autofailoverScript string

// scriptedSystems lists the other systems in table order.
var peers = []struct {
	name   string // <systemd unit>-<timing profile>
	script string
}{
	{"patroni-fastest", patroniScript},
	{"patroni-default", patroniScript},
	{"autofailover-tuned", autofailoverScript},
	{"autofailover-default", autofailoverScript},
}

const ours = "pgctl"

func systemNames() []string {
	names := []string{ours}
	for _, p := range peers {
		names = append(names, p.name)
	}
	return names
}

// newSystem sets up the named system in a new lab.
func newSystem(ctx context.Context, name string, lab *hosts.Lab) (system, error) {
	for _, p := range peers {
		if p.name == name {
			service, speed, _ := strings.Cut(name, "-")
			return newPeer(ctx, lab, p.script, service, speed)
		}
	}
	world, err := scenario.New(lab, say)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return &product{world: world}, world.Fresh(ctx)
}

// pgctlSystem implements system for pgctl.
type product struct{ world *scenario.World }

func (p *product) unit() string { return "pgctl" }

func (p *product) close() { p.world.Close() }

func (p *product) whole(ctx context.Context) error { return p.world.WaitHealthy(ctx) }

func (p *product) dsn(ctx context.Context) (string, error) { return p.world.DSN(ctx) }

func (p *product) store(ctx context.Context) (hosts.Host, error) { return p.world.RaftLeader(ctx) }

func (p *product) switchover(ctx context.Context, _ hosts.Host) error {
	return p.world.Switchover(ctx)
}

func (p *product) leader(ctx context.Context) (hosts.Host, string, error) {
	return p.world.Leader(ctx)
}

func (p *product) aftermath(ctx context.Context) (scenario.Aftermath, error) {
	return p.world.Aftermath(ctx)
}
