package main

import (
	"os"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/system/guard"
)

// guardCommand is run by systemd and by pgctl dev.
func guardCommand() *command {
	return &command{
		Name:  "guard",
		Usage: "run this host's fencing guard in the foreground",

		Description: "Kills an instance of a lease-mode cluster when its lease expires, even if the daemon hangs.\n" +
			"The guard keeps its state in a file in socket_dir and can be restarted at any time.",
		Flags: []cli.Flag{
			daemonConfigFlag(),
			&cli.BoolFlag{Name: "realtime", Usage: "run with real-time priority if the kernel grants it"},
		},
		Action: runGuard,
	}
}

func runGuard(c *cli.Context) error {
	cfg, err := config.Load(c.String("config"))
	if err != nil {
		return err
	}

	name := []byte("guard: ")
	end := []byte{'\n'}
	log := func(line []byte) {
		_, _ = os.Stderr.Write(name) // there is nowhere to report a failure
		_, _ = os.Stderr.Write(line)
		_, _ = os.Stderr.Write(end)
	}

	device := cfg.WatchdogDevice
	if cfg.Watchdog == config.GuardOff {
		device = ""
	}
	g, err := guard.New(guard.Options{
		Path: config.GuardFile(cfg), Boot: clock.BootID(), Watchdog: guard.NewWatchdog(device), Log: log,
	})
	if err != nil {
		return err
	}

	if c.Bool("realtime") {
		if err := guard.RaisePriority(); err != nil {
			log([]byte("failed to get real-time priority, so an overloaded host may delay the guard: " + err.Error()))
		}
	}
	if err := guard.LockMemory(); err != nil {
		log([]byte("failed to lock memory: " + err.Error()))
	}
	return g.Run(c.Context)
}
