package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/packaging"
)

func completionCommand() *command {
	return &command{
		Name: "completion", ArgsUsage: "bash|zsh|fish", Usage: "print a shell completion script",
		Description: withExamples(
			"Tab then completes commands, options and names. It changes nothing, and waits at most a second\n"+
				"for a daemon. The deb and rpm packages install these scripts.",
			"source <(pgctl completion bash)",
			"source <(pgctl completion zsh)",
			"pgctl completion fish | source"),
		Action: func(c *cli.Context) error {
			shell := c.Args().First()
			script, err := fs.ReadFile(packaging.Files, "completions/pgctl."+shell)
			if err != nil {
				return usageError("unsupported shell %q", shell).WithHint("use bash, zsh or fish")
			}
			_, err = c.App.Writer.Write(script)
			return err
		},
	}
}

// completeCommand serves the scripts in packaging/completions. It reads the command line up to the cursor from standard
// input, so that nothing typed is among its own arguments, where it could select an action.
//
// It prints a pathKind, and then a line for each candidate, with a tab before any description. After --option=, the
// candidates are only the values.
func completeCommand() *command {
	return &command{
		Name: "__complete", Usage: "complete the command line on standard input",
		Action: func(c *cli.Context) error {
			text, err := io.ReadAll(io.LimitReader(c.App.Reader, 1<<20))
			if err != nil {
				return err
			}

			at := cursorAfter(commands(), string(text))
			lines := append([]string{string(at.paths())}, at.candidates(c.Context)...)
			_, err = fmt.Fprintln(c.App.Writer, strings.Join(lines, "\n"))
			return err
		},
	}
}

// pathKind says which paths the shell is to add to the candidates.
type pathKind string

const (
	noPaths   pathKind = "none"
	filePaths pathKind = "files"
	dirPaths  pathKind = "dirs"
)

// cursor says what can stand at the end of a line. The zero value offers nothing.
type cursor struct {
	line         line     // the words before it
	prefix       string   // what has been typed of the word
	words        []string // commands or options, each with a tab and its description
	placeholders []string // alternatives: keys of completers, free text, or choices
}

// cursorAfter analyzes the beginning of a command line, which includes the name of the program.
func cursorAfter(tree []*command, text string) cursor {
	words := splitTyped(text)
	if len(words) < 2 {
		return cursor{}
	}
	l, err := parseBeginning(tree, words[1:len(words)-1])
	if err != nil {
		return cursor{}
	}

	prefix := words[len(words)-1]
	inOption := strings.HasPrefix(prefix, "-") && !l.literal
	if !inOption {
		l.resolveHelp()
	}
	at := cursor{line: l, prefix: prefix}

	switch name, value, hasValue := strings.Cut(prefix, "="); {
	case l.awaited != "":
		at.placeholders = optionValues(l.flag(l.awaited))
	case inOption && hasValue:
		at.prefix = value
		at.placeholders = optionValues(l.flag(name))
	case inOption:
		for _, flag := range visibleFlags(l.flags()) {
			_, meaning := describeFlag(flag)
			at.words = append(at.words, "--"+flag.Names()[0]+"\t"+meaning)
		}
	case l.command.isGroup():
		for _, sub := range l.command.visible() {
			at.words = append(at.words, sub.Name+"\t"+sub.Usage)
		}
	case !l.help:
		at.placeholders = l.command.argumentValues(len(l.arguments))
	}
	return at
}

// splitTyped splits text into words as a shell does, and removes quotes and backslashes. It expands nothing. The last
// word is the unfinished one, and may be empty.
func splitTyped(text string) (words []string) {
	var (
		word           []rune
		quote          rune
		begun, escaped bool
	)
	for _, r := range strings.ReplaceAll(text, "\\\n", "") {
		separates := unicode.IsSpace(r) && quote == 0 && !escaped
		switch {
		case separates && begun:
			words = append(words, string(word))
			word = nil
		case separates:
		case escaped:
			word = append(word, r)
			escaped = false
		case r == '\\' && quote != '\'':
			escaped = true
		case r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote = r
		default:
			word = append(word, r)
		}
		begun = !separates
	}
	return append(words, string(word))
}

func optionValues(flag cli.Flag) []string {
	switch {
	case flag == nil || flag.Names()[0] == "confirm": // typing the name is the confirmation
		return nil
	case !takesValue(flag):
		return []string{"true", "false"}
	}
	return alternativesIn(flagPlaceholder(flag))
}

// argumentValues returns the placeholders and choices of the argument with index n.
func (c *command) argumentValues(n int) []string {
	names := c.argumentNames()
	last := len(names) - 1
	switch {
	case n < last && isOptional(names[n]) && !isOptional(names[n+1]):
		return slices.Concat(alternativesIn(names[n]), alternativesIn(names[n+1]))
	case n <= last:
		return alternativesIn(names[n])
	case last >= 0 && strings.Contains(names[last], "..."):
		return alternativesIn(names[last])
	}
	return nil
}

func alternativesIn(name string) []string { return strings.Split(strings.Trim(name, "[]."), "|") }

func (at cursor) paths() pathKind {
	for _, placeholder := range at.placeholders {
		value := placeholder[strings.LastIndex(placeholder, "=")+1:] // as in KEY=FILE
		if kind := completers[value].paths; kind != "" {
			return kind
		}
	}
	return noPaths
}

// inertName matches the names that mean nothing to a shell or a terminal, and are no option. Tenants choose names, and
// bash inserts a candidate without quoting it, so no others are offered.
var inertName = regexp.MustCompile(`^[\pL\pN_][\pL\pN_.:@/+-]*$`)

func (at cursor) candidates(ctx context.Context) []string {
	names := lookUpNames(ctx, at.line, at.placeholders)
	for _, placeholder := range at.placeholders {
		if placeholder == strings.ToLower(placeholder) {
			names = append(names, placeholder)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !inertName.MatchString(name) })
	slices.Sort(names)

	all := slices.Concat(at.words, slices.Compact(names))
	return slices.DeleteFunc(all, func(word string) bool { return !strings.HasPrefix(word, at.prefix) })
}
