// Command lab runs several container hosts on this machine and injects faults into them. It is a development
// tool; see lab/DESIGN.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

const usage = `Usage: lab [-name NAME] COMMAND

  up [-sites 1,1,1] [-pgctl bin/pgctl]   create or start the hosts; -sites gives the hosts per data center
     [-bare]                             do not install pgctl (for testing pgctl up)
     [-suites bookworm,trixie]           Debian release of h1, h2 …; the last also for the rest
  root [SUITE]                           build the shared root file system (implied by up)
  down [-purge]                          power off all hosts; -purge also deletes their data
  status                                 list the hosts
  ssh HOST [COMMAND]                     log in over the lab network
  exec HOST COMMAND                      run a command on a host, bypassing the network
  client COMMAND                         run a command in the client network: lab client bin/pgctl status

  kill|start HOST                        power a host off or on
  freeze|suspend|thaw HOST               pause or resume a host; freeze drops its packets, suspend queues them
  isolate HOST [-out|-in]                drop all of a host's packets, or only outgoing or incoming ones
  cut A B [-one-way] [-ports 7432-7436]  partition hosts, data centers or "client"; -one-way: only from A to B
  delay DC1 DC2 TIME [JITTER]            add latency in each direction: lab delay a b 5ms 2ms
  lose PERCENT                           set packet loss between data centers and to and from clients
  fill-disk|stall-disk|kill-disk HOST    fill /var/lib/pgctl, block writes to it, or make its I/O fail
  clock HOST DURATION                    advance a host's monotonic clocks from its next start
  heal                                   clear network and disk faults and thaw all hosts

  snapshot NAME HOST...                  copy the disks of the hosts at one instant
  revert NAME HOST...                    power the hosts off and put those disks back; start them yourself
  clone NAME LAB                         copy the snapshot's hosts to a new lab that shares only /mnt/shared
  duplicate NAME HOST ADDRESS            copy a host from the snapshot into this network, as HOSTcopy
  address HOST ADDRESS                   give a host another address from its next start
`

