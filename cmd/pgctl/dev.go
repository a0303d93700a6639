package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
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
    %[1]s apply -f examples/shop.yaml
    %[1]s ui`

func devGroup() *command {
	return &command{
		Name: "dev", Usage: "run a multi-host playground on this machine",
		Description: withExamples("Each host is a daemon on its own loopback address.",
			"pgctl dev up", "pgctl dev kill dev-1", "pgctl dev down --purge"),
		Subcommands: []*command{
			devUpCommand(), devDownCommand(), devStatusCommand(), devLogsCommand(), devKillCommand(), devStartCommand(),
			devDemoCommand(),
		},
		Before: func(*cli.Context) error {
			host.ResetUmask()
			return nil
		},
	}
}

func devUpCommand() *command {
	return &command{
		Name: "up", Usage: "create a playground or start the existing one",
		Description: withExamples(
			"It becomes the current context, unless you have a client configuration of your own.",
			"pgctl dev up --hosts 4"),
		Effect: modifies,
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "hosts", Usage: "`NUMBER` of hosts in a new playground", DefaultText: "3"},
			&cli.BoolFlag{Name: "no-backups", Usage: "give a new playground no default backup repository"},
			devDirFlag(),
		},
		Prints: []any{devPlayground{}},
		Run:    devUp,
	}
}

func devDownCommand() *command {
	return &command{
		Name: "down", Usage: "stop all daemons and instances",
		Description: withExamples(
			"The data is kept, unless --purge is given.",
			"pgctl dev down",
			"pgctl dev down --purge"),
		Effect: modifies,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "purge", Usage: "remove the playground with all its data"},
			devDirFlag(),
		},
		Run: devDown,
	}
}

func devStatusCommand() *command {
	return &command{
		Name: "status", Usage: "list the hosts and their processes",
		Description: withExamples(
			"It works also if no daemon is running.",
			"pgctl dev status"),
		Flags:  []cli.Flag{devDirFlag()},
		Prints: []any{[]devHostStatus{}},
		Run:    withPlayground(devStatus),
	}
}

func devLogsCommand() *command {
	return &command{
		Name: "logs", ArgsUsage: "[HOST]", Usage: "print the daemon logs",
		Description: withExamples(
			"Without HOST, each line begins with the name of its host.",
			"pgctl dev logs dev-1 -f"),
		Flags: []cli.Flag{
			followFlag(),
			sinceFlag(""),
			devDirFlag(),
		},
		Prints: []any{dev.LogLine{}},
		Run:    withPlayground(devLogs),
	}
}

func devKillCommand() *command {
	return &command{
		Name: "kill", ArgsUsage: "HOST", Usage: "simulate a host failure by killing all its processes",
		Description: withExamples(
			"Its data is kept.",
			"pgctl dev kill dev-1"),
		Effect: modifies,
		Flags:  []cli.Flag{devDirFlag()},
		Run:    withPlayground(devKill),
	}
}

func devStartCommand() *command {
	return &command{
		Name: "start", ArgsUsage: "HOST", Usage: "start a host that was killed",
		Description: withExamples(
			"Starts its daemon and its guard. Its instances then rejoin their clusters by themselves.",
			"pgctl dev start dev-1"),
		Effect: modifies,
		Flags:  []cli.Flag{devDirFlag()},
		Run:    withPlayground(devStart),
	}
}

func devDemoCommand() *command {
	return &command{
		Name: "demo", Usage: "demonstrate a failover in a temporary playground",
		Description: withExamples(
			"Kills the primary's host under load, and then brings back a dropped table.",
			"pgctl dev demo"),
		Effect: modifies,
		Flags:  []cli.Flag{devDirFlag()},
		Run:    devDemo,
	}
}

func devDirFlag() cli.Flag {
	return dirFlag("playground `DIR` (default: ~/.local/share/pgctl-dev, or "+dev.SystemDir+" for root)", "PGCTL_DEV_DIR")
}

// narratef prints a line about the playground: to standard output, unless that is reserved for a document.
func (s *session) narratef(format string, args ...any) {
	if s.format != "table" {
		s.progressf(format, args...)
		return
	}
	fmt.Fprintf(s.App.Writer, format+"\n", args...)
}

// onlyPlans records whether an effect on the playground is a change. With --dry-run it says so, and returns true.
func (s *session) onlyPlans(effect string, changes bool) bool {
	s.noteChange(changes)
	switch {
	case !s.Bool("dry-run"):
		return false
	case changes:
		s.narratef("this would %s", effect)
	default:
		s.narratef("nothing to do")
	}
	return true
}

// devDir returns named if it is set, and otherwise the default playground directory with suffix appended.
func devDir(named, suffix string) (string, error) {
	if named != "" {
		return named, nil
	}
	dir, err := dev.DefaultDir()
	return dir + suffix, err
}

func (s *session) openPlayground() (*dev.Playground, error) {
	dir, err := devDir(s.String("dir"), "")
	if err != nil {
		return nil, err
	}
	return dev.Open(dir)
}

// withPlayground returns the action of a command that requires an existing playground.
func withPlayground(do func(context.Context, *session, *dev.Playground, []string) error) action {
	return func(ctx context.Context, s *session, args []string) error {
		p, err := s.openPlayground()
		if err != nil {
			return err
		}
		return do(ctx, s, p, args)
	}
}

func devDemo(ctx context.Context, s *session, _ []string) error {
	dir, err := devDir(s.String("dir"), "-demo")
	if err != nil || s.onlyPlans("replace any playground in "+dir+" with a temporary one", true) {
		return err
	}

	if err := dev.Demo(ctx, dir, s.narratef); err != nil {
		return err
	}
	s.narratef(afterDemo, os.Args[0])
	return nil
}

// devPlayground is the result of pgctl dev up.
type devPlayground struct {
	Dir    string `json:"dir"`
	Config string `json:"config"` // a value for PGCTL_CONFIG
}

func devUp(ctx context.Context, s *session, _ []string) error {
	dir, err := devDir(s.String("dir"), "")
	if err != nil {
		return err
	}
	command, err := dev.DaemonCommand()
	if err != nil {
		return err
	}

	hosts := s.Int("hosts")
	p, err := dev.Plan(dir, hosts)
	isNew := model.CodeOf(err) == model.CodeNotFound
	if err != nil && !isNew {
		return err
	}
	if s.onlyPlans("start a playground in "+dir, isNew || slices.ContainsFunc(p.Hosts(), dev.Host.NeedsStart)) {
		return nil
	}

	if isNew && hosts == 0 {
		hosts = 3
	}
	p, err = dev.Prepare(dir, hosts, time.Now(), s.narratef)
	if err != nil {
		return err
	}
	if isNew && !s.Bool("no-backups") {
		if err := p.CreateRepository(s.narratef); err != nil {
			return err
		}
	}

	if err := p.Up(ctx, command, s.narratef); err != nil {
		return err
	}

	found, err := p.InstallContext()
	if err != nil {
		return err
	}
	if !found {
		s.narratef("\nYour client configuration was left unchanged. To use this playground:\n\n"+
			"    export PGCTL_CONFIG=%s", p.ContextFile())
	}

	s.narratef("\nTry: pgctl host list; pgctl apply -f examples/shop.yaml; pgctl dev kill dev-1")
	s.narratef("Stop it with: pgctl dev down")
	return s.print(devPlayground{Dir: p.Dir, Config: p.ContextFile()}, func(io.Writer) {})
}

func devDown(ctx context.Context, s *session, _ []string) error {
	p, err := s.openPlayground()
	if model.CodeOf(err) == model.CodeNotFound {
		s.narratef("%s", model.Message(err))
		return nil
	}
	if err != nil {
		return err
	}

	effect := "stop the playground in " + p.Dir
	if s.Bool("purge") {
		effect += ", and remove it with all its data"
	}
	if s.onlyPlans(effect, s.Bool("purge") || slices.ContainsFunc(p.Hosts(), dev.Host.HasProcesses)) {
		return nil
	}
	if err := p.Stop(ctx, s.narratef); err != nil {
		return err
	}

	if !s.Bool("purge") {
		s.narratef("stopped; data is kept in %s (restart: pgctl dev up; remove: pgctl dev down --purge)", p.Dir)
		return nil
	}

	if err := p.UninstallContext(); err != nil {
		return err
	}
	if err := p.Remove(); err != nil {
		return err
	}
	s.narratef("stopped and removed %s", p.Dir)
	return nil
}

func devKill(ctx context.Context, s *session, p *dev.Playground, args []string) error {
	h, err := p.Host(args[0])
	if err != nil || s.onlyPlans("kill all processes of "+h.Name, h.HasProcesses()) {
		return err
	}

	if err := h.Kill(ctx); err != nil {
		return err
	}
	s.narratef("%s killed; restart it with `pgctl dev start %s`", h.Name, h.Name)
	return nil
}

func devStart(_ context.Context, s *session, p *dev.Playground, args []string) error {
	h, err := p.Host(args[0])
	if err != nil || s.onlyPlans("start "+h.Name, h.NeedsStart()) {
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
	s.narratef("%s: daemon on %s (process %d)", h.Name, h.Address, id.PID)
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
func devStatus(ctx context.Context, s *session, p *dev.Playground, _ []string) error {
	api, err := client.New(p.ClientConfig())
	if err != nil {
		return err
	}
	defer api.Close()

	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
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
		fmt.Fprintf(s.App.Writer, "\n%s\n", model.Message(apiErr))
		return nil
	}
	statuses, err := api.Statuses(ctx, client.ReadOptions{})
	for _, c := range statuses.Clusters {
		fmt.Fprintf(s.App.Writer, "\n%s: %s\n", c.Name, c.Summary)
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
		rowf(w, "%s\t%s\t%s\t%s\t%s\t%d running\t%s\n", h.Name, h.DataCenter, h.Address,
			process(h.Daemon), process(h.Guard), h.Postgres, orDash(strings.Join(h.Instances, ",")))
	}
}

func devLogs(ctx context.Context, s *session, p *dev.Playground, args []string) error {
	hosts := p.Hosts()
	if len(args) > 0 {
		h, err := p.Host(args[0])
		if err != nil {
			return err
		}
		hosts = []dev.Host{h}
	}

	var since time.Time
	if s.IsSet("since") {
		var err error
		since, err = model.ParsePastTime(s.String("since"), "since", time.Now())
		if err != nil {
			return err
		}
	}

	return dev.CopyLogs(ctx, hosts, s.Bool("follow"), func(line dev.LogLine) error {
		if line.Before(since) {
			return nil
		}
		if s.format != "table" {
			return s.printEntry(line, nil)
		}
		if len(hosts) > 1 {
			line.Text = line.Host + "  " + line.Text
		}
		_, err := fmt.Fprintln(s.App.Writer, line.Text)
		return err
	})
}
