package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/pki"
)

func tokenGroup() *command {
	return group("token", "create, list or revoke API tokens",
		tokenCreateCommand(), tokenListCommand(), tokenRevokeCommand())
}

func tokenCreateCommand() *command {
	return clientCommand(&command{
		Name: "create", ArgsUsage: "NEW-TOKEN", Usage: "create a token and print it once",
		Description: withExamples(
			"The metrics role is for Prometheus. A viewer can read the state. An operator can also change clusters\n"+
				"and read their logs, and an admin can do everything.\n"+
				"The token cannot be displayed again.",
			"pgctl access token create ci --role operator --team acme --expires 30d",
			"pgctl access token create prometheus --role metrics > pgctl.token"),
		Effect: modifies,
		Flags: []cli.Flag{
			roleFlag(model.Viewer, model.CallerRoles, "the token"),
			teamFlag("restrict the token to clusters whose teamId is `TEAM`"),
			expiresFlag("90d", "validity `DURATION`, such as 720h or 30d"),
		},
		Prints: []any{api.NewToken{}},
	}, createToken)
}

func tokenListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list tokens",
		Description: withExamples(
			"Shows their names, rights and expiry, but not the tokens themselves.",
			"pgctl access token list"),
		Prints: []any{[]api.TokenEntry{}},
	}, showAction((*client.Client).Tokens, printTokens))
}

func tokenRevokeCommand() *command {
	return clientCommand(&command{
		Name: "revoke", ArgsUsage: "TOKEN", Usage: "revoke a token immediately",
		Description: withExamples(
			"TOKEN is the name of the token. The result lists the tokens, git sources and hosts that stem from it. They\n"+
				"keep their access unless you add --cascade, which also works for a token that is already revoked. It\n"+
				"leaves a host that has instances or is a Raft server, and the exit status is then 1.",
			"pgctl access token revoke ci",
			"pgctl access token revoke stolen --cascade --dry-run"),
		Effect: disrupts,
		Flags:  []cli.Flag{&cli.BoolFlag{Name: "cascade", Usage: "also revoke all that stems from the token"}},
		Prints: []any{api.ChangeResult{}},
	}, revokeToken)
}

func revokeToken(ctx context.Context, s *session, args []string) error {
	if !s.Bool("cascade") {
		return changeAction("lock out whoever uses token %s", (*client.Client).RevokeToken)(ctx, s, args)
	}

	var out api.ChangeResult
	err := s.carryOut(ctx, change{
		effect: "lock out whoever uses token " + args[0] + ", or anything that stems from it",
		name:   args[0],
		send: func(ctx context.Context) (_ api.ChangeResult, err error) {
			out, err = s.api.RevokeTokenCascade(ctx, args[0])
			return out, err
		},
	})
	if err != nil || s.Bool("dry-run") {
		return err
	}
	return model.Incomplete(out.Shortfalls()...)
}

func printTokens(s *session, out api.Tokens) error {
	return s.print(out.Tokens, func(w io.Writer) {
		fmt.Fprintln(w, "NAME\tROLE\tTEAM\tCREATED\tEXPIRES")
		for _, t := range out.Tokens {
			rowf(w, "%s\t%s\t%s\t%s\t%s\n", t.Name, t.Role, orDash(t.Team),
				t.Created.Local().Format(time.DateOnly), formatTime(t.Expires))
		}
	})
}

// createToken prints the token to standard output, so that it can be piped, and instructions to standard
// error.
func createToken(ctx context.Context, s *session, args []string) error {
	out, err := s.api.CreateToken(s.orDryRun(ctx), api.TokenRequest{
		Caller:  model.Caller{Name: args[0], Role: model.Role(s.String("role")), Team: s.String("team")},
		Expires: s.String("expires"),
	})
	if err != nil {
		return err
	}

	s.noteChange(true)
	if s.Bool("dry-run") {
		return s.print(out, func(w io.Writer) { fmt.Fprintf(w, "this would create token %s as %s\n", out.Name, out.Role) })
	}

	if out.Role == model.Metrics && s.format == "table" {
		s.progressf("%s can read /metrics until %s with this token, which is shown only once:",
			out.Name, formatTime(out.Expires))
	} else if cfg, err := clientConfig(s.Context); err == nil && s.format == "table" {
		trust := ""
		if text, err := os.ReadFile(cfg.CA); err == nil {
			trust = " --ca-fingerprint " + pki.FingerprintPEM(text)
		}
		s.progressf("%s can log in until %s with\n    pgctl context login %s%s\nand this token, which is shown only once:",
			out.Name, formatTime(out.Expires), cfg.Addresses[0], trust)
	}
	s.protectOutput()
	return s.print(out, func(w io.Writer) { fmt.Fprintln(w, out.Text) })
}
