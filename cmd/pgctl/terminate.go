package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func terminateCommand() *command {
	return clientCommand(&command{
		Name: "terminate", ArgsUsage: "NAME", Usage: "end client sessions, even if no connection is left",
		Description: withExamples("Ends the sessions that match all given flags, and rolls back their transactions.",
			"pgctl terminate shop --user app --idle",
			"pgctl terminate shop --instance shop-1 --pid 4711"),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "instance", Usage: "on `INSTANCE` (default: the primary)"},
			&cli.StringFlag{Name: "user", Aliases: []string{"U"}, Usage: "sessions of `ROLE`"},
			&cli.StringFlag{Name: "database", Aliases: []string{"d"}, Usage: "sessions in database `NAME`"},
			&cli.BoolFlag{Name: "idle", Usage: "sessions that are outside a transaction"},
			&cli.IntFlag{Name: "pid", Usage: "the session with process ID `PID`"},
			&cli.Int64Flag{Name: "xmin-age", Usage: "sessions that hold back VACUUM by at least `N` transactions"},
			&cli.BoolFlag{Name: "pooler", Usage: "all clients of --database in the poolers beside the instance"},
		},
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

	instance, err := s.instanceOrPrimary(ctx, args[0], s.String("instance"))
	if err != nil {
		return err
	}
	if s.Bool("pooler") {
		return s.printChanged(s.api.DisconnectPoolerClients(ctx, instance, filter.Database))
	}
	return s.printChanged(s.api.TerminateSessions(ctx, instance, filter))
}

// instanceOrPrimary returns name if the cluster has that instance, or its primary if name is empty.
func (s *session) instanceOrPrimary(ctx context.Context, cluster, name string) (string, error) {
	detail, err := s.api.Cluster(ctx, cluster, client.ReadOptions{})
	if err != nil {
		return "", err
	}

	for _, i := range detail.Instances {
		if i.Name == name || (name == "" && detail.Leadership != nil && i.Incarnation == detail.Leadership.Primary) {
			return i.Name, nil
		}
	}
	if name != "" {
		return "", model.Errorf(model.CodeNotFound, "cluster %s has no instance %q", cluster, name)
	}
	return "", model.Errorf(model.CodeUnavailable, "cluster %s has no primary", cluster)
}
