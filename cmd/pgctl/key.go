package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/provision/fleet"
)

func keyGroup() *command {
	return group("key", "list or replace the keys of the installation",
		keyListCommand(), keyRotateCommand())
}

func keyListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "show the keys, and what remains of their rotations",
		Description: withExamples(
			"A host that is down catches up when it returns.",
			"pgctl access key list"),
		Prints: []any{[]api.Key{}},
	}, listKeys)
}

func keyRotateCommand() *command {
	return clientCommand(&command{
		Name: "rotate", ArgsUsage: choices(api.KeyNames), Usage: "replace a key while all clusters keep serving",
		Description: withExamples(
			"secret encrypts the passwords and secrets in the store, ca signs the certificates of hosts and of\n"+
				"PostgreSQL, and gossip encrypts the messages between hosts. For ca, this machine must have the key\n"+
				"of the root CA, which stays the same. After Ctrl-C the rotation continues; see pgctl access key list.",
			"pgctl access key rotate secret",
			"pgctl access key rotate ca --ca-from ./pki"),
		Effect:  modifies,
		Timeout: defaultWaitTimeout,
		Flags:   []cli.Flag{caFromFlag("unless they are from pgctl up"), passphraseFlag()},
		Prints:  []any{[]api.Key{}, api.ChangeResult{}},
	}, rotateKey)
}

func listKeys(ctx context.Context, s *session, _ []string) error {
	out, err := s.api.Keys(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	return s.printKeys(out.Keys...)
}

func rotateKey(ctx context.Context, s *session, args []string) (err error) {
	name := api.KeyName(args[0])
	switch {
	case !slices.Contains(api.KeyNames, name):
		return usageError("there is no key %q", name).WithHint("use secret, ca or gossip")
	case name == api.KeyCA:
		err = s.rotateCA(s.orDryRun(ctx))
	default:
		_, err = s.api.RotateKey(s.orDryRun(ctx), name)
	}
	if err != nil {
		return err
	}

	s.noteChange(true)
	switch {
	case s.Bool("dry-run"):
		return s.printChanged(api.ChangeResult{Message: "this would replace the " + args[0] + " key"}, nil)
	case !s.waits():
		return s.printChanged(api.ChangeResult{Message: "the rotation has begun; see pgctl access key list"}, nil)
	}

	key, err := s.waiter().KeyRotation(ctx, name)
	if err != nil {
		return err
	}

	s.progressf("%s: the key is replaced", name)
	if name == api.KeySecret {
		s.progressf("a recovery kit from before lacks this key; write a new one with pgctl system kit")
	}
	return s.printKeys(key)
}

func (s *session) rotateCA(ctx context.Context) error {
	cfg, err := clientConfig(s.Context)
	if err != nil {
		return err
	}

	s.slowNotice.Stop()
	passphrase := func() (string, error) { return s.readPassphrase("installation "+s.installation, false) }
	root, err := fleet.RootCA(s.String("ca-from"), cfg.CA, passphrase)
	if err != nil {
		return err
	}
	return fleet.ReplaceIntermediate(ctx, s.api, root)
}

func (s *session) printKeys(keys ...api.Key) error {
	return s.print(keys, func(w io.Writer) {
		fmt.Fprintln(w, "KEY\tID\tPENDING\tHOSTS BEHIND")
		for _, k := range keys {
			rowf(w, "%s\t%.20s\t%s\t%s\n", k.Name, orDash(k.ID), orDash(k.Pending), orDash(strings.Join(k.Behind, ",")))
		}
	})
}
