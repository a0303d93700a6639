package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func slotGroup() *command {
	return group("slot", "list logical replication slots, or forget a lost one", listSlotsCommand(), forgetSlotCommand())
}

func forgetSlotCommand() *command {
	return clientCommand(&command{
		Name: "forget", ArgsUsage: "CLUSTER SLOT", Usage: "accept that the consumer of a slot must start over",
		Description: withExamples(
			"A slot that is lost, or whose consumer may have missed changes, degrades the cluster until you\n"+
				"forget it. That drops no slot on the primary, and lets a declared one be created again.",
			"pgctl cluster slot forget shop feed"),
		Effect: modifies,
		Prints: []any{api.ChangeResult{}},
	}, func(ctx context.Context, s *session, args []string) error {
		return s.carryOut(ctx, change{
			effect: fmt.Sprintf("forget slot %s of %s, whose consumer must start over", args[1], args[0]),
			send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.ForgetSlot(ctx, args[0], args[1]) },
		})
	})
}

func listSlotsCommand() *command {
	return clientCommand(&command{
		Name: "list", ArgsUsage: "CLUSTER", Usage: "list logical replication slots and the standbys that protect them",
		Description: withExamples("A slot survives a failover to the standbys under PROTECTED ON.",
			"pgctl cluster slot list shop"),
		Prints: []any{[]api.SlotStatus{}},
	}, func(ctx context.Context, s *session, args []string) error {
		status, err := s.api.Status(ctx, args[0], client.ReadOptions{})
		if err != nil {
			return err
		}

		return s.print(status.Slots, func(w io.Writer) {
			fmt.Fprintln(w, "SLOT\tDATABASE\tPLUGIN\tSTATE\tLAG\tRETAINED\tPROTECTED ON\tNOTE")
			for _, slot := range status.Slots {
				rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", slot.Name, slot.Database, slot.Plugin,
					orDash(string(slot.State)), model.FormatBytes(slot.Lag), model.FormatBytes(slot.Retained),
					orDash(strings.Join(slot.ProtectedOn, ", ")),
					strings.Trim(slot.DescribeGap()+"; "+strings.Join(slot.Unprotected, "; "), "; "))
			}
		})
	})
}
