package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

func settingsCommand() *command {
	file := &cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "YAML or JSON `FILE`, or - for standard input"}
	return &command{
		Name: "settings", Usage: "show or change installation-wide settings",
		Subcommands: []*command{
			clientCommand(&command{
				Name: "list", Usage: "list all settings",
			}, showAction((*client.Client).Settings, func(s *session, out api.Settings) error {
				return s.print(out.Settings, func(w io.Writer) {
					fmt.Fprintln(w, "KEY\tREVISION\tVALUE")
					for _, e := range out.Settings {
						fmt.Fprintf(w, "%s\t%d\t%s\n", e.Key, e.Revision, e.Value)
					}
				})
			})),
			clientCommand(&command{
				Name: "get", ArgsUsage: "KEY", Usage: "print the value of a setting as JSON",
			}, func(ctx context.Context, s *session, args []string) error {
				return s.printSetting(s.api.Setting(ctx, args[0]))
			}),
			clientCommand(&command{
				Name: "set", ArgsUsage: "KEY VALUE", Usage: "change a setting; a VALUE that is not JSON is a string",
				Flags: []cli.Flag{
					&cli.Uint64Flag{Name: "revision", Usage: "fail unless the setting is at `REVISION` (0: unset)"},
					confirmLossFlag("setting"),
				},
			}, setSetting),
			clientCommand(&command{
				Name: "apply", ArgsUsage: "-f FILE|-", Usage: "store the settings in a file, and print the changes",
				Description: withExamples(
					"The file is an OperatorConfiguration, the operator's ConfigMap, or a map of keys to values.\n"+
						"Settings that it does not mention are left alone. If any is invalid, none is changed.",
					"pgctl settings apply -f operator.yaml"),
				Flags: []cli.Flag{file, confirmLossFlag("setting")},
			}, applySettings),
			clientCommand(&command{
				Name: "diff", ArgsUsage: "-f FILE|-", Usage: "show what settings apply would change; exit status 10 if any",
				Flags: []cli.Flag{file, confirmLossFlag("setting")},
			}, applySettings),
		},
	}
}

// applySettings runs settings apply and settings diff.
func applySettings(ctx context.Context, s *session, _ []string) error {
	path := s.String("file")
	if path == "" {
		return usageError("no file specified").WithHint("use -f FILE, or -f - for standard input")
	}
	text, err := readManifest(path, s.App.Reader)
	if err != nil {
		return err
	}

	isDiff := s.Command.Name == "diff"
	out, err := s.api.ApplySettings(ctx, text, isDiff)
	if err != nil {
		return withFileName(path, err)
	}

	err = s.print(out, func(w io.Writer) {
		if len(out.Changes) == 0 {
			fmt.Fprintln(w, "the settings are up to date")
		}
		for _, c := range out.Changes {
			if c.From == "" {
				fmt.Fprintf(w, "+ %s: %s\n", c.Path, c.To)
			} else {
				fmt.Fprintf(w, "~ %s: %s -> %s\n", c.Path, c.From, c.To)
			}
		}
		for _, text := range out.Warnings {
			fmt.Fprintf(w, "warning: %s\n", text)
		}
	})
	if err != nil {
		return err
	}

	if isDiff && len(out.Changes) > 0 {
		return exitError(exitDifferent)
	}
	return nil
}

func setSetting(ctx context.Context, s *session, args []string) error {
	value := json.RawMessage(args[1])
	if !json.Valid(value) {
		value, _ = json.Marshal(args[1]) // cannot fail for a string
	}
	var revision *uint64
	if s.IsSet("revision") {
		revision = new(s.Uint64("revision"))
	}
	return s.printSetting(s.api.PutSetting(ctx, args[0], value, revision))
}

func (s *session) printSetting(out api.Setting, err error) error {
	if err != nil {
		return err
	}
	return s.print(out, func(w io.Writer) { fmt.Fprintf(w, "%s\n", out.Value) })
}
