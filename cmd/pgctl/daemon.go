package main

import (
	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/daemon"
	"github.com/pgctl/pgctl/provision/config"
)

func daemonConfigFlag() cli.Flag {
	return &cli.StringFlag{Name: "config", Value: config.DefaultPath, Usage: "daemon configuration `FILE`"}
}

// daemonCommand is run by systemd and by pgctl dev.
func daemonCommand() *command {
	return &command{
		Name:  "daemon",
		Usage: "run this host's daemon in the foreground",

		Description: "Every host runs one daemon. It exits on SIGTERM or SIGINT. PostgreSQL instances keep running,\n" +
			"and the daemon adopts them when it starts again.",
		Flags: []cli.Flag{daemonConfigFlag()},
		Action: func(c *cli.Context) error {
			cfg, err := config.Load(c.String("config"))
			if err != nil {
				return err
			}
			return daemon.Run(c.Context, cfg, version())
		},
	}
}
