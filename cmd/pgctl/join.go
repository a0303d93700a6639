package main

import (
	"context"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/fleet"
)

// localHostFlags returns the flags of init and join, which set up the local machine without SSH.
func localHostFlags() []cli.Flag {
	return append(entryFlags(),
		&cli.StringFlag{
			Name: "advertise-address", Usage: "IP `ADDRESS` for applications and other hosts; required if there are several",
		},
		packagesFlag())
}

func hostInitCommand() *command {
	return &command{
		Name: "init", Usage: "make this machine the first host of a new installation",
		Description: withExamples(
			"An alternative to pgctl up that needs no SSH access; add further hosts with pgctl host join.\n"+
				"The installation's keys stay on this machine, in a file encrypted with a passphrase.",
			"sudo pgctl host init --installation-name prod --dc fra1"),
		Effect: disrupts,
		Prints: []any{[]fleet.HostPlan{}},
		Flags: slices.Concat(localHostFlags(), reinitializeFlags(), []cli.Flag{
			&cli.StringFlag{Name: "installation-name", Value: "pgctl", Usage: "call it, and its context, `NEW-CONTEXT`"},
			caFromFlag("instead of a new CA"), passphraseFlag(),
		}),
		Run: initInstallation,
	}
}

func initInstallation(ctx context.Context, s *session, _ []string) error {
	s.installation = s.String("installation-name")
	inventory, err := localInventory(s.Context, s.installation)
	if err != nil {
		return err
	}
	result, err := s.up(ctx, fleet.UpOptions{Options: s.localOptions(), Inventory: inventory, Derived: true})
	if err != nil || s.Bool("dry-run") {
		return err
	}

	s.progressf("\nOn the next machine, run: pgctl host join %s --ca-fingerprint %s\n"+
		"Create its token here with: pgctl access token create join --role admin --expires 1h",
		inventory.List.Hosts[0].Address, result.CAFingerprint)
	return nil
}

func hostJoinCommand() *command {
	return &command{
		Name: "join", ArgsUsage: "ADDRESS", Usage: "add this machine to an existing installation",
		Description: withExamples(
			"ADDRESS is the address of a Raft server. An admin token is prompted for or read from standard\n"+
				"input. Without --ca or --ca-fingerprint you are asked to confirm the CA's fingerprint.",
			"sudo pgctl host join 10.0.0.11 --dc fra2"),
		Effect: disrupts,
		Prints: []any{[]fleet.HostPlan{}},
		Flags:  slices.Concat(localHostFlags(), []cli.Flag{caFingerprintFlag()}, someClientFlags("ca", "token-file")),
		Run:    joinInstallation,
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

	s.installation = ca.Subject.CommonName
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

	entry.Address = c.String("advertise-address")
	if entry.Address == "" {
		entry.Address, err = fleet.LocalAddress()
		if err != nil {
			return nil, err
		}
	}

	return fleet.NewInventory(&provision.HostList{Installation: installation, Hosts: []provision.HostEntry{entry}})
}
