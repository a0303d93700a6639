package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

// release is set by the linker: -X main.release=1.2.3.
var release string

// version returns the release, falling back to the module version in the build info.
func version() string {
	if release != "" {
		return release
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}

func versionCommand() *cli.Command {
	return &cli.Command{
		Name: "version", Usage: "print the version of this binary or of a daemon",
		Flags: slices.Concat([]cli.Flag{
			&cli.BoolFlag{Name: "daemon", Usage: "print the daemon's version"},
		}, clientFlags()),
		Action: func(c *cli.Context) error {
			if c.Bool("daemon") {
				show := showAction((*client.Client).Version, func(s *session, out api.Version) error {
					return s.print(out, func(w io.Writer) {
						fmt.Fprintf(w, "pgctl %s on host %s, %s\n", out.Version, out.Host, out.Go)
					})
				})
				return clientAction(show)(c)
			}

			s, err := offlineSession(c)
			if err != nil {
				return err
			}
			return s.print(api.Version{Version: version(), Go: runtime.Version()}, func(w io.Writer) {
				fmt.Fprintf(w, "pgctl %s, %s\n", version(), runtime.Version())
			})
		},
	}
}
