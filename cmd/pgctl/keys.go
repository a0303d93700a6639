package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/provision/fleet"
)

func keysCommand() *command {
	return &command{
		Name: "keys", Usage: "list or replace the keys of the installation",
		Subcommands: []*command{
			clientCommand(&command{Name: "list", Usage: "show the keys, and what remains of their rotations"},
				func(ctx context.Context, s *session, _ []string) error {
					out, err := s.api.Keys(ctx, client.ReadOptions{})
					if err != nil {
						return err
					}
					return s.printKeys(out.Keys...)
				}),
			clientCommand(&command{
				Name: "rotate", ArgsUsage: "secret|ca|gossip", Usage: "replace a key while all clusters keep serving",
				Description: withExamples(
					"secret encrypts the passwords and secrets in the store, ca signs the certificates of hosts and of\n"+
						"PostgreSQL, and gossip encrypts the messages between hosts. For ca, this machine must have the key\n"+
						"of the root CA, which stays the same. After Ctrl-C the rotation continues; see pgctl keys list.",
					"pgctl keys rotate secret", "pgctl keys rotate ca --ca-from ./pki"),
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "ca-from", Usage: "`DIR` with ca.pem and ca-key.pem, if pgctl up did not create them"},
					passphraseFlag(),
					durationFlag("timeout", 5*time.Minute, "maximum `DURATION` to wait"),
				},
			}, rotateKey),
		},
	}
}

func rotateKey(ctx context.Context, s *session, args []string) (err error) {
	name := api.KeyName(args[0])
	switch {
	case !slices.Contains([]api.KeyName{api.KeySecret, api.KeyCA, api.KeyGossip}, name):
		return usageError("there is no key %q", name).WithHint("use secret, ca or gossip")
	case name == api.KeyCA:
		err = s.rotateCA(ctx)
	default:
		_, err = s.api.RotateKey(ctx, name)
	}
	if err != nil {
		return err
	}

	key, err := s.waiter().KeyRotation(ctx, name)
	if err != nil {
		return err
	}

	s.progressf("%s: the key is replaced", name)
	if name == api.KeySecret {
		s.progressf("a recovery kit from before lacks this key; write a new one with pgctl backup kit")
	}
	return s.printKeys(key)
}

func (s *session) rotateCA(ctx context.Context) error {
	cfg, err := clientConfig(s.Context)
	if err != nil {
		return err
	}

	s.slowNotice.Stop()
	passphrase := func() (string, error) { return s.readPassphrase("the installation", false) }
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
			fmt.Fprintf(w, "%s\t%.20s\t%s\t%s\n", k.Name, orDash(k.ID), orDash(k.Pending), orDash(strings.Join(k.Behind, ",")))
		}
	})
}
