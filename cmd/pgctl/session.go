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

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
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

// await polls until done says so, and shows a cluster's events meanwhile; without a name those of all. It fails after
// limit.
func (s *session) await(ctx context.Context, name string, after uint64, limit time.Duration,
	done func(context.Context) (finished bool, now string, err error),
) error {
	s.quiet.Stop()
	ctx, cancel := context.WithTimeout(ctx, limit)
	followed := make(chan struct{})
	go func() {
		defer close(followed)
		_ = s.api.Follow(ctx, name, after, func(e model.Event) error {
			s.say("%s  %s", e.At.Local().Format("15:04:05"), eventText(e))
			return nil
		})
	}()
	defer func() { cancel(); <-followed }()
	now, told, ticker := "", time.Now(), time.NewTicker(250*time.Millisecond)
	defer ticker.Stop()
	for {
		finished, text, err := done(ctx)
		if err != nil && model.CodeOf(err) != model.CodeUnavailable && ctx.Err() == nil {
			return err
		}
		if finished {
			return nil
		}
		if err != nil {
			text = model.Message(err)
		}
		if ctx.Err() != nil {
			text = now
		}
		if text != now || time.Since(told) > 10*time.Second {
			now, told = text, time.Now()
			s.say("%s  %s", told.Format("15:04:05"), strings.TrimPrefix(name+": "+now, ": "))
		}
		select {
		case <-ctx.Done():
			if ctx.Err() == context.DeadlineExceeded {
				subject := ""
				if name != "" {
					subject = "cluster " + name + " is "
				}
				return model.Errorf(model.CodeUnavailable, "%snot ready after %s: %s", subject, limit, now).
					WithHint("what was ordered goes on; %s says what it waits for", strings.TrimSpace("pgctl status "+name))
			}
			return ctx.Err()
		case <-ticker.C:
		}
	}
}

// blindTimeout is how long a server may hear no heartbeats because it has just started.
const blindTimeout = 5 * time.Second

// awaitHealthy waits until a cluster is well and as declared, or stopped because that was asked for.
func (s *session) awaitHealthy(ctx context.Context, name string, after uint64, limit time.Duration) error {
	return s.awaitStatus(ctx, name, after, limit, func(c api.ClusterStatus) bool {
		return c.Health == api.LevelWell || c.Health == api.LevelStopped
	})
}

// awaitStatus waits until a cluster is well enough.
func (s *session) awaitStatus(ctx context.Context, name string, after uint64, limit time.Duration, enough func(api.ClusterStatus) bool) error {
	began := time.Now()
	return s.await(ctx, name, after, limit, func(ctx context.Context) (bool, string, error) {
		status, err := s.api.Status(ctx, name, client.Read{})
		if err == nil && status.Blind && time.Since(began) > blindTimeout {
			return false, "", model.Errorf(model.CodeInvalid, "the daemon that answers hears no heartbeats, so it cannot tell").
				At("address").WithHint("what was ordered goes on; ask a server: pgctl servers lists them")
		}
		finished := !status.Blind && status.Index >= after && enough(status.ClusterStatus)
		if finished {
			s.say("%s: %s", name, status.Summary)
		}
		return finished, status.Summary, err
	})
}
