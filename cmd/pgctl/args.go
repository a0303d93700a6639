package main

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/model"
)

// line is a command line, or the beginning of one.
type line struct {
	root      *command
	command   *command // a group, or root, as long as the verb is missing
	path      []string // the names that lead to command
	options   []option
	arguments []string
	help      bool // the command is to be described, not run

	awaited string // the option, as typed, whose value comes next
	literal bool   // -- has ended the options
}

// option is a flag on a command line, under its long name.
type option struct{ name, value string }

// parseLine parses the words that follow "pgctl". Options may stand anywhere after their command, and those of the
// client also before it. It fails with a usage error that repeats no value or argument, since one may be a secret.
func parseLine(tree []*command, words []string) (line, error) {
	l, err := parseBeginning(tree, words)
	if err != nil || l.help {
		return l, err
	}
	if l.awaited != "" {
		return l, l.missingValue()
	}

	for _, o := range l.options {
		if l.flag(o.name) == nil { // it came before the command
			return l, l.unknownOption("--" + o.name)
		}
		// An unset variable must not select all teams, any instance, the latest time or another installation.
		if o.value == "" && !l.isForPrograms() {
			return l, usageError("option --%s is empty", o.name).WithHint("give it a value, or leave it out")
		}
	}
	return l, nil
}

// parseBeginning is like parseLine for a line that is still being typed.
func parseBeginning(tree []*command, words []string) (line, error) {
	root := rootCommand(tree)
	l := line{root: root, command: root}

	for n, word := range words {
		var err error
		switch rest := words[n+1:]; {
		case l.awaited != "":
			err = l.addValue(word)
		case l.literal || !isOption(word):
			err = l.addWord(word, rest)
		case word == "--":
			l.endOptions()
		case word == "--version" && l.command == root:
			err = l.addWord("version", rest)
		default:
			err = l.addOption(word, rest)
		}
		if err != nil {
			return l, err
		}
	}
	return l, nil
}

func isOption(word string) bool { return len(word) > 1 && word[0] == '-' }

func (l *line) endOptions() {
	l.literal = true
	if l.command.passesOn() && len(l.arguments) > 0 {
		l.arguments = append(l.arguments, "--")
	}
}

// addWord adds the name of a command, or an argument.
func (l *line) addWord(word string, rest []string) error {
	l.resolveHelp()
	if !l.command.isGroup() {
		l.arguments = append(l.arguments, word)
		return nil
	}

	next := l.command.subcommand(word)
	if next == nil {
		return l.unknownCommand(word, rest)
	}
	l.command = next
	l.path = append(l.path, word)
	return nil
}

// resolveHelp turns "pgctl help" into "pgctl --help", which a command can follow.
func (l *line) resolveHelp() {
	if slices.Equal(l.path, []string{"help"}) {
		l.command = l.root
		l.path = nil
		l.help = true
	}
}

func (l *line) addOption(word string, rest []string) error {
	typed, value, hasValue := strings.Cut(word, "=")
	flag := l.flag(typed)

	switch {
	case flag == nil:
		return l.unknownOption(typed)
	case flag == cli.HelpFlag:
		l.help = true
		return nil
	case takesValue(flag) && !hasValue:
		l.awaited = typed
		return nil
	case takesValue(flag):
	case hasValue:
		if _, err := strconv.ParseBool(value); err != nil {
			return usageError("option %s is either true or false", typed)
		}
	case len(rest) > 0 && (rest[0] == "true" || rest[0] == "false"):
		return usageError("option %s takes no separate value", typed).WithHint("use %s=%s", typed, rest[0])
	default:
		value = "true"
	}

	l.options = append(l.options, option{flag.Names()[0], value})
	return nil
}

func (l *line) addValue(word string) error {
	// In --team $UNSET --dry-run, the second option must not be lost.
	if typed, _, _ := strings.Cut(word, "="); isOption(word) && l.flag(typed) != nil {
		return l.missingValue()
	}

	l.options = append(l.options, option{l.flag(l.awaited).Names()[0], word})
	l.awaited = ""
	return nil
}

func (l *line) missingValue() error {
	syntax, meaning := describeFlag(l.flag(l.awaited))
	return usageError("option %s requires a value", l.awaited).WithHint("%s: %s", syntax, meaning)
}

// flags returns the flags that may come next.
func (l *line) flags() []cli.Flag {
	if l.command.isGroup() {
		return append(clientFlags(), cli.HelpFlag)
	}
	return append(l.command.allFlags(), cli.HelpFlag)
}

// flag finds one of flags by any of its names, with or without dashes, or returns nil.
func (l *line) flag(name string) cli.Flag {
	for _, flag := range l.flags() {
		if slices.Contains(flag.Names(), strings.TrimLeft(name, "-")) {
			return flag
		}
	}
	return nil
}

func takesValue(flag cli.Flag) bool { return flag.(cli.DocGenerationFlag).TakesValue() }

func (l *line) isForPrograms() bool {
	return l.command.Hidden || (len(l.path) > 0 && l.root.subcommand(l.path[0]).Hidden)
}

// name returns the full name of the command, such as "pgctl host drain".
func (l *line) name() string { return fullName(l.path) }

func fullName(path []string) string { return strings.TrimSpace("pgctl " + strings.Join(path, " ")) }

// canonical returns the words in the only order that urfave/cli accepts.
func (l *line) canonical() []string {
	words := slices.Clone(l.path)
	for _, o := range l.options {
		words = append(words, "--"+o.name+"="+o.value)
	}
	return slices.Concat(words, []string{"--"}, l.arguments)
}

// checkArguments is like command.checkArguments, with a hint.
func (l *line) checkArguments() error {
	err := l.command.checkArguments(l.arguments)
	if err == nil {
		return nil
	}

	// In "pgctl list hosts", the argument belongs to the name of another command.
	near, score := nearestCommands(l.root, nil, slices.Concat(l.path, l.arguments))
	if score > scoreSame && !slices.Contains(near, l.name()) {
		return model.AsError(err).WithHint("%s", didYouMean(near))
	}
	return model.AsError(err).WithHint("usage: %s", strings.TrimSpace(l.name()+" "+l.command.ArgsUsage))
}

// passesOn reports whether the words after -- are for another program. The command then gets the -- too.
func (c *command) passesOn() bool { return strings.Contains(c.ArgsUsage, "[-- ") }

// argumentNames returns the words of ArgsUsage that precede its first option.
func (c *command) argumentNames() []string {
	names := strings.Fields(c.ArgsUsage)
	for n, name := range names {
		if isOption(strings.TrimPrefix(name, "[")) {
			return names[:n]
		}
	}
	return names
}

// checkArguments returns a usage error unless args fit ArgsUsage. Names in brackets are optional, wherever they stand.
// "..." and "[-- " allow any number of arguments.
func (c *command) checkArguments(args []string) error {
	names := c.argumentNames()
	required := slices.DeleteFunc(slices.Clone(names), isOptional)
	unlimited := strings.Contains(c.ArgsUsage, "...") || c.passesOn()

	switch {
	case len(args) < len(required):
		return usageError("missing argument %s", required[len(args)])
	case len(args) > len(names) && !unlimited:
		return usageError("too many arguments")
	case slices.Contains(args, "") && !c.Hidden:
		return usageError("empty argument")
	}
	return nil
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
