package main

import (
	"context"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/fleet"
)

// localHostFlags returns the flags of init and join, which set up the local machine without SSH.
func localHostFlags() []cli.Flag {
	return append(entryFlags(),
		&cli.StringFlag{Name: "address", Usage: "`IP` for applications and other hosts; required if there are several"},
		dryRunFlag(), yesFlag(), packagesFlag(), outputFlag())
}

func initCommand() *command {
	return &command{
		Name: "init", Usage: "make this machine the first host of a new installation",
		Description: withExamples(
			"An alternative to pgctl up that needs no SSH access; add further hosts with pgctl join.\n"+
				"The installation's keys stay on this machine, in a file encrypted with a passphrase.",
			"sudo pgctl init --installation prod --dc fra1"),
		Flags: append(localHostFlags(),
			&cli.StringFlag{Name: "installation", Value: "pgctl", Usage: "`NAME` of the new installation"},
			caFromFlag(), reinitializeFlag(), passphraseFlag()),
		Run: initInstallation,
	}
}

func initInstallation(ctx context.Context, s *session, _ []string) error {
	inventory, err := localInventory(s.Context, s.String("installation"))
	if err != nil {
		return err
	}
	result, err := s.up(ctx, fleet.UpOptions{Options: s.localOptions(), Inventory: inventory})
	if err != nil || s.Bool("dry-run") {
		return err
	}

	s.progressf("\nOn the next machine, run: pgctl join %s --ca-fingerprint %s\n"+
		"Create its token here with: pgctl token create join --role admin --expires 1h",
		inventory.List.Hosts[0].Address, result.CAFingerprint)
	return nil
}

func joinCommand() *command {
	return &command{
		Name: "join", ArgsUsage: "ADDRESS", Usage: "add this machine to an existing installation",
		Description: withExamples(
			"ADDRESS is the address of a Raft server. An admin token is prompted for or read from standard\n"+
				"input. Without --ca or --ca-fingerprint you are asked to confirm the CA's fingerprint.",
			"sudo pgctl join 10.0.0.11 --dc fra2"),
		Flags: append(localHostFlags(),
			&cli.StringFlag{Name: "ca", Usage: "the installation's CA certificate `FILE`"},
			caFingerprintFlag(),
			&cli.StringFlag{Name: "token", Usage: "`FILE` containing an admin token"}),
		Run: joinInstallation,
	}
}

func joinInstallation(ctx context.Context, s *session, args []string) error {
	inventory, err := localInventory(s.Context, "")
	if err != nil {
		return err
	}
	address := withDefaultPort(args[0])
	ca, err := s.trustCA(ctx, address)
	if err != nil {
		return err
	}

	return fleet.Join(ctx, fleet.JoinOptions{
		Options:    s.localOptions(),
		Inventory:  inventory,
		Server:     address,
		CA:         ca,
		Token:      s.readToken,
		PackageDir: s.String("packages"),
		ShowPlan:   s.printHostPlans,
	})
}

// localInventory returns an inventory with this machine as its only host. It requires root.
func localInventory(c *cli.Context, installation string) (*fleet.Inventory, error) {
	if os.Geteuid() != 0 {
		return nil, model.Errorf(model.CodeUnauthorized, "only root can set up a host").WithHint("run it with sudo")
	}

	entry, err := entryFromFlags(c)
	if err != nil {
		return nil, err
	}
	if entry.Name == "" {
		name, err := os.Hostname()
		if err != nil {
			return nil, err
		}
		entry.Name, _, _ = strings.Cut(strings.ToLower(name), ".")
	}

	entry.Address = c.String("address")
	if entry.Address == "" {
		entry.Address, err = fleet.LocalAddress()
		if err != nil {
			return nil, err
		}
	}

	return fleet.NewInventory(&provision.HostList{Installation: installation, Hosts: []provision.HostEntry{entry}})
}
