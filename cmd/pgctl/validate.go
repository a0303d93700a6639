package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/node/features/gitsync"
)

func validateCommand() *command {
	return &command{
		Name: "validate", ArgsUsage: "-f FILE|DIR|-", Usage: "check manifests without a daemon",
		Description: withExamples(
			"Reads a directory as apply and a git source do, and exits with status 2 if a file is invalid.\n"+
				"Only pgctl diff can check what depends on the installation: the names and values of most\n"+
				"PostgreSQL parameters, secrets, and changes that are refused.",
			"pgctl manifest validate -f databases/"),
		Flags:  []cli.Flag{manifestsFlag()},
		Prints: []any{[]gitsync.Validation{}},
		Run:    validate,
	}
}

func validate(_ context.Context, s *session, _ []string) error {
	files, err := readFiles(s.String("file"), s.App.Reader)
	if err != nil {
		return err
	}

	results, err := gitsync.Validate(files, settings.NewRegistry(features.Declared().Settings...))
	if err != nil {
		return usageError("%w", err).At("file")
	}
	invalid := 0
	for _, r := range results {
		if len(r.Errors) > 0 {
			invalid++
		}
	}

	err = s.print(results, func(w io.Writer) {
		for _, r := range results {
			for _, warning := range r.Warnings {
				fmt.Fprintf(w, "%s: warning: %s\n", r.File, warning)
			}
			if len(r.Errors) > 0 {
				fmt.Fprintln(w, strings.Join(r.Errors, "\n"))
			}
		}
		fmt.Fprintf(w, "%d valid, %d invalid\n", len(results)-invalid, invalid)
	})
	if err != nil {
		return err
	}

	if invalid > 0 {
		return usageError("not all manifests are valid")
	}
	return nil
}
