// Command pgctl runs highly available PostgreSQL clusters on plain servers. The same binary is the daemon on
// every host and the operator's command-line client.
//
// This package holds only flags, prompts and output. Most commands call the REST API through api/client;
// those that set up hosts call provision/fleet.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

func main() {
	os.Exit(restoreExitStatus(os.Args, run(os.Args[1:])))
}

// Exit statuses; see exitHelp.
const (
	exitFailed      = 1
	exitUsage       = 2
	exitDegraded    = 3
	exitDown        = 4
	exitDifferent   = 10
	exitPending     = 11
	exitInterrupted = 130
)

// exitStatusByCode maps error codes to exit statuses.
var exitStatusByCode = map[model.Code]int{
	model.CodeInvalid:      exitUsage,
	model.CodeNotFound:     5,
	model.CodeConflict:     6,
	model.CodeUnavailable:  7,
	model.CodeUnauthorized: 8,
	model.CodeRefused:      9,
	model.CodeInternal:     exitFailed,
}

// exitError makes pgctl exit with the given status without printing a message.
type exitError int

func (e exitError) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// dispatch runs or describes the command that words name.
func dispatch(ctx context.Context, words []string) error {
	tree := commands()
	l, err := parseLine(tree, words)
	switch {
	case err != nil:
		return err
	case l.help || l.command == l.root:
		_, err := io.WriteString(os.Stdout, helpOf(l.command, l.path))
		return err
	case l.command.isGroup():
		fmt.Fprintln(os.Stderr, helpOf(l.command, l.path))
		return l.missingVerb()
	}
	if err := l.checkArguments(); err != nil {
		return err
	}

	app := &cli.App{
		Name:           l.root.Name,
		Commands:       buildAll(tree),
		HideHelp:       true,
		ExitErrHandler: func(*cli.Context, error) {}, // run handles errors
	}
	return classify(app.RunContext(ctx, append([]string{app.Name}, l.canonical()...)))
}

func onUsageError(_ *cli.Context, err error, _ bool) error { return usageError("%w", err) }

// run executes a command line, prints any error to stderr and returns the exit status.
func run(words []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	stderr := untrusted.Terminal{Raw: os.Stderr}

	format := requestedFormat(words)
	err := dispatch(ctx, words)
	if err == nil {
		return 0
	}
	if status, ok := errors.AsType[exitError](err); ok {
		return int(status)
	}

	status := exitStatusOf(err)
	if ctx.Err() != nil && model.CodeOf(err) == model.CodeRefused { // at a prompt
		status = exitInterrupted
	}
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		status = exitInterrupted
		err = model.Errorf(model.CodeUnavailable,
			"interrupted; submitted operations continue (see pgctl operation list); rerun to finish")
	}

	switch {
	case format == "json" || format == "yaml":
		_ = encodeError(stderr, format, err) // there is nowhere to report a failure
	case status == exitPending:
		fmt.Fprintf(stderr, "pgctl: pending: %s\n", model.Message(err))
	default:
		fmt.Fprintf(stderr, "pgctl: %s\n", model.Message(err))
	}
	return status
}

// encodeError writes JSON on one line, so that a script finds it after the lines of progress.
func encodeError(w io.Writer, format string, err error) error {
	if format == "json" {
		return json.NewEncoder(w).Encode(model.AsError(err))
	}
	return encode(w, format, model.AsError(err))
}

func exitStatusOf(err error) int {
	switch {
	case errors.As(err, new(troubleError)):
		return exitTrouble
	case errors.Is(err, model.ErrPending):
		return exitPending
	case model.AsError(err).FromJob: // a script must not take it for a timeout, or for a mistake of its own
		return exitFailed
	}
	return exitStatusByCode[model.CodeOf(err)]
}

// usageError returns an error that results in exitUsage.
func usageError(format string, args ...any) *model.Error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

// classify turns a failure to create a file into a usage error, because the CLI writes only where the user tells it
// to. Other errors, and those that have a code, are returned unchanged.
func classify(err error) error {
	if errors.Is(err, durable.ErrCreate) && model.CodeOf(err) == model.CodeInternal {
		return usageError("%w", err)
	}
	return err
}
