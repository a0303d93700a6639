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

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/voters"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/host"
)

func upCommand() *cli.Command {
	return &cli.Command{
		Name: "up", Usage: "make servers, reached over SSH, the hosts of an installation",
		Description: "FILE lists the hosts; examples/hosts.yaml shows all that can stand there. Without one they are those of the last time.\n" +
			"On each host pgctl installs PostgreSQL where there is none, itself, certificates, keys, a configuration and systemd\n" +
			"units. It looks at all of them first, and shows what it would do. Run it again after a change, or when it was\n" +
			"interrupted: it does what is missing. The keys of the installation stay here, in one file that a passphrase encrypts.",
		Flags: append(upFlags(),
			caFromFlag()),
		Action: func(c *cli.Context) error { return setUp(c, "", nil) },
	}
}

func upFlags() []cli.Flag {
	return append([]cli.Flag{
		knownHostsFlag(), passphraseFlag(), packagesFlag(),
	}, fleetFlags()...)
}

func passphraseFlag() cli.Flag {
	return &cli.StringFlag{Name: "passphrase-file", EnvVars: []string{"PGCTL_PASSPHRASE_FILE"}, Usage: "`FILE` with the passphrase of the installation's keys"}
}

func packagesFlag() cli.Flag {
	return &cli.StringFlag{Name: "packages", Usage: "`FOLDER` with packages of PostgreSQL, and what they need, for hosts that cannot download them"}
}

func caFromFlag() cli.Flag {
	return &cli.StringFlag{Name: "ca-from", Usage: "`FOLDER` with ca.pem and ca-key.pem: the authority of a new installation"}
}

// upRun is one run of `pgctl up`.
type upRun struct {
	*fleet
	text []byte // of the list
	list *provision.HostList
	keys *installation

	replaced string // host that is another machine now; "": none
}

// hostPlan is what is shown of a host.
type hostPlan struct {
	Host   string   `json:"host"`
	Server bool     `json:"server"`
	Steps  []string `json:"steps"`
}

// setUp makes the hosts of the list what they are to be, after change has changed it; nil: nothing changes.
func setUp(c *cli.Context, arguments string, change func(context.Context, *upRun) error) error {
	r, err := newUp(c, arguments)
	if err != nil {
		return err
	}
	if r.text, r.list, err = r.hosts(); err != nil {
		return err
	}
	if change != nil {
		err := change(c.Context, r)
		if err == nil {
			err = r.rewrite()
		}
		if err != nil {
			return err
		}
	}
	return r.run(c.Context)
}

func newUp(c *cli.Context, arguments string) (*upRun, error) {
	s, err := offline(c)
	if err == nil {
		err = checkArguments(c.Command, arguments, c.Args().Slice())
	}
	if err != nil {
		return nil, err
	}
	return &upRun{fleet: newFleet(s)}, nil
}

// run looks at all hosts, shows what is missing, and does that.
func (r *upRun) run(ctx context.Context) error {
	fresh, err := r.open()
	if err != nil {
		return err
	}
	defer r.leave()
	r.say("looking at %d hosts", len(r.crews))
	if err := r.each(r.crews, func(w *crew) error { return r.look(ctx, w) }); err != nil {
		return err
	}
	if err := r.each(r.crews, func(w *crew) error { return r.reach(ctx, w) }); err != nil {
		return err
	}
	left, err := r.show()
	if err != nil || r.Bool("dry-run") {
		return err
	}
	if (left > 0 || fresh) && !r.Bool("yes") && !r.logins.Person.Confirm("Do this?") {
		return model.Errorf(model.CodeRefused, "nothing was done").WithHint("--yes does it without asking")
	}
	if fresh { // before any host has something that only these keys open
		if err := r.keys.save(); err != nil {
			return err
		}
		r.say("the keys of this installation are in %s: keep a copy, and the passphrase", r.keys.keys())
	}
	if err := os.WriteFile(r.keys.file(knownHosts), r.text, 0o600); err != nil {
		return err
	}
	current, err := r.keys.admit(r.keys.addresses(apiPort), time.Now())
	if err != nil {
		return err
	}
	if _, err := r.connect(ctx); err == nil { // or there is nobody yet
		if err := r.notOlder(ctx); err != nil {
			return err
		}
	}
	if err := r.work(ctx); err != nil {
		return err
	}
	if err := r.each(r.crews, func(w *crew) error { return r.await(ctx, w) }); err != nil {
		return err
	}
	if _, err := r.connect(ctx); err != nil {
		return err
	}
	if err := r.delegate(ctx); err != nil {
		return err
	}
	if err := r.disown(ctx); err != nil {
		return err
	}
	r.say("%s runs: %d hosts, %d servers\n\nTry: %s hosts; %[4]s apply -f shop.yaml --wait", r.keys.Name, len(r.crews), len(r.keys.Servers), commandPrefix(r.keys.Name, current))
	return nil
}

