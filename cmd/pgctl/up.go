package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/provision/fleet"
)

const sshDestination = "[USER@]ADDRESS[:PORT]"

func upCommand() *command {
	return &command{
		Name: "up", Usage: "install and configure pgctl on hosts over SSH",
		Description: withExamples(
			"Inspects the listed hosts, shows a plan, and installs what is missing: PostgreSQL, pgctl,\n"+
				"certificates, keys, configuration and systemd units. Run it again after changing the list or\n"+
				"after an interruption. See examples/hosts.yaml for the format.\n\n"+
				"A host that is listed under a new address is renumbered, and keeps its data. That needs a\n"+
				"majority of the Raft servers, and is refused while the host answers at its old address.\n\n"+
				"The list of a new installation must name its backups, or say `backups: none`.\n"+
				"If the list names backups, clientNetworks or virtualIPs, it also creates the backups' keys,\n"+
				"the defaults of new clusters and a recovery kit, and changes none that exist. For S3, set\n"+
				"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. pgctl doctor lists what is still missing.\n\n"+
				"The installation's keys stay on this machine, in a file encrypted with a passphrase.",
			"pgctl up -f hosts.yaml --dry-run",
			"pgctl up -f hosts.yaml",
			"pgctl up -f new-hosts.yaml --reinitialize --kit-file prod-kit.age"),
		Effect: disrupts,
		Prints: []any{[]fleet.HostPlan{}},
		Flags:  slices.Concat(upFlags(), []cli.Flag{caFromFlag("for a new installation")}, reinitializeFlags()),
		Run: func(ctx context.Context, s *session, _ []string) error {
			inventory, err := s.readInventory()
			if err != nil {
				return err
			}
			_, err = s.up(ctx, fleet.UpOptions{Options: s.sshOptions(), Inventory: inventory})
			return err
		},
	}
}

func hostAddCommand() *command {
	return &command{
		Name: "add", ArgsUsage: sshDestination, Usage: "add a host to the installation over SSH",
		Description: withExamples(
			"Adds an entry to the saved host list and runs pgctl up. If you maintain your own host list,\n"+
				"add the host there too.",
			"pgctl host add admin@10.0.3.11 --dc ams1 --label disk=nvme"),
		Effect: disrupts,
		Prints: []any{[]fleet.HostPlan{}},
		Flags:  slices.Concat(entryFlags(), upFlags()),
		Run:    addHost,
	}
}

func addHost(ctx context.Context, s *session, args []string) error {
	inventory, err := s.readInventory()
	if err != nil {
		return err
	}
	entry, err := entryFromFlags(s.Context)
	if err != nil {
		return err
	}

	opts := s.sshOptions()
	if err := inventory.AddHost(ctx, opts.SSH, entry, args[0]); err != nil {
		return err
	}
	_, err = s.up(ctx, fleet.UpOptions{Options: opts, Inventory: inventory})
	return err
}

func hostReplaceCommand() *command {
	return &command{
		Name: "replace", ArgsUsage: "HOST [ADDRESS]", Usage: "set up a new machine under the name of a lost host",
		Description: withExamples(
			"The host's instances are cloned from their primaries. If the SSH address changed, give it\n"+
				"as "+sshDestination+". The old machine must never be started again.",
			"pgctl host replace db-2",
			"pgctl host replace db-2 admin@10.0.2.12"),
		Effect: disrupts,
		Prints: []any{[]fleet.HostPlan{}},
		Flags:  upFlags(),
		Run:    replaceHost,
	}
}

func replaceHost(ctx context.Context, s *session, args []string) error {
	inventory, err := s.readInventory()
	if err != nil {
		return err
	}

	opts := s.sshOptions()
	if err := inventory.ReplaceHost(ctx, opts.SSH, args[0], s.Args().Get(1)); err != nil {
		return err
	}
	_, err = s.up(ctx, fleet.UpOptions{Options: opts, Inventory: inventory, Replaced: args[0]})
	return err
}

