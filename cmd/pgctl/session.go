package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

// progressDelay is how long a command may stay silent before it reports what it is waiting for.
const progressDelay = 2 * time.Second

// session holds the state of one command invocation.
type session struct {
	*cli.Context
	api        *client.Client // nil in an offline session
	format     string         // "table", "json" or "yaml"
	slowNotice notice         // stopped by any other output
}

// notice is a line that is printed after progressDelay, and then repeated until Stop is called.
type notice struct{ Stop func() }

func startNotice(w io.Writer, text string) notice {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for delay := progressDelay; clock.Sleep(ctx, delay) == nil; delay = remindInterval {
			fmt.Fprintln(w, text)
		}
	}()
	return notice{stop}
}

// clientAction wraps a command that calls the REST API. It validates the arguments against usage (see
// checkArguments) and creates the API client.
func clientAction(usage string, do func(context.Context, *session, []string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		args := c.Args().Slice()
		if err := checkArguments(c.Command, usage, args); err != nil {
			return err
		}
		format, err := outputFormat(c)
		if err != nil {
			return err
		}
		cfg, err := clientConfig(c)
		if err != nil {
			return err
		}
		apiClient, err := client.New(cfg)
		if err != nil {
			return err
		}
		defer apiClient.Close()
		slowNotice := startNotice(c.App.ErrWriter, "waiting for a response from "+strings.Join(cfg.Addresses, ", ")+" ...")
		defer slowNotice.Stop()
		err = do(c.Context, &session{Context: c, api: apiClient, format: format, slowNotice: slowNotice}, args)
		if e, ok := errors.AsType[*model.Error](classify(err)); ok && format != "table" {
			return formattedError{e, format}
		}
		return err
	}
}

// showAction returns the action of a command without arguments that prints the result of one API call.
func showAction[T any](
	get func(*client.Client, context.Context) (T, error), show func(*session, T) error,
) cli.ActionFunc {
	return clientAction("", func(ctx context.Context, s *session, _ []string) error {
		out, err := get(s.api, ctx)
		if err != nil {
			return err
		}
		return show(s, out)
	})
}

// changeAction returns the action of a command that passes its only argument to a modifying API call.
func changeAction(
	usage string, change func(*client.Client, context.Context, string) (api.ChangeResult, error),
) cli.ActionFunc {
	return clientAction(usage, func(ctx context.Context, s *session, args []string) error {
		return s.printChanged(change(s.api, ctx, args[0]))
	})
}

// offlineAction is like clientAction for a command that needs no configured API client.
func offlineAction(usage string, do func(context.Context, *session, []string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		s, err := offlineSession(c)
		if err != nil {
			return err
		}
		if err := checkArguments(c.Command, usage, c.Args().Slice()); err != nil {
			return err
		}
		return do(c.Context, s, c.Args().Slice())
	}
}

// outputFormat returns the validated value of --output.
func outputFormat(c *cli.Context) (string, error) {
	format := c.String("output")
	if !slices.Contains([]string{"table", "json", "yaml"}, format) {
		return "", usageError("unknown format %q", format).At("output").WithHint("use table, json or yaml")
	}
	return format, nil
}

// offlineSession returns a session without an API client.
func offlineSession(c *cli.Context) (*session, error) {
	format, err := outputFormat(c)
	return &session{Context: c, format: format, slowNotice: notice{func() {}}}, err
}

// formattedError is an error to be printed as JSON or YAML.
type formattedError struct {
	error
	format string
}

func (f formattedError) Unwrap() error { return f.error }

func (f formattedError) print(w io.Writer) {
	text, err := json.MarshalIndent(f.error, "", "  ")
	if f.format == "yaml" {
		text, err = yaml.Marshal(f.error)
	}
	if err == nil {
		fmt.Fprintln(w, strings.TrimSpace(string(text)))
	}
}

// print writes value to standard output in the session's format. For the table format it calls table, which
// writes tab-separated cells, and aligns the columns.
func (s *session) print(value any, table func(w io.Writer)) error {
	s.slowNotice.Stop()
	out := s.App.Writer
	switch s.format {
	case "json":
		encoder := json.NewEncoder(out)
		encoder.SetIndent("", "  ")
		return encoder.Encode(value)
	case "yaml":
		text, err := yaml.Marshal(value)
		if err != nil {
			return err
		}
		_, err = out.Write(text)
		return err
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
