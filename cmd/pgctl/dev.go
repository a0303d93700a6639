package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/cmd/pgctl/internal/dev"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/host"
)

// afterDemo is formatted with the name by which pgctl was called.
const afterDemo = `
To look at a cluster in the web console, start one that stays:

    %s dev up
    %[1]s apply -f examples/shop.yaml --wait
    %[1]s ui
`

func devGroup() *command {
	commands := []*command{
		{
			Name: "up", Usage: "create a playground or start the existing one",
			Flags: []cli.Flag{
				&cli.IntFlag{Name: "hosts", Usage: "`NUMBER` of hosts in a new playground", DefaultText: "3"},
				&cli.BoolFlag{Name: "no-backups", Usage: "give a new playground no default backup repository"},
			},
			Action: func(c *cli.Context) error {
				return devUp(c.Context, c.String("dir"), c.Int("hosts"), !c.Bool("no-backups"), progressTo(c.App.Writer))
			},
		},
		{
			Name: "down", Usage: "stop all daemons and instances, keeping the data",
			Flags:  []cli.Flag{&cli.BoolFlag{Name: "purge", Usage: "remove the playground with all its data"}},
			Action: withPlayground(devDown),
		},
		{
			Name: "status", Usage: "list the hosts and their processes", Flags: []cli.Flag{outputFlag()},
			Action: withPlayground(devStatus),
		},
		{
			Name: "logs", ArgsUsage: "[HOST]", Usage: "print the daemon logs",
			Flags:  []cli.Flag{&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "keep printing new lines"}},
			Action: withPlayground(devLogs),
		},
		{
			Name: "kill", ArgsUsage: "HOST", Usage: "simulate a host failure by killing all its processes",
			Action: withPlayground(func(c *cli.Context, p *dev.Playground, args []string) error {
				h, err := p.Host(args[0])
				if err != nil {
					return err
				}
				if err := h.Kill(c.Context); err != nil {
					return err
				}
				progressTo(c.App.Writer)("%s killed; restart it with `pgctl dev start %s`", h.Name, h.Name)
				return nil
			}),
		},
		{
			Name: "start", ArgsUsage: "HOST", Usage: "start a host that was killed",
			Action: withPlayground(devStart),
		},
		{
			Name: "demo", Usage: "demonstrate a failover in a temporary playground",
			Action: func(c *cli.Context) error {
				dir, err := devDir(c.String("dir"), "-demo")
				if err != nil {
					return err
				}
				if err := dev.Demo(c.Context, dir, progressTo(c.App.Writer)); err != nil {
					return err
				}
				fmt.Fprintf(c.App.Writer, afterDemo, os.Args[0])
				return nil
			},
		},
	}

	for _, c := range commands {
		c.Flags = append(c.Flags, &cli.StringFlag{
			Name: "dir", EnvVars: []string{"PGCTL_DEV_DIR"},
			Usage: "playground `DIR` (default: ~/.local/share/pgctl-dev, or " + dev.SystemDir + " for root)",
		})
	}

	return &command{
		Name: "dev", Usage: "run a multi-host playground on this machine", Subcommands: commands,
		Before: func(*cli.Context) error {
			host.ResetUmask()
			return nil
		},
		Description: withExamples("Each host is a daemon on its own loopback address.",
			"pgctl dev up", "pgctl dev kill dev-1", "pgctl dev down --purge"),
	}
}

func progressTo(w io.Writer) dev.ProgressFunc {
	return func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
}

// devDir returns named if it is set, and otherwise the default playground directory with suffix appended.
func devDir(named, suffix string) (string, error) {
	if named != "" {
		return named, nil
	}
	dir, err := dev.DefaultDir()
	return dir + suffix, err
}

// withPlayground wraps a command that requires an existing playground.
func withPlayground(do func(*cli.Context, *dev.Playground, []string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		if err := checkArguments(c); err != nil {
			return err
		}

		dir, err := devDir(c.String("dir"), "")
		if err != nil {
			return err
		}
		p, err := dev.Open(dir)
		if err != nil {
			return err
		}
		return do(c, p, c.Args().Slice())
	}
}

func devUp(ctx context.Context, dir string, hosts int, withBackups bool, progress dev.ProgressFunc) error {
	dir, err := devDir(dir, "")
	if err != nil {
		return err
	}
	command, err := dev.DaemonCommand()
	if err != nil {
		return err
	}

	_, err = dev.Open(dir)
	isNew := model.CodeOf(err) == model.CodeNotFound
	if isNew && hosts == 0 {
		hosts = 3
	}
	p, err := dev.Prepare(dir, hosts, time.Now(), progress)
	if err != nil {
		return err
	}
	if isNew && withBackups {
		if err := p.CreateRepository(progress); err != nil {
			return err
		}
	}

	if err := p.Up(ctx, command, progress); err != nil {
		return err
	}

	found, err := p.InstallContext()
	if err != nil {
		return err
	}
	if !found {
		progress("\nYour client configuration was left unchanged. To use this playground:\n\n"+
			"    export PGCTL_CONFIG=%s", p.ContextFile())
	}

	progress("\nTry: pgctl hosts; pgctl apply -f examples/shop.yaml --wait; pgctl dev kill dev-1")
	progress("Stop it with: pgctl dev down")
	return nil
}