// open reads the program for the hosts, and the installation's keys.
func (r *upRun) open() (fresh bool, err error) {
	if err := r.load(); err != nil {
		return false, err
	}
	if r.keys, fresh, err = openInstallation(r.list.Installation, r.String("ca-from"), r.passphrase, time.Now()); err != nil {
		return false, err
	}
	if err := r.keys.readPackages(r.String("packages")); err != nil {
		return false, err
	}
	if err := r.keys.choose(r.list.Hosts); err != nil {
		return false, err
	}
	r.enlist(r.list.Hosts, r.keys.dir)
	return fresh, nil
}

// passphrase is in a file, or somebody types it: twice when it is a new one.
func (r *upRun) passphrase(again bool) (string, error) {
	if path := r.String("passphrase-file"); path != "" {
		text, err := os.ReadFile(path)
		if err != nil || strings.TrimSpace(string(text)) == "" {
			return "", usageError("there is no passphrase in %s", path).At("passphrase-file")
		}
		return strings.TrimSpace(string(text)), nil
	}
	phrase, err := r.logins.Person.Secret("Passphrase of the keys of " + r.list.Installation + ": ")
	if err != nil {
		return "", usageError("the keys of an installation are encrypted").WithHint("--passphrase-file names a file with the passphrase")
	}
	if again {
		if second, err := r.logins.Person.Secret("Once more: "); err != nil || second != phrase {
			return "", usageError("these were two different passphrases")
		}
	}
	if phrase == "" {
		return "", usageError("the passphrase is empty")
	}
	return phrase, nil
}

// show prints the plan and counts its steps.
func (r *upRun) show() (left int, err error) {
	var plans []hostPlan
	for _, w := range r.crews {
		p := hostPlan{Host: w.entry.Name, Server: r.keys.server(w.entry.Name), Steps: []string{}}
		for _, s := range w.steps {
			p.Steps = append(p.Steps, s.String())
		}
		left += len(p.Steps)
		plans = append(plans, p)
	}
	var servers []voters.Host
	for _, h := range r.list.Hosts {
		if r.keys.server(h.Name) {
			servers = append(servers, voters.Host{Name: h.Name, DataCenter: h.DataCenter})
		}
	}
	if len(servers) > 0 && len(servers) == len(r.keys.Servers) {
		if advice := voters.Advice(servers); advice != "" {
			r.say("%s", advice)
		}
	}
	return left, r.print(plans, func(out io.Writer) {
		fmt.Fprintln(out, "HOST\tSERVER\tTO DO")
		for _, p := range plans {
			fmt.Fprintf(out, "%s\t%s\t%s\n", p.Host, yes(p.Server), summary(p.Steps))
		}
	})
}

// summary counts the files: which ones they are -o json tells.
func summary(steps []string) string {
	var parts []string
	files := 0
	for _, s := range steps {
		if strings.HasPrefix(s, "write ") {
			files++
		} else {
			parts = append(parts, s)
		}
	}
	if files > 0 {
		parts = append(parts, fmt.Sprintf("write %d files", files))
	}
	if len(parts) == 0 {
		return "nothing"
	}
	return strings.Join(parts, ", ")
}

// work does what is missing: on new hosts at once, where a daemon runs one after the other, so that the servers keep
// their majority.
func (r *upRun) work(ctx context.Context) error {
	if err := r.each(r.crews, func(w *crew) error { return w.forget(ctx) }); err != nil {
		return err
	}
	runs := func(w *crew) bool { return w.facts.Units[host.Daemon].Active }
	if err := r.each(slices.DeleteFunc(slices.Clone(r.crews), runs), func(w *crew) error { return r.carryOut(ctx, w) }); err != nil {
		return err
	}
	for _, w := range r.crews {
		if !runs(w) || len(w.steps) == 0 {
			continue
		}
		err := r.carryOut(ctx, w)
		if err == nil {
			err = r.await(ctx, w)
		}
		if err != nil {
			return r.failed(w, err)
		}
	}
	return nil
}
