package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/contexts"
)

// contextEntry is an item of pgctl context list.
type contextEntry struct {
	Name      string   `json:"name"`
	Current   bool     `json:"current"` // commands use it, given the same --context or environment
	Addresses []string `json:"addresses"`
}

// contextChange is the result of pgctl context use and delete.
type contextChange struct {
	Name    string   `json:"name"`
	Message string   `json:"message"`
	Removed []string `json:"removed,omitempty"` // paths of credentials
}

// selectionFlags returns those of clientFlags that select a context.
func selectionFlags() []cli.Flag {
	return slices.DeleteFunc(clientFlags(), func(flag cli.Flag) bool {
		return !slices.Contains([]string{"context", "config"}, flag.Names()[0])
	})
}

func contextListCommand() *command {
	return &command{
		Name: "list", Usage: "list the installations that this machine knows",
		Description: withExamples("A star marks the context that commands use. No daemon is contacted.",
			"pgctl context list"),
		Flags:  selectionFlags(),
		Prints: []any{[]contextEntry{}},
		Run:    listContexts,
	}
}

func readContexts(c *cli.Context) (contexts.Config, error) {
	path, err := configPath(c)
	if err != nil {
		return contexts.Config{}, err
	}
	return contexts.Read(path)
}

func listContexts(_ context.Context, s *session, _ []string) error {
	cfg, err := readContexts(s.Context)
	if err != nil {
		return err
	}

	current := cmp.Or(s.String("context"), cfg.Current)
	entries := []contextEntry{}
	for _, name := range cfg.Names() {
		entries = append(entries, contextEntry{Name: name, Current: name == current, Addresses: cfg.Contexts[name].Addresses})
	}
	if len(entries) == 0 {
		s.progressf("there is no context; add one with pgctl context login ADDRESS")
	}

	return s.print(entries, func(w io.Writer) {
		fmt.Fprintln(w, "CURRENT\tCONTEXT\tADDRESSES")
		for _, e := range entries {
			if e.Current {
				fmt.Fprint(w, "*")
			}
			rowf(w, "\t%s\t%s\n", e.Name, strings.Join(e.Addresses, ","))
		}
	})
}

func contextUseCommand() *command {
	return &command{
		Name: "use", ArgsUsage: "CONTEXT", Usage: "switch to another installation",
		Description: withExamples("This affects all your shells. For one of them, or for a script, set PGCTL_CONTEXT.",
			"pgctl context use staging"),
		Effect: modifies,
		Flags:  selectionFlags(),
		Prints: []any{contextChange{}},
		Run:    useContext,
	}
}

func useContext(_ context.Context, s *session, args []string) error {
	name := args[0]
	edit, err := s.editContext(name, contexts.PlanUse)
	if err != nil {
		return err
	}
	if other := s.String("context"); other != "" && other != name {
		s.progressf("warning: PGCTL_CONTEXT or --context takes precedence, and selects %s", other)
	}

	out := contextChange{Name: name, Message: "switched to context " + name}
	switch {
	case !edit.Changed:
		out.Message = "context " + name + " is already current"
	case s.Bool("dry-run"):
		out.Message = "this would switch to context " + name
	}
	return s.print(out, out.write)
}

func contextDeleteCommand() *command {
	return &command{
		Name: "delete", ArgsUsage: "CONTEXT", Usage: "forget an installation on this machine",
		Description: withExamples(
			"Also removes the token and CA certificate that the login saved. The token stays valid until it\n"+
				"is revoked. The installation, its keys, a playground and your own files are left alone.",
			"pgctl context delete staging"),
		Effect: modifies,
		Flags:  selectionFlags(),
		Prints: []any{contextChange{}},
		Run:    deleteContext,
	}
}

func deleteContext(_ context.Context, s *session, args []string) error {
	name := args[0]
	edit, err := s.editContext(name, contexts.PlanDelete)
	if err != nil {
		return err
	}

	out := contextChange{Name: name, Message: "deleted context " + name, Removed: edit.Removes}
	switch {
	case !edit.Changed:
		out.Message = "there is no context " + name
		if near := model.Nearest(name, edit.Before.Names()); near != "" {
			out.Message += "; did you mean " + near + "?"
		}
	case s.Bool("dry-run"):
		out.Message = "this would delete context " + name
	case edit.Before.Current == name:
		out.Message += "; no context is current now"
	}
	return s.print(out, out.write)
}

// editContext plans an edit of the configuration file and, without --dry-run, applies it.
func (s *session) editContext(name string, plan func(path, name string) (contexts.Edit, error)) (contexts.Edit, error) {
	path, err := configPath(s.Context)
	if err != nil {
		return contexts.Edit{}, err
	}

	edit, err := plan(path, name)
	if err == nil && !s.Bool("dry-run") {
		err = edit.Apply()
	}
	s.noteChange(err == nil && edit.Changed)
	return edit, err
}

func (c contextChange) write(w io.Writer) {
	fmt.Fprintln(w, c.Message)
	for _, file := range c.Removed {
		fmt.Fprintln(w, "  with", file)
	}
}
