package main

import (
	"context"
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

func versionCommand() *command {
	return &command{
		Name: "version", Usage: "print the version of this binary or of a daemon",
		Description: withExamples("pgctl --version does the same.", "pgctl version", "pgctl version --daemon -o json"),
		Flags: slices.Concat([]cli.Flag{
			&cli.BoolFlag{Name: "daemon", Usage: "print the daemon's version"},
		}, clientFlags()),
		Prints: []any{api.Version{}},
		Run: func(ctx context.Context, s *session, args []string) error {
			if s.Bool("daemon") {
				show := showAction((*client.Client).Version, func(s *session, out api.Version) error {
					return s.print(out, func(w io.Writer) {
						fmt.Fprintf(w, "pgctl %s on host %s, %s\n", out.Version, out.Host, out.Go)
					})
				})
				return connected(show)(ctx, s, args)
			}

			return s.print(api.Version{Version: version(), Go: runtime.Version()}, func(w io.Writer) {
				fmt.Fprintf(w, "pgctl %s, %s\n", version(), runtime.Version())
			})
		},
	}
}
