package main

import (
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/fleet"
)

// fleetFlags returns the flags of all commands that work on hosts over SSH.
func fleetFlags() []cli.Flag {
	return append([]cli.Flag{
		fileFlag("host list `FILE` (default: the one last used by pgctl up for the context)"),
		&cli.StringFlag{Name: "ssh-config", Usage: "SSH configuration `FILE` (default: ~/.ssh/config)"},
		&cli.StringSliceFlag{Name: "host-key-sha256", Usage: "trust a new SSH host key with this `FINGERPRINT`"},
		&cli.BoolFlag{Name: "ask-password", Usage: "prompt for a password if no SSH key is accepted"},
		&cli.StringFlag{Name: "binary", Usage: "pgctl binary `FILE` for the hosts (default: this binary)"},
	}, someClientFlags("context")...)
}

// localOptions returns the options for an operation on this machine.
func (s *session) localOptions() fleet.Options {
	return fleet.Options{
		Version:  version(),
		DryRun:   s.Bool("dry-run"),
		Progress: reminding(s.progressf),
		Changed:  func() { s.noteChange(true) },
		Confirm: func(effect string) error {
			terminal.Lock()
			defer terminal.Unlock()
			return s.confirm(effect)
		},
	}
}

// sshOptions returns the options for an operation over SSH, as given by fleetFlags. Call it once per command: the
// dialer caches passwords.
func (s *session) sshOptions() fleet.Options {
	opts := s.localOptions()
	opts.Binary = s.String("binary")
	opts.SSH = &provision.Dialer{
		Prompter:     terminalPrompter{},
		AskPassword:  s.Bool("ask-password"),
		Fingerprints: s.StringSlice("host-key-sha256"),
		ConfigFile:   s.String("ssh-config"),
	}
	return opts
}

// readInventory reads the host list from --file, or the one saved by the last pgctl up. Confirmations then name its
// installation.
func (s *session) readInventory() (*fleet.Inventory, error) {
	path := s.String("file")
	if path == "" {
		var err error
		path, err = fleet.SavedInventoryPath(s.String("context"))
		if err != nil {
			return nil, err
		}
	}

	text, err := readManifest(path, s.App.Reader)
	if err != nil {
		return nil, err
	}
	inventory, err := fleet.ParseInventory(text)
	if err != nil {
		return nil, model.InFile(path, err)
	}

	s.installation = inventory.List.Installation
	return inventory, nil
}

// entryFlags returns the flags that describe a single host.
func entryFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "name", Usage: "call it `NEW-HOST` (default: the machine's host name)"},
		dcFlag("the host is in data center `DC`"),
		&cli.StringSliceFlag{Name: "label", Usage: "`KEY=VALUE` label for cluster placement"},
		&cli.StringFlag{Name: "server", Usage: oneOf(voters.Policies...) + ": whether it becomes a Raft server"},
		&cli.BoolFlag{Name: "witness", Usage: "make it a Raft server that gets no PostgreSQL and no instances"},
	}
}

// entryFromFlags returns the host entry described by entryFlags.
func entryFromFlags(c *cli.Context) (provision.HostEntry, error) {
	entry := provision.HostEntry{
		Name: c.String("name"), DataCenter: c.String("dc"), Server: c.String("server"), Witness: c.Bool("witness"),
	}
	for _, label := range c.StringSlice("label") {
		key, value, ok := strings.Cut(label, "=")
		if !ok {
			return entry, usageError("invalid label %q", label).At("label").WithHint("use KEY=VALUE, such as disk=nvme")
		}
		if entry.Labels == nil {
			entry.Labels = map[string]string{}
		}
		entry.Labels[key] = value
	}
	return entry, nil
}
