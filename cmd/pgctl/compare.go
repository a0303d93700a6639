package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/compare"
	pgconfig "github.com/pgctl/pgctl/postgres/config"
)

// The exit statuses of pgctl cluster compare are those of diff(1).
const (
	exitUnequal = 1
	exitTrouble = 2
)

// troubleError is an error that results in exitTrouble, whatever its code.
type troubleError struct{ error }

func (t troubleError) Unwrap() error { return t.error }

func compareCommand() *command {
	return &command{
		Name: "compare", ArgsUsage: "CLUSTER|URL CLUSTER|URL",
		Usage: "list the differences between two clusters or servers",
		Description: withExamples(
			"Each side, A and B, is a cluster or a connection string. Compares the roles and settings, and the\n"+
				"definitions, privileges, rows, sequences and large objects of all databases. If two connection\n"+
				"strings name different databases, it compares only those. It changes nothing.\n\n"+
				"The exit status is 0 if they are the same, 1 if they differ, and 2 if anything could not be read.",
			"pgctl cluster compare postgres://postgres@old-db shop",
			"pgctl cluster compare shop shop.follower --schema-only",
			"pgctl cluster compare shop shop --database app=app_restored -o json"),
		Flags: slices.Concat([]cli.Flag{
			repeatable(databaseFlag(
				"compare only `DATABASE`, without roles and server settings; DATABASE=OTHER if B calls it OTHER")),
			&cli.BoolFlag{Name: "schema-only", Usage: "skip rows, the values of sequences, and large objects"},
			userFlag("connect to clusters as `ROLE` (default: postgres)"),
		}, clientFlags()),
		Prints: []any{compare.Report{}},
		Run:    runCompare,
	}
}

func runCompare(ctx context.Context, s *session, args []string) error {
	report, err := s.compare(ctx, args[0], args[1])
	if err == nil {
		err = s.print(report, func(w io.Writer) { printComparison(w, report) })
	}

	switch {
	case ctx.Err() != nil:
		s.progressf("pgctl: interrupted; nothing was changed")
		return exitError(exitInterrupted)
	case err != nil:
		return troubleError{err}
	case report.Verdict == compare.Incomplete:
		return exitError(exitTrouble)
	case report.Verdict == compare.Different:
		return exitError(exitUnequal)
	}
	return nil
}

func (s *session) compare(ctx context.Context, nameA, nameB string) (compare.Report, error) {
	progress, stop := s.showSteps(ctx, "looking up the clusters")
	defer stop()

	a, err := s.comparedSide(ctx, nameA)
	if err != nil {
		return compare.Report{}, err
	}
	b, err := s.comparedSide(ctx, nameB)
	if err != nil {
		return compare.Report{}, err
	}

	options := compare.Options{SchemaOnly: s.Bool("schema-only"), Progress: progress}
	for _, text := range s.StringSlice("database") {
		options.Databases = append(options.Databases, compare.ParsePair(text))
	}
	report, err := compare.Servers(ctx, a, b, options)
	if e, ok := errors.AsType[*model.Error](err); ok && strings.Contains(e.Message, "pg_hba.conf rejects") {
		return report, e.WithHint("until its cutover, an imported or upgraded copy admits clients only to its standbys")
	}
	return report, err
}

// comparedSide needs a daemon only for the name of a cluster.
func (s *session) comparedSide(ctx context.Context, argument string) (side compare.Side, err error) {
	if compare.IsConnectionString(argument) {
		return compare.ParseSide(argument)
	}

	cfg, err := clientConfig(s.Context)
	if err != nil {
		return side, err
	}
	s.api, err = client.New(cfg)
	if err != nil {
		return side, err
	}
	defer s.api.Close()

	target := api.Target{User: cmp.Or(s.String("user"), pgconfig.DefaultSuperuser)}
	login, _, err := s.findLogin(ctx, argument, &api.DSNRequest{Target: target, Via: api.ViaHosts, Bulk: true})
	if err != nil {
		return side, err
	}
	side, err = compare.ParseSide(login.dsn)
	if err != nil {
		return side, err
	}

	side.Name = argument
	side.Config.Password = login.password
	side.Config.Database = "" // the user has named none
	return side, nil
}

// showSteps prints the current step whenever progressDelay has passed and it is a new one, until stop is called.
func (s *session) showSteps(ctx context.Context, first string) (set func(step string), stop func()) {
	var current atomic.Value
	current.Store(first)

	var printer sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	printer.Go(func() {
		var shown any
		for clock.Sleep(ctx, progressDelay) == nil {
			if step := current.Load(); step != shown {
				s.progressf("%s ...", step)
				shown = step
			}
		}
	})

	stop = func() {
		cancel()
		printer.Wait()
	}
	return func(step string) { current.Store(step) }, stop
}

func printComparison(w io.Writer, r compare.Report) {
	for _, d := range r.Differences {
		fmt.Fprintln(w, d.Describe("A", "B"))
	}

	outcome := map[compare.Verdict]string{
		compare.Same:       "are the same",
		compare.Different:  "differ",
		compare.Incomplete: "could not be compared in full",
	}
	fmt.Fprintf(w, "%s (A) and %s (B) %s; databases: %s; tables read: %d; rows read: %d\n",
		r.A, r.B, outcome[r.Verdict], cmp.Or(strings.Join(r.Databases, ", "), "none"), r.Tables, r.Rows)
}
