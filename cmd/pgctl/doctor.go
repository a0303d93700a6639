package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
)

func doctorCommand() *command {
	return clientCommand(&command{
		Name: "doctor", Usage: "list what the installation lacks for production, each with its fix",
		Description: withExamples(
			"Changes nothing. Exits with status 0 if every check passes, and 3 otherwise. The annotation\n"+
				"pgctl/production: \"false\" exempts a cluster.",
			"pgctl doctor",
			"pgctl doctor -o json"),
		Prints: []any{api.Checkup{}},
	}, func(ctx context.Context, s *session, _ []string) error {
		out, err := s.api.Checkup(ctx)
		if err != nil {
			return err
		}

		if err := s.print(out, func(w io.Writer) { printCheckup(w, out) }); err != nil {
			return err
		}
		if !out.Ready {
			return exitError(exitDegraded)
		}
		return nil
	})
}

func printCheckup(w io.Writer, out api.Checkup) {
	failed := 0
	for _, c := range out.Checks {
		if c.Passed {
			rowf(w, "ok\t%s\t%s\n", c.Name, c.Message)
			continue
		}

		failed++
		subject := ""
		if len(c.Clusters) > 0 {
			subject = strings.Join(c.Clusters, ", ") + ": "
		}
		rowf(w, "LACKS\t%s\t%s%s\n\t\tfix: %s\n", c.Name, subject, untrusted.Line(c.Message), c.Fix)
	}

	if len(out.Exempt) > 0 {
		fmt.Fprintf(w, "\nLeft out: %s\n", strings.Join(out.Exempt, ", "))
	}
	fmt.Fprintf(w, "\npgctl cannot check:\n  %s\n", strings.Join(out.Unchecked, "\n  "))

	if failed > 0 {
		fmt.Fprintf(w, "\n%d to fix before production\n", failed)
	} else {
		fmt.Fprintln(w, "\nall checks have passed")
	}
}