// cli holds the state of one invocation.
type cli struct {
	name string
	lab  *hosts.Lab // nil for up and root
	args []string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	err := run(ctx, os.Args[1:])
	var exitErr *exec.ExitError
	switch {
	case errors.As(err, &exitErr):
		os.Exit(exitErr.ExitCode())
	case err != nil:
		fmt.Fprintln(os.Stderr, "lab:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("lab", flag.ContinueOnError)
	flags.Usage = func() { fmt.Fprint(os.Stderr, usage) }
	name := flags.String("name", hosts.DefaultName, "name of the lab")
	err := flags.Parse(args)
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		return err
	}
	if err != nil || flags.NArg() == 0 {
		flags.Usage()
		return nil
	}

	c := &cli{name: *name, args: flags.Args()[1:]}
	command := flags.Arg(0)
	switch command {
	case "up":
		return c.up(ctx)
	case "root":
		_, err := hosts.EnsureRootFS(ctx, hosts.Suite(flags.Arg(1)), nil, c.logf)
		return err
	}

	c.lab, err = hosts.Open(c.name)
	if err != nil {
		return err
	}

	commands := map[string]func(context.Context) error{
		"down":       c.down,
		"status":     c.status,
		"ssh":        c.ssh,
		"exec":       c.exec,
		"client":     c.client,
		"route":      c.route,
		"kill":       c.onHost(c.lab.Kill),
		"start":      c.onHost(c.lab.Start),
		"freeze":     c.onHost(c.lab.Freeze),
		"suspend":    c.onHost(c.lab.Suspend),
		"thaw":       c.onHost(c.lab.Thaw),
		"fill-disk":  c.onHost(func(_ context.Context, h hosts.Host) error { return c.lab.FillDisk(h, 0) }),
		"stall-disk": c.onHost(func(_ context.Context, h hosts.Host) error { return c.lab.StallDisk(h) }),
		"kill-disk":  c.onHost(func(_ context.Context, h hosts.Host) error { return c.lab.KillDisk(h) }),
		"isolate":    c.isolate,
		"cut":        c.cut,
		"delay":      c.delay,
		"lose":       c.lose,
		"clock":      c.clock,
		"heal":       c.lab.Heal,
		"snapshot":   c.snapshot,
		"revert":     c.revert,
		"clone":      c.clone,
		"duplicate":  c.duplicate,
		"address":    c.address,
	}
	do, known := commands[command]
	if !known {
		return fmt.Errorf("unknown command %q; see lab -h", command)
	}
	return do(ctx)
}

// parse parses flags at any position and checks the number of remaining arguments.
func (c *cli) parse(flags *flag.FlagSet, minArgs, maxArgs int) error {
	flags.SetOutput(os.Stderr)
	var rest []string
	for left := c.args; len(left) > 0; {
		if err := flags.Parse(left); err != nil {
			return err
		}
		left = flags.Args()
		if len(left) > 0 {
			rest = append(rest, left[0])
			left = left[1:]
		}
	}

	c.args = rest
	if len(rest) < minArgs || len(rest) > maxArgs {
		return fmt.Errorf("wrong number of arguments (%d); see lab -h", len(rest))
	}
	return nil
}

func (c *cli) logf(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

func (c *cli) up(ctx context.Context) error {
	flags := flag.NewFlagSet("up", flag.ContinueOnError)
	sites := flags.String("sites", "", "number of hosts per data center (default 1,1,1 for a new lab)")
	binary := flags.String("pgctl", "bin/pgctl", "path of the static pgctl binary")
	bare := flags.Bool("bare", false, "do not install pgctl on the hosts")
	suites := flags.String("suites", "", "Debian release of each host of a new lab (default bookworm)")
	if err := c.parse(flags, 0, 0); err != nil {
		return err
	}

	config := hosts.Config{Name: c.name, Bare: *bare, Suites: hosts.ParseSuites(*suites)}
	for count := range strings.FieldsFuncSeq(*sites, func(r rune) bool { return r == ',' }) {
		n, err := strconv.Atoi(count)
		if err != nil {
			return fmt.Errorf("-sites: %w", err)
		}
		config.Sites = append(config.Sites, n)
	}

	router, err := routerCommand(c.name)
	if err != nil {
		return err
	}
	start := time.Now()
	binaries := hosts.Binaries{Pgctl: *binary, Router: router}
	lab, err := hosts.Up(ctx, config, binaries, c.logf)
	if err != nil {
		return err
	}

	if lab.Bare {
		c.logf("up after %.1f s. Try: lab ssh h1; the key is %s", time.Since(start).Seconds(), lab.Key())
		return nil
	}
	c.logf("up after %.1f s. Try: lab client bin/pgctl host list (with PGCTL_CONFIG=%s)",
		time.Since(start).Seconds(), lab.Operator().Config)
	return nil
}

func (c *cli) down(ctx context.Context) error {
	flags := flag.NewFlagSet("down", flag.ContinueOnError)
	purge := flags.Bool("purge", false, "remove the hosts' disks too")
	if err := c.parse(flags, 0, 0); err != nil {
		return err
	}
	return c.lab.Down(ctx, *purge)
}

func (c *cli) status(context.Context) error {
	for _, h := range c.lab.Machines() {
		power := "off"
		if c.lab.Running(h) {
			power = "on"
		}
		server := ""
		if h.Server {
			server = "server"
		}
		fmt.Printf("%-6s %-3s %-12s %-4s %s\n", h.Name, h.DataCenter, h.Address, power, server)
	}
	return nil
}

// route runs the router. The up command starts it as a background process.
func (c *cli) route(ctx context.Context) error { return hosts.RunRouter(ctx, c.lab) }

// host consumes the first argument and returns the host that it names.
func (c *cli) host() (hosts.Host, error) {
	if len(c.args) == 0 {
		return hosts.Host{}, errors.New("missing host name; see lab status")
	}
	h, err := c.lab.Host(c.args[0])
	c.args = c.args[1:]
	return h, err
}

func (c *cli) onHost(do func(context.Context, hosts.Host) error) func(context.Context) error {
	return func(ctx context.Context) error {
		h, err := c.host()
		if err != nil {
			return err
		}
		if len(c.args) > 0 {
			return fmt.Errorf("unexpected arguments %q after the host name", c.args)
		}
		return do(ctx, h)
	}
}

func runAttached(c *exec.Cmd) error {
	c.Stdin = os.Stdin
	c.Stdout = os.Stdout
	c.Stderr = os.Stderr
	return c.Run()
}

func (c *cli) ssh(ctx context.Context) error {
	h, err := c.host()
	if err != nil {
		return err
	}
	return runAttached(c.lab.SSH(ctx, h, c.args...))
}

func (c *cli) exec(ctx context.Context) error {
	h, err := c.host()
	if err != nil {
		return err
	}
	command, err := c.lab.Command(ctx, h, c.args...)
	if err != nil {
		return err
	}
	return runAttached(command)
}

func (c *cli) client(ctx context.Context) error {
	if len(c.args) == 0 {
		return errors.New("missing command")
	}
	command := c.lab.ClientCommand(ctx, c.args...)
	command.Env = append(os.Environ(), "PGCTL_CONFIG="+c.lab.Operator().Config)
	return runAttached(command)
}
