package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/pki"
)

func tokenCommand() *command {
	return &command{
		Name: "token", Usage: "create, list or revoke API tokens",
		Subcommands: []*command{
			clientCommand(&command{
				Name: "create", ArgsUsage: "NAME", Usage: "create a token and print it once",
				Description: withExamples(
					"A viewer can read, an operator can also change clusters, and an admin can do everything.\n"+
						"The token cannot be displayed again.",
					"pgctl token create ci --role operator --team acme --expires 30d"),
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "role", Value: string(model.Viewer), Usage: "viewer, operator or admin"},
					&cli.StringFlag{Name: "team", Usage: "restrict the token to clusters whose teamId is `TEAM`"},
					&cli.StringFlag{Name: "expires", Value: "90d", Usage: "validity `DURATION`, such as 720h or 30d"},
				},
			}, createToken),
			clientCommand(&command{
				Name: "list", Usage: "list tokens",
			}, showAction((*client.Client).Tokens, func(s *session, out api.Tokens) error {
				return s.print(out.Tokens, func(w io.Writer) {
					fmt.Fprintln(w, "NAME\tROLE\tTEAM\tCREATED\tEXPIRES")
					for _, t := range out.Tokens {
						fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", t.Name, t.Role, orDash(t.Team),
							t.Created.Local().Format(time.DateOnly), formatTime(t.Expires))
					}
				})
			})),
			clientCommand(&command{
				Name: "revoke", ArgsUsage: "NAME", Usage: "revoke a token immediately",
			}, changeAction("TODO %s", (*client.Client).RevokeToken)),
		},
	}
}

func revokeCommand() *command {
	return clientCommand(&command{
		Name: "revoke", ArgsUsage: "FILE|SHA256", Usage: "revoke a certificate immediately",
		Description: "Takes a certificate file or its SHA-256 fingerprint. Host certificates are revoked\n" +
			"automatically when the host is removed. For tokens, use pgctl token revoke.",
	}, func(ctx context.Context, s *session, args []string) error {
		fingerprint := strings.ToLower(strings.ReplaceAll(args[0], ":", ""))
		if text, err := os.ReadFile(args[0]); err == nil {
			fingerprint = pki.FingerprintPEM(text)
		}
		return s.printChanged(s.api.RevokeCertificate(ctx, fingerprint))
	})
}

// createToken prints the token to standard output, so that it can be piped, and instructions to standard
// error.
func createToken(ctx context.Context, s *session, args []string) error {
	out, err := s.api.CreateToken(ctx, api.TokenRequest{
		Caller:  model.Caller{Name: args[0], Role: model.Role(s.String("role")), Team: s.String("team")},
		Expires: s.String("expires"),
	})
	if err != nil {
		return err
	}

	if cfg, err := clientConfig(s.Context); err == nil && s.format == "table" {
		trust := ""
		if text, err := os.ReadFile(cfg.CA); err == nil {
			trust = " --ca-fingerprint " + pki.FingerprintPEM(text)
		}
		s.progressf("%s can log in until %s with\n    pgctl login %s%s\nand this token, which is shown only once:",
			out.Name, formatTime(out.Expires), cfg.Addresses[0], trust)
	}
	return s.print(out, func(w io.Writer) { fmt.Fprintln(w, out.Text) })
}
