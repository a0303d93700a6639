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

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/pki"
)

// tokenCommand gives people and programs the right to ask the API.
func tokenCommand() *cli.Command {
	return &cli.Command{
		Name: "token", Usage: "let people and programs in, and out again",
		Subcommands: []*cli.Command{
			{
				Name: "create", ArgsUsage: "NAME", Usage: "make a token and print it; it cannot be shown again",
				Description: "Whoever has the token may do what its role allows: a viewer reads, an operator changes clusters, an admin\n" +
					"does everything. With --team that is so for clusters of this team only.",
				Flags: slices.Concat([]cli.Flag{
					&cli.StringFlag{Name: "role", Value: string(model.Viewer), Usage: "viewer, operator or admin"},
					&cli.StringFlag{Name: "team", Usage: "only for clusters whose teamId is `TEAM`"},
					&cli.StringFlag{Name: "expires", Value: "90d", Usage: "how long it is valid, such as 720h or 30d"},
				}, clientFlags()),
				Action: action("NAME", createToken),
			},
			{
				Name: "list", Usage: "list who has a token", Flags: clientFlags(),
				Action: action("", func(ctx context.Context, s *session, _ []string) error {
					out, err := s.api.Tokens(ctx)
					if err != nil {
						return err
					}
					return s.print(out.Tokens, func(w io.Writer) {
						fmt.Fprintln(w, "NAME\tROLE\tTEAM\tCREATED\tEXPIRES")
						for _, t := range out.Tokens {
							fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", t.Name, t.Role, dash(t.Team), t.Created.Local().Format(time.DateOnly),
								t.Expires.Local().Format(time.DateTime))
						}
					})
				}),
			},
			{
				Name: "revoke", ArgsUsage: "NAME", Usage: "end a token, everywhere and at once", Flags: clientFlags(),
				Action: action("NAME", func(ctx context.Context, s *session, args []string) error {
					out, err := s.api.RevokeToken(ctx, args[0])
					return s.changed(out, err)
				}),
			},
		},
	}
}

// revokeCommand ends a certificate.
func revokeCommand() *cli.Command {
	return &cli.Command{
		Name: "revoke", ArgsUsage: "FILE|SHA256", Usage: "end a certificate, everywhere and at once",
		Description: "FILE is the certificate, SHA256 its fingerprint. Those of a host end when the host is removed. For tokens there is\n" +
			"pgctl token revoke.",
		Flags: clientFlags(),
		Action: action("FILE|SHA256", func(ctx context.Context, s *session, args []string) error {
			what := strings.ToLower(strings.ReplaceAll(args[0], ":", ""))
			if text, err := os.ReadFile(args[0]); err == nil {
				what = pki.Fingerprint(text)
			}
			out, err := s.api.Revoke(ctx, what)
			return s.changed(out, err)
		}),
	}
}

// createToken prints the token alone, so that it can be passed on, and tells people what to do with it.
func createToken(ctx context.Context, s *session, args []string) error {
	out, err := s.api.CreateToken(ctx, api.TokenWish{
		Caller: model.Caller{Name: args[0], Role: model.Role(s.String("role")), Team: s.String("team")}, Expires: s.String("expires"),
	})
	if err != nil {
		return err
	}
	if cfg, err := settings(s.Context); err == nil && s.format == "table" {
		trust := ""
		if text, err := os.ReadFile(cfg.CA); err == nil {
			trust = " --ca-fingerprint " + pki.Fingerprint(text)
		}
		s.say("%s may log in until %s with\n    pgctl login %s%s\nand this token, which is shown only now:", out.Name,
			out.Expires.Local().Format(time.DateTime), cfg.Addresses[0], trust)
	}
	return s.print(out, func(w io.Writer) { fmt.Fprintln(w, out.Text) })
}

// audit prints the audit log, or what of it names a cluster.
func (s *session) audit(ctx context.Context, args []string) error {
	out, err := s.api.Audit(ctx)
	if err != nil {
		return err
	}
	if len(args) == 1 {
		out.AuditEntries = slices.DeleteFunc(out.AuditEntries, func(d model.AuditEntry) bool { return d.Cluster != args[0] })
	}
	return s.print(out.AuditEntries, func(w io.Writer) {
		fmt.Fprintln(w, "TIME\tWHO\tROLE\tFROM\tOUTCOME\tCLUSTER\tDID")
		for _, d := range out.AuditEntries {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", d.At.Local().Format(time.DateTime), d.Caller.Name, d.Caller.Role, d.From, d.Outcome, dash(d.Cluster),
				strings.TrimSpace(d.Request+" "+d.Detail))
		}
	})
}
