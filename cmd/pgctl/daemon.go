package main

import (
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/daemon"
)

// daemonCommand runs the daemon in the foreground; systemd and pgctl dev start it.
func daemonCommand() *cli.Command {
	return &cli.Command{
		Name:      "daemon",
		Usage:     "run the daemon of this host in the foreground",
		UsageText: "pgctl daemon [--config FILE]",
		Description: "Every host runs one. It ends on SIGTERM or SIGINT; the Postgres instances of the host go on, and the\n" +
			"next start takes them over.",
		Flags: []cli.Flag{&cli.StringFlag{Name: "config", Value: config.DefaultPath, Usage: "the daemon's configuration"}},
		Action: func(c *cli.Context) error {
			cfg, err := config.Load(c.String("config"))
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(c.Context, syscall.SIGTERM, syscall.SIGINT)
			defer stop()
			return daemon.Run(ctx, cfg, version())
		},
	}
}
