package main

import (
	"context"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// maintenanceCommand returns a command that submits a fixed maintenance request for a cluster.
func maintenanceCommand(name, usage, description string, request api.MaintenanceRequest) *command {
	return clientCommand(&command{
		Name: name, ArgsUsage: "NAME", Usage: usage, Description: description,
	}, func(ctx context.Context, s *session, args []string) error {
		return s.printChanged(s.api.RequestMaintenance(ctx, args[0], request))
	})
}

func pauseCommand() *command {
	return maintenanceCommand("pause", "disable automatic failover",
		"An election in progress is completed. Durability is unaffected. Nothing is restarted\n"+
			"automatically until pgctl resume.",
		api.MaintenanceRequest{Action: api.MaintenancePause})
}

func resumeCommand() *command {
	return maintenanceCommand("resume", "enable automatic failover again", "",
		api.MaintenanceRequest{Action: api.MaintenanceResume})
}

func reloadCommand() *command {
	return maintenanceCommand("reload", "reload the PostgreSQL configuration on all instances", "",
		api.MaintenanceRequest{Action: api.MaintenanceReload})
}

func reinitCommand() *command {
	return clientCommand(&command{
		Name: "reinit", ArgsUsage: "NAME INSTANCE", Usage: "reinitialize a standby from a new base backup",
		Description: withExamples(
			"The standby is first removed from synchronous replication. Its old data directory is kept\n"+
				"next to the new one. A standby that may have the last intact data is refused.",
			"pgctl reinit shop shop-2 --wait"),
		Flags: waitFlags(defaultWaitTimeout),
	}, func(ctx context.Context, s *session, args []string) error {
		return s.submit(ctx, args[0], api.MaintenanceRequest{Action: api.MaintenanceReinit, Instance: args[1]})
	})
}

func restartCommand() *command {
	return clientCommand(&command{
		Name: "restart", ArgsUsage: "NAME [INSTANCE]", Usage: "restart instances one at a time, standbys first",
		Description: withExamples(
			"Without --rolling the primary restarts in place, which interrupts writes for a few seconds.\n"+
				"Restarts wait while the cluster is unhealthy or paused, and for its maintenance window unless\n"+
				"--now or --at is given.",
			"pgctl restart shop --rolling --wait",
			"pgctl restart shop --pending --at 03:00"),
		Flags: slices.Concat([]cli.Flag{
			&cli.BoolFlag{Name: "rolling", Usage: "switch over before restarting the primary"},
			&cli.BoolFlag{Name: "pending", Usage: "restart only instances with settings pending a restart"},
		}, scheduleFlags(), waitFlags(defaultWaitTimeout)),
	}, func(ctx context.Context, s *session, args []string) error {
		request := api.MaintenanceRequest{
			Action:  api.MaintenanceRestart,
			Rolling: s.Bool("rolling"),
			Pending: s.Bool("pending"),
			Now:     s.Bool("now"),
		}
		if len(args) > 1 {
			request.Instance = args[1]
		}
		return s.schedule(ctx, args[0], request)
	})
}

func scheduleFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "at", Usage: "schedule for `TIME`: 2030-01-31T03:00:00Z, or 03:00 in local time"},
		&cli.BoolFlag{Name: "cancel", Usage: "cancel the scheduled operation"},
		nowFlag(),
	}
}

// schedule submits a maintenance request, honoring --at and --cancel.
func (s *session) schedule(ctx context.Context, name string, request api.MaintenanceRequest) error {
	switch at := s.String("at"); {
	case s.Bool("cancel") && at != "":
		return usageError("--at and --cancel cannot be used together").At("at")
	case at != "" && s.Bool("now"):
		return usageError("--at and --now cannot be used together").At("now").
			WithHint("a scheduled operation ignores the maintenance window")
	case at != "" && s.Bool("wait"):
		return usageError("--at and --wait cannot be used together").At("wait").
			WithHint("schedule it, and follow it with pgctl operations wait")
	case s.Bool("cancel"):
		request = api.MaintenanceRequest{Action: api.MaintenanceCancel}
	case at != "":
		when, err := model.ParseFutureTime(at, "at", time.Now())
		if err != nil {
			return err
		}
		request.At = &when
	}
	return s.submit(ctx, name, request)
}

// submit sends a maintenance request and follows its operation.
func (s *session) submit(ctx context.Context, name string, request api.MaintenanceRequest) error {
	out, err := s.api.RequestMaintenance(ctx, name, request)
	if request.Action == api.MaintenanceCancel {
		return s.printChanged(out, err)
	}
	return s.followChange(ctx, out, err)
}
