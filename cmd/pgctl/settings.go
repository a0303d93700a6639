package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/api"
)

func settingsCommand() *cli.Command {
	return &cli.Command{
		Name: "settings", Usage: "show or change installation-wide settings",
		Subcommands: []*cli.Command{
			{
				Name: "list", Usage: "list all settings", Flags: clientFlags(),
				Action: clientAction("", func(ctx context.Context, s *session, _ []string) error {
					out, err := s.api.Settings(ctx)
					if err != nil {
						return err
					}
					return s.print(out.Settings, func(w io.Writer) {
						fmt.Fprintln(w, "KEY\tREVISION\tVALUE")
						for _, e := range out.Settings {
							fmt.Fprintf(w, "%s\t%d\t%s\n", e.Key, e.Revision, e.Value)
						}
					})
				}),
			},
			{
				Name: "get", ArgsUsage: "KEY", Usage: "print the value of a setting as JSON", Flags: clientFlags(),
				Action: clientAction("KEY", func(ctx context.Context, s *session, args []string) error {
					out, err := s.api.Setting(ctx, args[0])
					return s.printSetting(out, err)
				}),
			},
			{
				Name: "set", ArgsUsage: "KEY VALUE", Usage: "change a setting; a VALUE that is not JSON is a string",
				Flags: slices.Concat([]cli.Flag{
					&cli.Uint64Flag{Name: "revision", Usage: "fail unless the setting is at `REVISION` (0: unset)"},
				}, clientFlags()),
				Action: clientAction("KEY VALUE", setSetting),
			},
		},
	}
}

func setSetting(ctx context.Context, s *session, args []string) error {
	value := json.RawMessage(args[1])
	if !json.Valid(value) {
		text, err := json.Marshal(args[1])
		if err != nil {
			return err
		}
		value = text
	}
	var revision *uint64
	if s.IsSet("revision") {
		n := s.Uint64("revision")
		revision = &n
	}
	out, err := s.api.PutSetting(ctx, args[0], value, revision)
	return s.printSetting(out, err)
}

func (s *session) printSetting(out api.Setting, err error) error {
	if err != nil {
		return err
	}
	return s.print(out, func(w io.Writer) { fmt.Fprintf(w, "%s\n", out.Value) })
}
