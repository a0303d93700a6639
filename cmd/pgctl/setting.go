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

func settingGroup() *command {
	return group("setting", "show or change installation-wide settings",
		settingListCommand(), settingGetCommand(), settingSetCommand(), settingApplyCommand(), settingDiffCommand())
}

func settingListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list all settings",
		Description: withExamples(
			"Lists those that have been set. For the others, see pgctl explain reference/settings.",
			"pgctl system setting list"),
		Prints: []any{[]api.SettingEntry{}},
	}, showAction((*client.Client).Settings, printSettings))
}

func settingGetCommand() *command {
	return clientCommand(&command{
		Name: "get", ArgsUsage: "SETTING", Usage: "print the value of a setting as JSON",
		Description: withExamples(
			"With -o json, it also prints the revision.",
			"pgctl system setting get db_hosted_zone"),
		Prints: []any{api.Setting{}},
	}, func(ctx context.Context, s *session, args []string) error {
		return s.printSetting(s.api.Setting(ctx, args[0]))
	})
}

func settingSetCommand() *command {
	return clientCommand(&command{
		Name: "set", ArgsUsage: "SETTING VALUE", Usage: "change a setting",
		Description: withExamples(
			"A VALUE that is not JSON is a string. Only a change that makes backups unreadable needs --confirm.",
			"pgctl system setting set db_hosted_zone db.example.org"),
		Effect: destroys,
		Flags: []cli.Flag{
			&cli.Uint64Flag{Name: "revision", Usage: "fail unless the setting is at revision `NUMBER` (0: unset)"},
		},
		Prints: []any{api.Setting{}},
	}, setSetting)
}

func settingApplyCommand() *command {
	return clientCommand(&command{
		Name: "apply", ArgsUsage: "-f FILE|-", Usage: "store the settings in a file, and print the changes",
		Description: withExamples(
			"The file is an OperatorConfiguration, the operator's ConfigMap, or a map of keys to values.\n"+
				"Settings that it does not mention are left alone. If any is invalid, none is changed.",
			"pgctl system setting apply -f operator.yaml"),
		Effect: destroys,
		Flags:  []cli.Flag{settingsFileFlag()},
		Prints: []any{api.SettingsResult{}},
	}, applySettings)
}

func settingDiffCommand() *command {
	return clientCommand(&command{
		Name: "diff", ArgsUsage: "-f FILE|-", Usage: "show what applying a file of settings would change",
		Description: withExamples(
			"Exits with status 10 if there are differences.",
			"pgctl system setting diff -f operator.yaml"),
		Flags:  []cli.Flag{settingsFileFlag(), confirmFlag()},
		Prints: []any{api.SettingsResult{}},
	}, applySettings)
}

func settingsFileFlag() cli.Flag { return fileFlag("YAML or JSON `FILE`, or - for standard input") }

func printSettings(s *session, out api.Settings) error {
	return s.print(out.Settings, func(w io.Writer) {
		fmt.Fprintln(w, "KEY\tREVISION\tVALUE")
		for _, e := range out.Settings {
			rowf(w, "%s\t%d\t%s\n", e.Key, e.Revision, e.Value)
		}
	})
}

// applySettings runs setting apply and setting diff.
func applySettings(ctx context.Context, s *session, _ []string) error {
	path := s.String("file")
	if path == "" {
		return usageError("no file specified").WithHint("use -f FILE, or -f - for standard input")
	}
	text, err := readManifest(path, s.App.Reader)
	if err != nil {
		return err
	}

	isDiff := s.command.Effect == reads
	out, err := s.api.ApplySettings(ctx, text, isDiff || s.Bool("dry-run"))
	if err != nil {
		return withFileName(path, err)
	}

	s.noteChange(len(out.Changes) > 0)
	err = s.print(out, func(w io.Writer) { printSettingsPlan(w, out) })
	if err != nil {
		return err
	}

	if isDiff && len(out.Changes) > 0 {
		return exitError(exitDifferent)
	}
	return nil
}

func printSettingsPlan(w io.Writer, out api.SettingsResult) {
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

	out, err := s.api.PutSetting(s.orDryRun(ctx), args[0], value, revision)
	s.noteChange(out.Changed)
	if out.Changed && s.Bool("dry-run") {
		s.progressf("this would set %s", args[0])
	}
	return s.printSetting(out, err)
}

func (s *session) printSetting(out api.Setting, err error) error {
	if err != nil {
		return err
	}
	return s.print(out, func(w io.Writer) { fmt.Fprintf(w, "%s\n", out.Value) })
}