func devDown(c *cli.Context, p *dev.Playground, _ []string) error {
	progress := progressTo(c.App.Writer)
	if err := p.Stop(c.Context, progress); err != nil {
		return err
	}

	if !c.Bool("purge") {
		progress("stopped; data is kept in %s (restart: pgctl dev up; remove: pgctl dev down --purge)", p.Dir)
		return nil
	}

	if err := p.UninstallContext(); err != nil {
		return err
	}
	if err := p.Remove(); err != nil {
		return err
	}
	progress("stopped and removed %s", p.Dir)
	return nil
}

func devStart(c *cli.Context, p *dev.Playground, args []string) error {
	h, err := p.Host(args[0])
	if err != nil {
		return err
	}
	command, err := dev.DaemonCommand()
	if err != nil {
		return err
	}

	if err := h.Start(command); err != nil {
		return err
	}
	id, _ := h.Daemon()
	progressTo(c.App.Writer)("%s: daemon on %s (process %d)", h.Name, h.Address, id.PID)
	return nil
}

// devHostStatus is one row of pgctl dev status. Daemon and Guard are process IDs, or 0 if not running.
type devHostStatus struct {
	Name       string   `json:"name"`
	DataCenter string   `json:"dataCenter"`
	Address    string   `json:"address"`
	Daemon     int      `json:"daemon"`
	Guard      int      `json:"guard"`
	Postgres   int      `json:"postgres"` // number of running postmasters
	Instances  []string `json:"instances,omitempty"`
}

// devStatus lists each host's processes and, if the API responds, its instances and the cluster health.
func devStatus(c *cli.Context, p *dev.Playground, _ []string) error {
	s, err := newSession(c, &command{})
	if err != nil {
		return err
	}
	api, err := client.New(p.ClientConfig())
	if err != nil {
		return err
	}
	defer api.Close()

	ctx, cancel := context.WithTimeout(c.Context, 3*time.Second)
	defer cancel()
	instances := map[string][]string{}
	known, apiErr := api.Hosts(ctx, client.ReadOptions{})
	for _, h := range known.Hosts {
		instances[h.Name] = h.Instances
	}

	var states []devHostStatus
	for _, h := range p.Hosts() {
		daemon, _ := h.Daemon()
		guard, _ := h.Guard()
		servers, err := h.Postmasters()
		if err != nil {
			return err
		}
		states = append(states, devHostStatus{
			Name:       h.Name,
			DataCenter: h.DataCenter,
			Address:    h.Address,
			Daemon:     daemon.PID,
			Guard:      guard.PID,
			Postgres:   len(servers),
			Instances:  instances[h.Name],
		})
	}

	if err := s.print(states, func(w io.Writer) { printDevStatus(w, states) }); err != nil || s.format != "table" {
		return err
	}

	if apiErr != nil {
		fmt.Fprintf(c.App.Writer, "\n%s\n", model.Message(apiErr))
		return nil
	}
	statuses, err := api.Statuses(ctx, client.ReadOptions{})
	for _, s := range statuses.Clusters {
		fmt.Fprintf(c.App.Writer, "\n%s: %s\n", s.Name, s.Summary)
	}
	return err
}

func printDevStatus(w io.Writer, states []devHostStatus) {
	process := func(pid int) string {
		if pid == 0 {
			return "stopped"
		}
		return fmt.Sprintf("process %d", pid)
	}

	fmt.Fprintln(w, "HOST\tDATA CENTER\tADDRESS\tDAEMON\tGUARD\tPOSTGRESQL\tINSTANCES")
	for _, h := range states {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d running\t%s\n", h.Name, h.DataCenter, h.Address,
			process(h.Daemon), process(h.Guard), h.Postgres, orDash(strings.Join(h.Instances, ",")))
	}
}

func devLogs(c *cli.Context, p *dev.Playground, args []string) error {
	hosts := p.Hosts()
	if len(args) > 0 {
		h, err := p.Host(args[0])
		if err != nil {
			return err
		}
		hosts = []dev.Host{h}
	}
	return dev.CopyLogs(c.Context, c.App.Writer, hosts, c.Bool("follow"))
}
