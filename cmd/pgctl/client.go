package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/pgctl/pgctl/api"
)

func listClientsCommand() *command {
	return selectingCommand(&command{
		Name: "list", ArgsUsage: "[CLUSTER]", Usage: "list who connects, and who has not returned after a failover",
		Description: withExamples(
			"Lists the clients of the primary, the standbys and the poolers in the last 8 days. After a failover or\n"+
				"switchover, it shows how long each application took to return once the new primary had opened.\n"+
				"Sessions are sampled once a second, so short ones can be missed. Without CLUSTER, it asks all that are\n"+
				"not stopped.",
			"pgctl client list shop", "pgctl client list shop -o json", "pgctl client list --team acme"),
		Prints: []any{api.Clients{}, api.Answers[api.Clients]{}},
	}, func(ctx context.Context, s *session, args []string) error {
		return question[api.Clients]{
			ask:     s.api.Clients,
			header:  "APPLICATION\tROLE\tDATABASE\tROUTE\tADDRESS\tTLS\tSESSIONS\tLAST SEEN",
			rows:    printClients,
			cluster: func(out api.Clients) string { return out.Cluster },
			footer:  printAboutClients,
		}.put(ctx, s, args)
	})
}

func printClients(w io.Writer, out api.Clients) {
	for _, c := range out.Clients {
		rowf(w, "%s\t%s\t%s\t%d\t%s\n",
			applicationCells(c.Application), c.Address, yesOrDash(c.TLS), c.Sessions, lastSeen(c))
	}
}

func printAboutClients(w io.Writer, out api.Clients) {
	if out.Truncated {
		fmt.Fprintln(w, "The list is full; the roles with the most clients have lost entries.")
	}

	if out.Failover != nil {
		printReturns(w, out.Failover)
	}
	fmt.Fprintln(w, "\nSessions are sampled once a second, so short ones can be missed.")
}

func printReturns(w io.Writer, f *api.ClientFailover) {
	fmt.Fprintf(w, "\n%s took over in %.1fs and opened at %s. Since then:\n",
		f.Primary, float64(f.DurationMs)/1000, formatTime(f.Opened))
	fmt.Fprintln(w, "APPLICATION\tROLE\tDATABASE\tROUTE\tWAS AT\tSESSIONS\tOUTCOME")
	for _, a := range f.Applications {
		outcome := "NOT RETURNED"
		switch {
		case a.State == api.ReturnKept:
			outcome = "stayed connected"
		case a.AfterMs != nil:
			outcome = fmt.Sprintf("returned after %.1fs", float64(*a.AfterMs)/1000)
		}
		rowf(w, "%s\t%s\t%d (was %d)\t%s\n",
			applicationCells(a.Application), strings.Join(a.Addresses, ", "), a.Sessions, a.SessionsBefore, outcome)
	}
}

func applicationCells(a api.Application) cells {
	return cells{orDash(a.Name), a.Role, a.Database, string(a.Route)}
}

// warnOfClients names the recent clients of a cluster, database or role that is about to be removed.
func (s *session) warnOfClients(ctx context.Context, cluster, kind, name string) {
	if warning := s.api.DropWarning(ctx, cluster, kind, name); warning != "" {
		s.progressf("warning: %s", warning)
	}
}
