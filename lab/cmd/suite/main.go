// Command suite runs tests and reports on their results, in the root of the module. The Makefile is its interface; see
// docs/CONTRIBUTING.md.
//
//	suite [OPTION...] run        run the tests, and report
//	suite [OPTION...] report     only report
//	suite [OPTION...] needs      print the arguments for scripts/install-test-deps
//	suite [OPTION...] durations  record how long the packages and end-to-end tests took
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/lab/suite"
)

func main() {
	options := parseFlags()
	if err := run(flag.Arg(0), options); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func parseFlags() suite.Options {
	options := suite.Options{
		Root:    ".",
		Results: cmp.Or(os.Getenv("PGCTL_TEST_RESULTS"), ".test-results"),
		Scope:   suite.ScopeAll,
		Only:    suite.Missing,
		Out:     os.Stdout,
	}

	flag.Func("scope", "which tests to run (default all)",
		choice(&options.Scope, suite.ScopeRace, suite.ScopeCheck, suite.ScopeMain, suite.ScopeArea, suite.ScopeAll))
	flag.Func("only", "run the tests with this outcome so far (default missing)",
		choice(&options.Only, suite.Missing, suite.Failed, suite.Flaky, suite.Skipped, suite.Passed))
	flag.Func("area", "areas of scripts/areas, with commas between them", func(text string) error {
		options.Areas = strings.Split(text, ",")
		return nil
	})
	flag.Func("run", `a regular expression for "PACKAGE TEST"`, func(text string) (err error) {
		options.Match, err = regexp.Compile(text)
		return err
	})
	flag.Func("limit", "start no test after this time, such as 40m", func(text string) error {
		limit, err := time.ParseDuration(text)
		options.Until = time.Now().Add(limit)
		return err
	})
	flag.StringVar(&options.Since, "since", "", "also count the results from this commit on")
	flag.StringVar(&options.Gotestsum, "gotestsum", "", "the path of gotestsum")

	flag.Parse()
	return options
}

func choice[T ~string](value *T, choices ...T) func(string) error {
	return func(text string) error {
		if !slices.Contains(choices, T(text)) {
			return fmt.Errorf("must be one of %v", choices)
		}
		*value = T(text)
		return nil
	}
}

func run(action string, options suite.Options) error {
	areas, err := suite.ReadAreas(options.Root)
	if err != nil {
		return err
	}
	selected, err := areas.Select(options.Areas)
	if err != nil {
		return err
	}
	options.Labs, err = strconv.Atoi(cmp.Or(os.Getenv("PGCTL_LAB_PARALLEL"), "1"))
	if err != nil || options.Labs < 1 {
		return errors.New("PGCTL_LAB_PARALLEL must be a positive number")
	}
	tests, err := suite.Open(options)
	if err != nil {
		return err
	}

	switch action {
	case "run":
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
		defer stop()
		err := tests.Run(ctx)
		return errors.Join(err, report(tests, true))
	case "report":
		return report(tests, false)
	case "needs":
		if options.Scope == suite.ScopeAll { // a result must not depend on what else was selected
			selected = areas
		}
		fmt.Println(strings.Join(selected.Needs(), " "))
		return nil
	case "durations":
		return tests.RecordDurations()
	}
	return fmt.Errorf("unknown action %q; use run, report, needs or durations", action)
}

func report(tests *suite.Suite, brief bool) error {
	if !tests.Report(brief) {
		return errors.New("some tests have failed, are flaky or are missing")
	}
	return nil
}
