package main

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

func refreshCommand() *command {
	return clientCommand(&command{
		Name: "refresh", ArgsUsage: "CLUSTER", Usage: "give a copy the present data of its source",
		Description: withExamples(
			"The copy keeps its addresses and passwords, and serves its old data until the new has passed the\n"+
				"mask in its manifest. You need access to the source. spec.clone.refresh does the same by a schedule.",
			"pgctl cluster refresh orders-stg --dry-run", "pgctl cluster refresh orders-stg --confirm orders-stg"),
		Effect:  destroys,
		Timeout: longWaitTimeout,
		Prints:  []any{api.ChangeResult{}},
	}, changeAction("replace all data of %s by that of its source", (*client.Client).Refresh))
}
