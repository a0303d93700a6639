package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/dsn"
	"github.com/pgctl/pgctl/lab/drivers"
	"github.com/pgctl/pgctl/lab/harness"
)

// viaHAProxy is how the drivers reach Patroni.
const viaHAProxy api.Via = "haproxy"

var clientVias = []api.Via{api.ViaVIP, api.ViaDNS, api.ViaHosts, viaHAProxy}

// clientSites puts all data hosts into one subnet, so that a virtual IP can move between them.
var clientSites = []int{4, 1, 1}

// clientBench measures how long each real driver cannot write after the primary's host loses power.
type clientBench struct {
	*bench
	programs drivers.Programs
	dir      string                                     // for configuration files
	gaps     map[api.Via]map[api.Driver][]time.Duration // the worse of a driver's connections in each run
}

// compareClients measures pgctl with each kind of address, and Patroni behind HAProxy, and prints a table.
func compareClients(ctx context.Context, o options) error {
	dir, err := os.MkdirTemp("", "pgctl-clients-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	c := &clientBench{dir: dir, gaps: map[api.Via]map[api.Driver][]time.Duration{}}
	c.programs, err = drivers.Build(ctx, dir)
	if err != nil {
		return err
	}
	defer func() { fmt.Print(c.table()) }()

	sides := []struct {
		system string
		run    func(context.Context) error
	}{{pgctlName, c.runPgctl}, {"patroni-fastest", c.runPatroni}}
	for _, side := range sides {
		c.bench = &bench{options: o, name: side.system, sites: clientSites}
		sideCtx, cancel := context.WithCancel(ctx)
		err := c.up(sideCtx)
		if err == nil {
			err = side.run(sideCtx)
		}
		cancel()
		if err := errors.Join(err, c.down()); err != nil {
			return fmt.Errorf("%s: %w", side.system, err)
		}
	}
	return nil
}

func (c *clientBench) runPgctl(ctx context.Context) error {
	env := c.system.(*pgctlSystem).env
	zone, servers, err := env.ResetClusterWithAddresses(ctx)
	if err != nil {
		return err
	}
	if err := c.startTool(ctx, "unbound", harness.UnboundConfig("127.0.0.1:53", zone, servers), "-d", "-c"); err != nil {
		return err
	}

	for _, via := range clientVias[:3] {
		err := c.measure(ctx, via, func(driver api.Driver) (api.DSN, error) {
			return env.DriverDSN(ctx, api.DSNRequest{Driver: driver, Via: via})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// runPatroni gives the drivers the same timeouts as with pgctl. HAProxy runs beside them and never fails.
func (c *clientBench) runPatroni(ctx context.Context) error {
	var addresses []string
	for _, h := range c.system.(*scriptedSystem).data {
		addresses = append(addresses, h.Address.String())
	}
	config := harness.HAProxyConfig("127.0.0.1:5000", "/primary", addresses, 5432)
	if err := c.startTool(ctx, "haproxy", config, "-db", "-f"); err != nil {
		return err
	}

	return c.measure(ctx, viaHAProxy, func(driver api.Driver) (api.DSN, error) {
		request := api.DSNRequest{Driver: driver, Target: api.Target{User: database, Database: database}}
		out, err := dsn.Build(dsn.Addresses{Hosts: []string{"127.0.0.1"}, Port: 5000}, request)
		out.DSN = strings.Replace(out.DSN, "sslmode=require", "sslmode=disable", 1)
		return out, err
	})
}

// startTool runs a network tool in the client network until ctx is canceled. Its configuration file follows flags.
func (c *clientBench) startTool(ctx context.Context, name, config string, flags ...string) error {
	path, err := harness.NetworkTool(name)
	file := filepath.Join(c.dir, name+".conf")
	if err := errors.Join(err, os.WriteFile(file, []byte(config), 0o644)); err != nil {
		return err
	}

	tool := c.lab.ClientCommand(ctx, slices.Concat([]string{path}, flags, []string{file})...)
	if err := tool.Start(); err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = tool.Wait() })
	return nil
}

// command runs a client in the client network, with the resolver there as its only one.
func (c *clientBench) command(ctx context.Context, args ...string) *exec.Cmd {
	const script = `echo nameserver 127.0.0.1 >"$0" && mount --bind "$0" /etc/resolv.conf && exec "$@"`
	file := filepath.Join(c.dir, "resolv.conf")
	return c.lab.ClientCommand(ctx, slices.Concat([]string{"unshare", "--mount", "sh", "-c", script, file}, args)...)
}

// measure powers off the primary's host repeatedly. A driver is left out if its string comes with a warning.
func (c *clientBench) measure(ctx context.Context, via api.Via, dsnFor func(api.Driver) (api.DSN, error)) error {
	c.gaps[via] = map[api.Driver][]time.Duration{}
	for n := range c.times {
		var configs []drivers.Config
		for _, driver := range api.Drivers {
			out, err := dsnFor(driver)
			if err != nil {
				return err
			}
			if len(out.Warnings) == 0 && c.programs.Installed(driver) {
				configs = append(configs, drivers.Config{Driver: driver, DSN: out.DSN, Command: c.command})
			}
		}

		gaps, err := c.losePrimary(ctx, configs)
		if err != nil {
			return fmt.Errorf("via %s: %w", via, err)
		}
		logf("%s via %s, %d of %d: %v", c.name, via, n+1, c.times, gaps)
		for driver, gap := range gaps {
			c.gaps[via][driver] = append(c.gaps[via][driver], gap)
		}
	}
	return nil
}

// losePrimary runs one power loss under the given clients, verifies their rows and returns their longest gaps.
func (c *clientBench) losePrimary(ctx context.Context, configs []drivers.Config) (map[api.Driver]time.Duration, error) {
	text, err1 := c.system.dsn(ctx)
	admin, err2 := pgx.ParseConfig(text)
	primary, _, err3 := c.system.primary(ctx)
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	admin.DialFunc = c.lab.Dial

	return c.programs.Measure(ctx, admin, configs,
		func(ctx context.Context) error { return c.lab.Kill(ctx, primary) },
		func(ctx context.Context) error { return errors.Join(c.heal(ctx), c.system.waitHealthy(ctx)) })
}

// table shows the worst gap of all runs, and its ratio to the worst gap with Patroni.
func (c *clientBench) table() string {
	var b strings.Builder
	b.WriteString("| Driver | pgctl, VIP | pgctl, DNS | pgctl, host list | Patroni, HAProxy |\n|---|--:|--:|--:|--:|\n")
	for _, driver := range api.Drivers {
		fmt.Fprintf(&b, "| %s |", driver)
		for _, via := range clientVias {
			gaps := c.gaps[via][driver]
			patroni := c.gaps[viaHAProxy][driver]
			switch {
			case len(gaps) == 0:
				b.WriteString(" – |")
			case via == viaHAProxy || len(patroni) == 0:
				fmt.Fprintf(&b, " %.1f s |", slices.Max(gaps).Seconds())
			default:
				worst := slices.Max(gaps).Seconds()
				fmt.Fprintf(&b, " %.1f s (%.2f×) |", worst, worst/slices.Max(patroni).Seconds())
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}
