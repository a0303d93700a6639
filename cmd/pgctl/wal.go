package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/archive"
)

const (
	walWithin  = 2 * time.Minute // for one file; a segment has 1 GB at most
	permitLook = 20 * time.Millisecond
	exitAbort  = 200 // see recoveryStatus
)

// walCommand implements PostgreSQL's archive_command and restore_command.
func walCommand() *cli.Command {
	return &cli.Command{
		Name: "wal", Usage: "archive and restore WAL files",
		Subcommands: []*cli.Command{
			{
				Name: "push", ArgsUsage: "PATH", Usage: "archive a WAL file (archive_command)",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "to", Required: true, Usage: "`DIR` of the cluster's WAL archive"},
					&cli.StringFlag{
						Name: "error-file", Aliases: []string{"complaint"},
						Usage: "write the error message to `FILE` on failure; remove the file on success",
					},
				},
				Action: pushLog,
			},
			{
				Name: "get", ArgsUsage: "NAME PATH", Usage: "restore a WAL file (restore_command)",
				Description: withExamples(
					"Follows the timeline history of the last primary that archived WAL. If the archive has a\n"+
						"gap or cannot be read, recovery fails instead of ending early.",
					"restore_command = 'pgctl wal get --from DIR %f %p'"),
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "from", Required: true, Usage: "`DIR` of the cluster's WAL archive"},
					&cli.BoolFlag{Name: "allow-data-loss", Usage: "allow recovery to end at a gap in the archive"},
					&cli.StringFlag{Name: "permit", Usage: "`FILE` with the timelines a standby may fetch", Hidden: true},
				},
				Action: getLog,
			},
		},
	}
}

func pushLog(c *cli.Context) error {
	if err := checkArguments(c.Command, "PATH", c.Args().Slice()); err != nil {
		return err
	}
	err := bounded(c.Context, func() error { return archive.Push(archive.Dir(c.String("to")), c.Args().First()) })
	switch complaint := c.String("error-file"); {
	case complaint == "" || c.Context.Err() != nil: // PostgreSQL stops
	case err == nil:
		_ = os.Remove(complaint) // mostly there is none
	default:
		_ = os.WriteFile(complaint, []byte(model.Message(err)), 0o600) // PostgreSQL's log has it as well
	}
	return err
}

func getLog(c *cli.Context) error {
	if err := checkArguments(c.Command, "NAME PATH", c.Args().Slice()); err != nil {
		return err
	}
	name, path, store := c.Args().Get(0), c.Args().Get(1), archive.Dir(c.String("from"))
	if permit := c.String("permit"); permit != "" {
		return getPermitted(c.Context, store, permit, name, path)
	}
	err := bounded(c.Context, func() error {
		h, err := archive.Newest(store)
		if err != nil {
			return fmt.Errorf("the archive cannot be read: %v", err) // also when it is not there
		}
		return getInto(store, h, name, path)
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist), c.Bool("allow-data-loss") && model.CodeOf(err) == model.CodeNotFound: // only a hole, nothing that passes
		return exitError(exitFailed)
	}
	return model.Errorf(model.CodeUnavailable, "%v", err)
}

// getPermitted gets a segment for a standby, if its permit is there from the beginning to the end. Histories come with
// the stream. Nothing that fails may end the standby.
func getPermitted(ctx context.Context, s archive.Store, permit, name, path string) error {
	var h model.TimelineHistory
	text, err := os.ReadFile(permit)
	if err != nil || json.Unmarshal(text, &h) != nil || strings.HasSuffix(name, ".history") {
		return exitError(exitFailed)
	}
	permitted := func() bool {
		_, err := os.Stat(permit)
		return err == nil
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		for permitted() {
			time.Sleep(permitLook)
		}
		cancel()
	}()
	if err := bounded(ctx, func() error { return getInto(s, h, name, path) }); err != nil || !permitted() {
		return exitError(exitFailed)
	}
	return nil
}

func getInto(s archive.Store, h model.TimelineHistory, name, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("the log cannot be written: %v", err) // which is not that there is none
	}
	return errors.Join(archive.Get(s, h, name, f), f.Close())
}

// bounded does something within the time that one file may take. A file system that hangs cannot be interrupted: the
// program ends without it.
func bounded(ctx context.Context, do func() error) error {
	ctx, cancel := context.WithTimeout(ctx, walWithin)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- do() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return model.Errorf(model.CodeUnavailable, "the archive did not answer in time")
	}
}

// restoreExitStatus adjusts the exit status of pgctl wal get. PostgreSQL treats any restore_command status up
// to 125 as the end of the WAL and completes recovery there. Every error other than a missing file, even a
// misspelled option, must therefore abort recovery.
func recoveryStatus(args []string, status int) int {
	if status > exitFailed && len(args) > 2 && args[1] == "wal" && args[2] == "get" {
		return exitAbort
	}
	return status
}
