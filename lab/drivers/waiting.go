package drivers

import (
	"context"
	"errors"
	"fmt"

	"github.com/pgctl/pgctl/api"
)

// A Behavior is what a client does with its sessions.
type Behavior string

// The behaviors. Clients that do not write print [Waiting] and [Freed] in place of IDs, and never reconnect.
const (
	Writes Behavior = ""
	// Waits has three sessions with the driver's default settings: one awaits a result, one a notification, and one
	// lies idle as in a pool.
	Waits Behavior = "wait"
	// Listens awaits notifications as docs/guides/connecting.md recommends.
	Listens Behavior = "listen"
)

// The stages of a client that does not write.
const (
	Waiting = "waiting" // its sessions are open
	Freed   = "freed"   // those that await something have failed
)

// Drivers returns those that have a client with this behavior.
func (b Behavior) Drivers() []api.Driver {
	switch b {
	case Waits:
		return []api.Driver{api.DriverLibpq, api.DriverJDBC, api.DriverPgx, api.DriverNodePostgres}
	case Listens: // the others have short keepalives
		return []api.Driver{api.DriverJDBC, api.DriverAsyncpg, api.DriverNodePostgres}
	default:
		return api.Drivers
	}
}

// AreAt returns a check for harness.Poll that passes while every client is at a stage.
func AreAt(stage string, clients []*Client) func(context.Context) error {
	return func(context.Context) error {
		var errs []error
		for _, c := range clients {
			r := c.Report()
			if len(r.IDs) == 0 || r.IDs[len(r.IDs)-1] != stage {
				errs = append(errs, fmt.Errorf("%s is not %s: %v %s", c.Driver, stage, r.IDs, r.LastError))
			}
		}
		return errors.Join(errs...)
	}
}
