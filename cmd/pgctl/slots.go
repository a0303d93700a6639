package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func slotsCommand() *command {
	return clientCommand(&command{
		Name: "slots", ArgsUsage: "NAME", Usage: "list logical replication slots and the standbys that protect them",
		Description: withExamples(
			"A slot that is lost, or whose consumer may have missed changes, degrades the cluster until you\n"+
				"forget it. That drops no slot on the primary, and lets a declared one be created again.",
			"pgctl slots shop", "pgctl slots shop --forget feed"),
		Flags: []cli.Flag{&cli.StringFlag{Name: "forget", Usage: "accept that the consumer of `SLOT` must start over"}},
	}, func(ctx context.Context, s *session, args []string) error {
		if slot := s.String("forget"); slot != "" {
			out, err := s.api.ForgetSlot(ctx, args[0], slot)
			return s.followChange(ctx, out, err)
		}

		status, err := s.api.Status(ctx, args[0], client.ReadOptions{})
		if err != nil {
			return err
		}

		return s.print(append([]api.SlotStatus{}, status.Slots...), func(w io.Writer) {
			fmt.Fprintln(w, "SLOT\tDATABASE\tPLUGIN\tSTATE\tLAG\tRETAINED\tPROTECTED ON\tNOTE")
			for _, slot := range status.Slots {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", slot.Name, slot.Database, slot.Plugin,
					orDash(string(slot.State)), model.FormatBytes(slot.Lag), model.FormatBytes(slot.Retained),
					orDash(strings.Join(slot.ProtectedOn, ", ")),
					strings.Trim(slot.DescribeGap()+"; "+strings.Join(slot.Unprotected, "; "), "; "))
			}
		})
	})
}
