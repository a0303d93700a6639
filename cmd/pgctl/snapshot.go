package main

import (
	"context"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

func snapshotCommand() *command {
	return &command{
		Name: "snapshot", Usage: "save or restore a snapshot of the Raft store",
		Subcommands: []*command{
			clientCommand(&command{
				Name: "save", ArgsUsage: "FILE", Usage: "write a snapshot, including encrypted secrets, to a file",
			}, saveSnapshot),
			clientCommand(&command{
				Name: "restore", ArgsUsage: "FILE", Usage: "replace the installation's entire state with a snapshot",
				Description: "The snapshot may be older than the databases, so the leadership of every cluster is\n" +
					"unknown until its running primary confirms it or you choose a primary with\n" +
					"pgctl failover NAME --to INSTANCE.",
				Flags: []cli.Flag{yesFlag()},
			}, restoreSnapshot),
		},
	}
}

func saveSnapshot(ctx context.Context, s *session, args []string) error {
	size, err := durable.WriteFunc(args[0], func(w io.Writer) (int64, error) { return s.api.SaveSnapshot(ctx, w) })
	if err != nil {
		return err
	}
	s.progressf("%s: %s", args[0], model.FormatBytes(size))
	return nil
}

func restoreSnapshot(ctx context.Context, s *session, args []string) error {
	file, err := os.Open(args[0])
	if err != nil {
		return usageError("cannot read the snapshot: %w", err)
	}
	defer file.Close()

	if err := s.confirm("replace the state of every cluster"); err != nil {
		return err
	}
	return s.printChanged(s.api.RestoreSnapshot(ctx, file))
}
