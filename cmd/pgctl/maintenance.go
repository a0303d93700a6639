package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func pauseCommand() *command {
	return maintenanceCommand(api.MaintenancePause, "disable automatic failover of %s", &command{
		Name: "pause", Usage: "disable automatic failover",
		Description: withExamples(
			"An election in progress is completed. Durability is unaffected. Nothing is restarted\n"+
				"automatically until pgctl cluster resume.",
			"pgctl cluster pause shop"),
	})
}

func resumeCommand() *command {
	return maintenanceCommand(api.MaintenanceResume, "enable automatic failover of %s", &command{
		Name: "resume", Usage: "enable automatic failover again",
		Description: withExamples("Restarts that the pause has held back continue.", "pgctl cluster resume shop"),
	})
}

func reloadCommand() *command {
	return maintenanceCommand(api.MaintenanceReload, "reload the configuration on all instances of %s", &command{
		Name: "reload", Usage: "reload the PostgreSQL configuration on all instances",
		Description: withExamples("Returns when all instances have reloaded. A change of the manifest needs no reload.",
			"pgctl cluster reload shop"),
	})
}

// maintenanceCommand completes a command whose action is in effect with the response. The name of the cluster replaces
// %s in effect.
func maintenanceCommand(action api.MaintenanceAction, effect string, c *command) *command {
	c.ArgsUsage = "CLUSTER"
	c.Effect = modifies
	c.Prints = []any{api.ChangeResult{}}
	return clientCommand(c, func(ctx context.Context, s *session, args []string) error {
		return s.carryOut(ctx, s.maintenance(args[0], fmt.Sprintf(effect, args[0]), api.MaintenanceRequest{Action: action}))
	})
}

func (s *session) maintenance(cluster, effect string, request api.MaintenanceRequest) change {
	return change{
		effect:   effect,
		harmless: request.Action == api.MaintenanceCancel,
		send: func(ctx context.Context) (api.ChangeResult, error) {
			return s.api.RequestMaintenance(ctx, cluster, request)
		},
	}
}

func restartCommand() *command {
	return clientCommand(&command{
		Name: "restart", ArgsUsage: "[CLUSTER|INSTANCE]", Usage: "restart instances one at a time, standbys first",
		Description: withExamples(
			"Without --rolling the primary restarts in place, which interrupts writes for a few seconds.\n"+
				"Restarts wait while the cluster is unhealthy or paused, and for its maintenance window unless\n"+
				"--now or --at is given. If a name could mean either, write cluster/shop-1 or instance/shop-1.\n\n"+
				"With --selector or --team, those clusters get rolling restarts, in the waves of a rollout.",
			"pgctl restart shop --rolling",
			"pgctl restart shop-1",
			"pgctl restart -l class=gold",
			"pgctl restart shop --pending --at 03:00"),
		Effect:  disrupts,
		Timeout: time.Hour, // each instance writes a checkpoint, and may have WAL to replay
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "rolling", Usage: "switch over before restarting the primary"},
			&cli.BoolFlag{Name: "pending", Usage: "restart only instances with settings pending a restart"},
		}, slices.Concat(scheduleFlags(), selectorFlags())...),
		Prints: []any{api.ChangeResult{}, api.RolloutResult{}},
	}, restart)
}

func restart(ctx context.Context, s *session, args []string) error {
	switch {
	case (len(args) == 0) == (s.selector() == ""):
		return usageError("give either CLUSTER or INSTANCE, or --selector and --team")
	case len(args) == 0:
		return s.restartSelected(ctx)
	}

	subject, err := s.api.Resolve(ctx, args[0])
	if err != nil {
		return err
	}
	cluster := subject.Cluster.Name
	if subject.Instance != "" && s.Bool("cancel") {
		return usageError("--cancel applies to a whole cluster").WithHint("use pgctl restart %s --cancel", cluster)
	}

	what := "cluster " + cluster
	if subject.Instance != "" {
		what = "instance " + subject.Instance
	}
	return s.schedule(ctx, cluster, "restart "+what+" and disconnect its clients", api.MaintenanceRequest{
		Action:   api.MaintenanceRestart,
		Instance: subject.Instance,
		Rolling:  s.Bool("rolling"),
		Pending:  s.Bool("pending"),
		Now:      s.Bool("now"),
	})
}

func scheduleFlags() []cli.Flag {
	return []cli.Flag{
		atFlag("schedule for `TIME`, and exit with status 11: 2030-01-31T03:00:00Z, or 03:00 in local time"),
		cancelFlag("cancel the scheduled operation"),
		nowFlag(),
	}
}

// schedule carries out a maintenance request, honoring --at and --cancel.
func (s *session) schedule(ctx context.Context, cluster, effect string, request api.MaintenanceRequest) error {
	switch at := s.String("at"); {
	case s.Bool("cancel") && at != "":
		return usageError("--at and --cancel cannot be used together").At("at")
	case at != "" && s.Bool("now"):
		return usageError("--at and --now cannot be used together").At("now").
			WithHint("a scheduled operation ignores the maintenance window")
	case s.Bool("cancel"):
		return s.cancelTask(ctx, cluster, model.Task(request.Action))
	case at != "":
		when, err := model.ParseFutureTime(at, "at", time.Now())
		if err != nil {
			return err
		}
		request.At = &when
		effect += " at " + formatTime(when)
	}
	return s.carryOutOperation(ctx, s.maintenance(cluster, effect, request))
}

// cancelTask cancels a scheduled switchover, or a scheduled or pending restart, but never the one for the other.
func (s *session) cancelTask(ctx context.Context, cluster string, task model.Task) error {
	detail, err := s.api.Cluster(ctx, cluster, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}

	switch l := detail.Leadership; {
	case l == nil:
	case l.Scheduled == nil && task == model.TaskSwitchover:
		return s.printChanged(api.ChangeResult{Meta: detail.Meta, Message: "nothing is scheduled in " + cluster}, nil)
	case l.Scheduled != nil && l.Scheduled.Task != task:
		return model.Errorf(model.CodeConflict, "%s has a scheduled %s, not a %s", cluster, l.Scheduled.Task, task).
			WithHint("nothing was canceled; see pgctl operation list %s, and pgctl operation cancel", cluster)
	}

	request := api.MaintenanceRequest{Action: api.MaintenanceCancel}
	return s.carryOut(ctx, s.maintenance(cluster, fmt.Sprintf("cancel the %s of %s", task, cluster), request))
}

// carryOutOperation is like carryOut for a change that always takes an operation. If the daemon has found none, the
// change is not known to be done.
func (s *session) carryOutOperation(ctx context.Context, c change) error {
	out, err := s.request(ctx, c)
	if err != nil || s.Bool("dry-run") {
		return err
	}
	if out.Operation == 0 && (!out.Changed || !s.waits()) {
		return nil
	}
	return s.follow(ctx, out.Operation)
}
