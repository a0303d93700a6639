package main

import (
	"reflect"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/client"
)

// command declares a command or a group of commands. Its shared options, its completion and the shape of its JSON
// follow from the declaration. TestRules checks what does not.
type command struct {
	Name string
	// ArgsUsage names the arguments for what they are, such as "CLUSTER [BACKUP]"; see checkArguments. Those names, and
	// the one in backquotes in the usage of a flag, select what the shell completes. Lower case, as in a|b, lists choices.
	ArgsUsage   string
	Usage       string // one line
	Description string
	Category    string // of a top-level command
	Hidden      bool   // only programs call it
	Subcommands []*command

	Effect effect
	// Timeout is the default of --timeout for a change that the daemons carry out after the request, and gives it --wait.
	Timeout time.Duration
	Flags   []cli.Flag // without --output, and those that Effect and Timeout imply
	// Prints has a zero value of each type that Run gives to session.print. Their fields are a stable format.
	Prints []any
	Run    action

	// Action replaces Run in a command that needs no session, such as one that only programs call.
	Action cli.ActionFunc
	Before cli.BeforeFunc
}

// effect is the worst that a command can do. Each has the options of those before it.
type effect int

const (
	reads    effect = iota // at most, it writes a file that the user has named
	modifies               // it takes --dry-run, and its JSON has the fields of output.Change
	disrupts               // it can disconnect or lock out clients, and then asks or takes --yes
	destroys               // it can destroy data, and then asks for a name or takes --confirm
)

// clientCommand completes a command that calls the REST API with clientFlags and its action.
func clientCommand(c *command, do action) *command {
	c.Flags = slices.Concat(c.Flags, clientFlags())
	c.Run = connected(do)
	return c
}

// allFlags returns the declared flags and the implied ones, with those of the client last.
func (c *command) allFlags() []cli.Flag {
	var implied []cli.Flag
	if c.Effect >= modifies {
		implied = append(implied, dryRunFlag())
	}
	if c.Effect >= disrupts {
		implied = append(implied, yesFlag())
	}
	if c.Effect >= destroys {
		implied = append(implied, confirmFlag())
	}
	if c.Timeout != 0 {
		implied = append(implied, waitFlags(c.Timeout)...)
	}

	at := slices.IndexFunc(c.Flags, func(f cli.Flag) bool { return f.Names()[0] == "output" })
	if at >= 0 {
		return slices.Concat(c.Flags[:at], implied, c.Flags[at:])
	}
	if c.Run != nil {
		implied = append(implied, outputFlag())
	}
	return slices.Concat(c.Flags, implied)
}

func (c *command) isGroup() bool { return len(c.Subcommands) > 0 }

// subcommand returns nil if there is none of that name.
func (c *command) subcommand(name string) *command {
	for _, sub := range c.Subcommands {
		if sub.Name == name {
			return sub
		}
	}
	return nil
}

func (c *command) visible() []*command {
	return slices.DeleteFunc(slices.Clone(c.Subcommands), func(sub *command) bool { return sub.Hidden })
}

// descendant is a command with the names that lead to it from one of its groups.
type descendant struct {
	*command
	path []string
}

// descendants returns all visible commands below c, each group before its members.
func (c *command) descendants() (all []descendant) {
	for _, sub := range c.visible() {
		all = append(all, descendant{sub, []string{sub.Name}})
		for _, d := range sub.descendants() {
			all = append(all, descendant{d.command, slices.Concat([]string{sub.Name}, d.path)})
		}
	}
	return all
}

func (c *command) leaves() []descendant {
	return slices.DeleteFunc(c.descendants(), descendant.isGroup)
}

// checksPrints makes an incomplete command.Prints an error. Tests set it; a user is better served by the output.
var checksPrints bool

func (c *command) prints(value any) bool {
	return slices.ContainsFunc(c.Prints, func(zero any) bool { return reflect.TypeOf(zero) == reflect.TypeOf(value) })
}

func buildAll(commands []*command) (built []*cli.Command) {
	for _, c := range commands {
		built = append(built, c.build())
	}
	return built
}

func (c *command) build() *cli.Command {
	built := &cli.Command{
		Name:            c.Name,
		Subcommands:     buildAll(c.Subcommands),
		Flags:           c.allFlags(),
		Action:          c.Action,
		Before:          c.Before,
		OnUsageError:    onUsageError,
		HideHelpCommand: true, // an argument "help" or "h" must not print the help and report success
	}
	if c.Run != nil {
		built.Action = c.execute
	}
	return built
}

func (c *command) execute(invocation *cli.Context) error {
	s, err := newSession(invocation, c)
	if err != nil {
		return err
	}

	ctx := client.OnNoQuorum(invocation.Context, s.warnOfNoQuorum)
	ctx = client.OnExpiry(ctx, s.warnOfExpiry)
	return s.conclude(c.Run(ctx, s, invocation.Args().Slice()))
}