func upFlags() []cli.Flag { return append(fleetFlags(), passphraseFlag(), packagesFlag()) }

func passphraseFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "passphrase-file", EnvVars: []string{"PGCTL_PASSPHRASE_FILE"},
		Usage: "`FILE` containing the passphrase for the installation's keys",
	}
}

func packagesFlag() cli.Flag {
	return &cli.StringFlag{Name: "packages", Usage: "`DIR` of PostgreSQL packages and dependencies, for offline hosts"}
}

func caFromFlag(purpose string) cli.Flag {
	return &cli.StringFlag{Name: "ca-from", Usage: "`DIR` with ca.pem and ca-key.pem, " + purpose}
}

func reinitializeFlags() []cli.Flag {
	return append(kitFlags(),
		&cli.BoolFlag{Name: "reinitialize", Usage: "after the loss of all hosts, set the old keys aside and start again"},
		&cli.BoolFlag{
			Name: "new-ca", Usage: "with --reinitialize, make a new root CA, as for a rehearsal or after a compromise",
		},
	)
}

// up completes opts from the flags, runs fleet.Up and prints the outcome.
func (s *session) up(ctx context.Context, opts fleet.UpOptions) (fleet.UpResult, error) {
	opts.CADir = s.String("ca-from")
	opts.PackageDir = s.String("packages")
	opts.Reinitialize = s.Bool("reinitialize")
	opts.ShowPlan = s.printHostPlans
	opts.Passphrase = func(isNew bool) (string, error) {
		return s.readPassphrase(opts.Inventory.List.Installation, isNew)
	}

	opts.NewCA = s.Bool("new-ca")
	if (opts.NewCA || s.IsSet("kit-file")) && !opts.Reinitialize {
		return fleet.UpResult{}, usageError("--new-ca and --kit-file need --reinitialize")
	}
	if s.IsSet("kit-file") {
		kit, err := s.readKit()
		if err != nil {
			return fleet.UpResult{}, err
		}
		opts.Kit = &kit
	}

	result, err := fleet.Up(ctx, opts)
	if err != nil || opts.DryRun {
		return result, err
	}

	s.shortfalls = append(s.shortfalls, result.Omitted...)

	next := "apply -f FILE"
	if opts.Reinitialize {
		next = "system recover --kit-file FILE --dry-run"
	}
	s.progressf("%s is running: %s, %s\n\nTry: %s %s; %[4]s doctor",
		result.Name, english.Plural(result.Hosts, "host", ""), english.Plural(result.Servers, "server", ""),
		commandPrefix(result.Name, result.CurrentContext), next)
	return result, nil
}

// readPassphrase reads the passphrase from --passphrase-file or prompts for it, twice if it is new.
func (s *session) readPassphrase(installation string, isNew bool) (string, error) {
	if path := s.String("passphrase-file"); path != "" {
		text, err := os.ReadFile(path)
		if err != nil || strings.TrimSpace(string(text)) == "" {
			return "", usageError("cannot read a passphrase from %s", path).At("passphrase-file")
		}
		return strings.TrimSpace(string(text)), nil
	}

	var prompter terminalPrompter
	phrase, err := prompter.Secret("Passphrase for the keys of " + installation + ": ")
	if err != nil {
		return "", usageError("a passphrase is required for the installation's keys").WithHint("use --passphrase-file")
	}
	if isNew {
		if second, err := prompter.Secret("Repeat passphrase: "); err != nil || second != phrase {
			return "", usageError("the passphrases do not match")
		}
	}
	if phrase == "" {
		return "", usageError("the passphrase is empty")
	}
	return phrase, nil
}

func (s *session) printHostPlans(plans []fleet.HostPlan) error {
	return s.print(plans, func(w io.Writer) {
		fmt.Fprintln(w, "HOST\tSERVER\tACTIONS")
		for _, p := range plans {
			rowf(w, "%s\t%s\t%s\n", p.Host, yesOrDash(p.Server), p.Summary())
		}
	})
}
