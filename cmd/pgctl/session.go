package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/untrusted"
)

// progressDelay is how long a command may stay silent before it reports what it is waiting for.
const progressDelay = 2 * time.Second

// session holds the state of one command invocation.
type session struct {
	*cli.Context
	raw        io.Writer      // standard output, for data that must stay as it is
	api        *client.Client // nil in an offline session
	format     string         // "table", "json" or "yaml"
	slowNotice notice         // stopped by any other output
	noQuorum   atomic.Bool    // a daemon has said so
}

// notice is a line that is printed after progressDelay, and then repeated until Stop is called.
type notice struct{ Stop func() }

func startNotice(w io.Writer, text string) notice {
	return startChangingNotice(w, func(context.Context) string { return text })
}

// startChangingNotice is like startNotice, but asks for the text each time.
func startChangingNotice(w io.Writer, text func(context.Context) string) notice {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for delay := progressDelay; clock.Sleep(ctx, delay) == nil; delay = remindInterval {
			if line := text(ctx); ctx.Err() == nil {
				fmt.Fprintln(w, line)
			}
		}
	}()
	return notice{stop}
}

// action carries out a command. Its arguments have been checked against the command's ArgsUsage.
type action func(ctx context.Context, s *session, args []string) error

// clientCommand completes a command that calls the REST API with clientFlags and its action.
func clientCommand(c *cli.Command, do action) *cli.Command {
	c.Flags = slices.Concat(c.Flags, clientFlags())
	c.Action = clientAction(do)
	return c
}

// clusterCommand is like clientCommand for a command whose argument the shell completes with the names of clusters.
func clusterCommand(c *cli.Command, do action) *cli.Command {
	c.BashComplete = completeClusters
	return clientCommand(c, do)
}

// offlineAction checks the arguments and calls do with a session that has no API client.
func offlineAction(do action) cli.ActionFunc {
	return func(c *cli.Context) error {
		if err := checkArguments(c); err != nil {
			return err
		}
		s, err := offlineSession(c)
		if err != nil {
			return err
		}
		return do(client.OnNoQuorum(c.Context, s.warnOfNoQuorum), s, c.Args().Slice())
	}
}

// warnOfNoQuorum prints a daemon's message, once per command.
func (s *session) warnOfNoQuorum(message string) {
	if !s.noQuorum.Swap(true) {
		fmt.Fprintf(s.App.ErrWriter, "warning: %s\n  its answers may be out of date, and failovers and changes need a "+
			"quorum; see %s\n", message, api.RunbookQuorum)
	}
}

// clientAction is like offlineAction, but creates the API client.
func clientAction(do action) cli.ActionFunc {
	return offlineAction(func(ctx context.Context, s *session, args []string) error {
		cfg, err := clientConfig(s.Context)
		if err != nil {
			return err
		}
		s.api, err = client.New(cfg)
		if err != nil {
			return err
		}
		defer s.api.Close()

		s.slowNotice = startNotice(s.App.ErrWriter, "waiting for a response from "+strings.Join(cfg.Addresses, ", ")+" ...")
		defer s.slowNotice.Stop()

		format := s.format // do may change it
		err = do(client.Confirming(ctx, s.StringSlice("confirm")...), s, args)
		return inFormat(err, format)
	})
}

// showAction returns the action of a command without arguments that prints the result of one API call.
func showAction[T any](get func(*client.Client, context.Context) (T, error), show func(*session, T) error) action {
	return func(ctx context.Context, s *session, _ []string) error {
		out, err := get(s.api, ctx)
		if err != nil {
			return err
		}
		return show(s, out)
	}
}

// changeAction returns the action of a command that passes its only argument to a modifying API call.
func changeAction(change func(*client.Client, context.Context, string) (api.ChangeResult, error)) action {
	return func(ctx context.Context, s *session, args []string) error {
		return s.printChanged(change(s.api, ctx, args[0]))
	}
}

// offlineSession returns a session without an API client, whose output is escaped for a terminal. It fails
// if --output is invalid.
func offlineSession(c *cli.Context) (*session, error) {
	format := c.String("output")
	if !slices.Contains([]string{"table", "json", "yaml"}, format) {
		return nil, usageError("unknown format %q", format).At("output").WithHint("use table, json or yaml")
	}

	s := &session{Context: c, format: format, raw: c.App.Writer, slowNotice: notice{func() {}}}
	if escaped, ok := s.raw.(untrusted.Terminal); ok { // by an earlier session
		s.raw = escaped.Raw
	}
	c.App.Writer = untrusted.Terminal{Raw: s.raw}
	c.App.ErrWriter = untrusted.Terminal{Raw: c.App.ErrWriter}
	return s, nil
}

// formattedError is an error to be printed as JSON or YAML.
type formattedError struct {
	error
	format string
}

func (f formattedError) Unwrap() error { return f.error }

// inFormat makes an error print in an output format. It returns nil for nil.
func inFormat(err error, format string) error {
	if err == nil || format == "table" {
		return err
	}
	return formattedError{err, format}
}

// encode writes value as "json" or "yaml".
func encode(w io.Writer, format string, value any) error {
	if format == "json" {
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "  ")
		return encoder.Encode(value)
	}

	text, err := yaml.Marshal(value)
	if err != nil {
		return err
	}
	_, err = w.Write(text)
	return err
}

// print writes value to standard output in the session's format. For the table format it calls table, which
// writes tab-separated cells, and aligns the columns.
func (s *session) print(value any, table func(w io.Writer)) error {
	s.slowNotice.Stop()
	out := s.App.Writer
	if s.format == "yaml" { // it has escapes of its own, and others would change a value
		out = s.raw
	}
	if s.format != "table" {
		return encode(out, s.format, value)
	}

	var buffer strings.Builder
	w := tabwriter.NewWriter(&buffer, 0, 0, 2, ' ', 0)
	table(w)
	if err := w.Flush(); err != nil {
		return err
	}

	for line := range strings.Lines(buffer.String()) {
		fmt.Fprintln(out, strings.TrimRight(line, " \n"))
	}
	return nil
}

// progressf prints a line to standard error, keeping standard output free for the result.
func (s *session) progressf(format string, args ...any) {
	s.slowNotice.Stop()
	fmt.Fprintf(s.App.ErrWriter, format+"\n", args...)
}

// waiter returns a Waiter that is limited by --timeout and takes over progress reporting.
func (s *session) waiter() wait.Waiter {
	s.slowNotice.Stop()
	return wait.Waiter{Client: s.api, Timeout: s.Duration("timeout"), Progress: s.progressf}
}

// printChanged prints the response of a modifying API call, or returns the call's error.
func (s *session) printChanged(out api.ChangeResult, err error) error {
	if err != nil {
		return err
	}
	return s.print(out, func(w io.Writer) { fmt.Fprintln(w, out.Message) })
}
