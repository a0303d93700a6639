package main

import (
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
)

// reorderArgs moves options before positional arguments, the only order that urfave/cli accepts. It rejects
// unknown commands and options and suggests the closest match.
func reorderArgs(app *cli.App, args []string) ([]string, error) {
	if len(args) > 2 && args[1] == "help" && !strings.HasPrefix(args[2], "-") {
		args = slices.Concat(args[:1], args[2:], []string{"--help"})
	}
	if slices.Contains(args, "--generate-bash-completion") {
		return args, nil
	}

	a := argParser{commands: app.Commands, flags: app.Flags, name: app.Name}
	rest := args[1:]
	for len(rest) > 0 {
		word := rest[0]
		rest = rest[1:]

		var err error
		switch {
		case word == "--":
			a.arguments = append(a.arguments, "--")
			a.arguments = append(a.arguments, rest...)
			rest = nil
		case len(word) > 1 && word[0] == '-':
			rest, err = a.option(word, rest)
		default:
			err = a.argument(word)
		}
		if err != nil {
			return nil, err
		}
	}

	return slices.Concat(args[:1], a.path, a.options, a.arguments), nil
}

const applyHint = "write the change into the manifest, and run pgctl apply -f FILE"

// commandHints answers commands that users know from patronictl and kubectl.
var commandHints = map[string]string{
	"pgctl create":      applyHint,
	"pgctl scale":       applyHint,
	"pgctl edit":        applyHint,
	"pgctl edit-config": applyHint,
	"pgctl show-config": "use pgctl show NAME --manifest",
	"pgctl topology":    "use pgctl show NAME",
	"pgctl query":       "use pgctl psql NAME -- -c SQL",
	"pgctl clone":       "use pgctl restore NAME --as NEW",
}

// optionHints answers an unknown option, by command.
var optionHints = map[string]string{
	"pgctl psql":       "put the arguments for psql after --, as in pgctl psql shop -- -c 'select 1'",
	"pgctl switchover": "--to INSTANCE names the new primary; see pgctl switchover --help",
	"pgctl failover":   "--to INSTANCE names the new primary; see pgctl failover --help",
}

// argParser holds the part of a command line parsed so far.
type argParser struct {
	name      string         // current command, such as "pgctl host"
	commands  []*cli.Command // its subcommands
	optional  bool           // it takes arguments instead of a subcommand, too
	flags     []cli.Flag     // its flags
	path      []string
	options   []string
	arguments []string
}

// option consumes the option word and its value, and returns the remaining words.
func (a *argParser) option(word string, rest []string) ([]string, error) {
	name, _, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
	if name == "help" || name == "h" {
		a.options = append(a.options, word)
		return rest, nil
	}

	var names []string
	for _, flag := range a.flags {
		if !slices.Contains(flag.Names(), name) {
			names = append(names, flag.Names()...)
			continue
		}

		a.options = append(a.options, word)
		if _, isBool := flag.(*cli.BoolFlag); isBool || hasValue {
			return rest, nil
		}
		if len(rest) == 0 {
			return nil, usageError("option %s requires a value", word).
				WithHint("%s", strings.Replace(flag.String(), "\t", ": ", 1))
		}
		a.options = append(a.options, rest[0])
		return rest[1:], nil
	}

	e := usageError("unknown option %s for %s", word, a.name).WithHint("see %s --help", a.name)
	if near := model.Nearest(name, names); len(name) > 1 && len(near) > 1 { // any two letters are near
		_ = e.WithHint("did you mean --%s?", near)
	} else if hint := optionHints[a.name]; hint != "" {
		_ = e.WithHint("%s", hint)
	}
	return nil, e
}

// argument consumes a subcommand name or a positional argument.
func (a *argParser) argument(word string) error {
	if len(a.commands) == 0 {
		a.arguments = append(a.arguments, word)
		return nil
	}

	var names []string
	for _, c := range a.commands {
		if c.HasName(word) {
			a.path = append(a.path, word)
			a.name += " " + word
			a.commands = c.Subcommands
			a.flags = c.Flags
			a.optional = c.ArgsUsage != ""
			return nil
		}
		names = append(names, c.Name)
	}

	if a.optional {
		a.commands = nil
		return a.argument(word)
	}

	e := usageError("unknown command %q for %s", word, a.name).WithHint("see %s --help", a.name)
	if len(a.path) == 0 {
		_ = e.WithHint("see pgctl help --all")
	}
	if near := model.Nearest(word, names); near != "" {
		_ = e.WithHint("did you mean %s %s?", a.name, near)
	} else if hint := commandHints[a.name+" "+word]; hint != "" {
		_ = e.WithHint("%s", hint)
	}
	return e
}

// checkArguments validates the arguments against the command's ArgsUsage, such as "NAME [INSTANCE]". Names in brackets
// are optional, "..." and "[--" allow any number of arguments, and an option ends the list.
func checkArguments(c *cli.Context) error {
	args := c.Args().Slice()
	names := strings.Fields(c.Command.ArgsUsage)
	unlimited := strings.Contains(c.Command.ArgsUsage, "...") || slices.Contains(names, "[--")
	if end := slices.IndexFunc(names, func(name string) bool { return name[0] == '-' || name == "[--" }); end >= 0 {
		names = names[:end]
	}

	var e *model.Error
	switch n := len(args); {
	case n < len(names) && !isOptional(names[n]):
		e = usageError("missing argument %s", names[n])
	case n > len(names) && !unlimited:
		e = usageError("unexpected argument %q", redact.Text(args[len(names)]))
	case slices.Contains(args, ""):
		e = usageError("empty argument")
	default:
		return nil
	}
	return e.WithHint("usage: %s %s", c.Command.HelpName, c.Command.ArgsUsage)
}

// isOptional reports whether all of name is in brackets, unlike [USER@]ADDRESS.
func isOptional(name string) bool {
	_, rest, _ := strings.Cut(name, "]")
	return name[0] == '[' && rest == ""
}

// requestedFormat returns the value of --output, even in a command line that does not parse.
func requestedFormat(args []string) string {
	format := os.Getenv(outputVariable)
	for n, word := range args {
		name, value, hasValue := strings.Cut(word, "=")
		switch {
		case word == "--":
			return format
		case name != "-o" && name != "--output":
		case hasValue:
			format = value
		case n+1 < len(args):
			format = args[n+1]
		}
	}
	return format
}
