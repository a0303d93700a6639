package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"
	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/api/client/wait"
	"github.com/pgctl/pgctl/node/model"
)

// progressDelay is how long a command may stay silent before it reports what it is waiting for.
const patience = 2 * time.Second

// session holds the state of one command invocation.
type session struct {
	*cli.Context
	api    *client.Client // nil in an offline session
	format string         // "table", "json" or "yaml"
	quiet  *time.Timer    // prints a notice after progressDelay; stopped by any other output
}

// clientAction wraps a command that calls the REST API. It validates the arguments against usage (see
// checkArguments) and creates the API client.
func action(usage string, do func(context.Context, *session, []string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		args := c.Args().Slice()
		if err := checkArguments(c.Command, usage, args); err != nil {
			return err
		}
		format, err := formatOf(c)
		if err != nil {
			return err
		}
		cfg, err := settings(c)
		if err != nil {
			return err
		}
		connection, err := client.New(cfg)
		if err != nil {
			return err
		}
		defer connection.Close()
		quiet := time.AfterFunc(patience, func() {
			fmt.Fprintf(c.App.ErrWriter, "waiting for a response from %s ...\n", strings.Join(cfg.Addresses, ", "))
		})
		defer quiet.Stop()
		err = do(c.Context, &session{Context: c, api: connection, format: format, quiet: quiet}, args)
		if e, ok := errors.AsType[*model.Error](err); ok && format != "table" {
			return formatted{e, format}
		}
		return err
	}
}

// offlineAction is like clientAction for a command that needs no configured API client.
func offlineAction(usage string, do func(context.Context, *session, []string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		s, err := offline(c)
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
func formatOf(c *cli.Context) (string, error) {
	format := c.String("output")
	if !slices.Contains([]string{"table", "json", "yaml"}, format) {
		return "", usageError("unknown format %q", format).At("output").WithHint("use table, json or yaml")
	}
	return format, nil
}

// offlineSession returns a session without an API client.
func offline(c *cli.Context) (*session, error) {
	format, err := formatOf(c)
	return &session{Context: c, format: format, quiet: time.NewTimer(0)}, err
}

// formattedError is an error to be printed as JSON or YAML.
type formatted struct {
	error
	format string
}

func (f formatted) Unwrap() error { return f.error }

func (f formatted) show(w io.Writer) {
	text, err := json.MarshalIndent(f.error, "", "  ")
	if f.format == "yaml" {
		text, err = yaml.Marshal(f.error)
	}
	if err == nil {
		fmt.Fprintln(w, strings.TrimSpace(string(text)))
	}
}

// checkArguments validates args against a usage string such as "NAME [INSTANCE]". Names in brackets are
// optional, and "..." allows any number of arguments.
func checkArguments(command *cli.Command, usage string, args []string) error {
	names := strings.Fields(usage)
	least, most := 0, len(names)
	for _, name := range names {
		if name[0] != '[' {
			least++
		}
		if strings.Contains(name, "...") {
			most = len(args)
		}
	}
	switch {
	case len(args) < least:
		return usageError("missing argument %s", names[len(args)]).
			WithHint("usage: %s %s", command.HelpName, command.ArgsUsage)
	case len(args) > max(most, least):
		return usageError("unexpected argument %q", args[most]).
			WithHint("usage: %s %s", command.HelpName, command.ArgsUsage)
	}
	for _, arg := range args {
		if arg == "" {
			return usageError("empty argument").WithHint("usage: %s %s", command.HelpName, command.ArgsUsage)
		}
	}
	return nil
}

// print writes value to standard output in the session's format. For the table format it calls table, which
// writes tab-separated cells, and aligns the columns.
func (s *session) print(value any, table func(w io.Writer)) error {
	s.quiet.Stop()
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
func (s *session) say(format string, args ...any) {
	s.quiet.Stop()
	fmt.Fprintf(s.App.ErrWriter, format+"\n", args...)
}

// isTerminal reports whether standard input is a terminal.
func terminal() bool {
	_, err := unix.IoctlGetTermios(int(os.Stdin.Fd()), unix.TCGETS)
	return err == nil
}

// ask prints a prompt and returns the line entered.
func (s *session) ask(question string) string {
	s.quiet.Stop()
	fmt.Fprint(s.App.ErrWriter, question)
	line, err := bufio.NewReader(s.App.Reader).ReadString('\n')
	if err != nil && line == "" {
		fmt.Fprintln(s.App.ErrWriter)
	}
	return strings.TrimSpace(line)
}

// waiter returns a Waiter that is limited by --timeout and takes over progress reporting.
func (s *session) waiter() wait.Waiter {
	s.quiet.Stop()
	return wait.Waiter{Client: s.api, Timeout: s.Duration("timeout"), Progress: s.say}
}
