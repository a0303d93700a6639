package main

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func terminateCommand() *command {
	return clientCommand(&command{
		Name: "terminate", ArgsUsage: "CLUSTER|INSTANCE", Usage: "end client sessions, even if no connection is left",
		Description: withExamples(
			"Ends the sessions that match all given options, and rolls back their transactions. A cluster stands\n"+
				"for its primary.",
			"pgctl client terminate shop --user app --idle",
			"pgctl client terminate shop-1 --pid 4711"),
		Effect: disrupts,
		Flags: []cli.Flag{
			userFlag("sessions of `ROLE`"),
			databaseFlag("sessions in `DATABASE`"),
			&cli.BoolFlag{Name: "idle", Usage: "sessions that are outside a transaction"},
			&cli.IntFlag{Name: "pid", Usage: "the session with process ID `PID`"},
			&cli.Int64Flag{Name: "xmin-age", Usage: "sessions that hold back VACUUM by at least `NUMBER` transactions"},
			poolerFlag("all clients of --database in the poolers beside the instance"),
		},
		Prints: []any{api.ChangeResult{}},
	}, terminateSessions)
}

func terminateSessions(ctx context.Context, s *session, args []string) error {
	filter := model.SessionFilter{
		User:     s.String("user"),
		Database: s.String("database"),
		PID:      s.Int("pid"),
		Idle:     s.Bool("idle"),
		XminAge:  s.Int64("xmin-age"),
	}
	if filter == (model.SessionFilter{}) {
		return usageError("select sessions with --user, --database, --idle, --pid or --xmin-age")
	}
	if s.Bool("pooler") && filter != (model.SessionFilter{Database: filter.Database}) {
		return usageError("--pooler selects only by --database")
	}

	subject, err := s.api.Resolve(ctx, args[0])
	if err != nil {
		return err
	}
	instance, err := subject.InstanceOrPrimary()
	if err != nil {
		return err
	}

	if s.Bool("pooler") {
		return s.carryOut(ctx, change{
			effect: fmt.Sprintf("disconnect the clients of database %s from the poolers beside %s", filter.Database, instance),
			send: func(ctx context.Context) (api.ChangeResult, error) {
				return s.api.DisconnectPoolerClients(ctx, instance, filter.Database)
			},
		})
	}
	return s.carryOut(ctx, change{
		effect: "end the matching sessions on " + instance + ", and roll back their transactions",
		send: func(ctx context.Context) (api.ChangeResult, error) {
			return s.api.TerminateSessions(ctx, instance, filter)
		},
	})
}
