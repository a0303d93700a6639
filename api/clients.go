package api

import (
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Clients is the response to GET /v1/clusters/{name}/clients. It comes from samples, which miss short sessions.
type Clients struct {
	Cluster string   `json:"cluster"`
	Clients []Client `json:"clients" output:"items"` // of the last 8 days; the connected ones first, then the most recent
	// Truncated is true if the limit of the list is reached, so that clients may be missing.
	Truncated bool `json:"truncated,omitempty"`
	// Failover is absent unless the current primary has taken over from one that had clients.
	Failover *ClientFailover `json:"failover,omitempty"`
}

// ClientRoute is what a client connects to.
type ClientRoute string

// Values of ClientRoute.
const (
	RoutePrimary       ClientRoute = "primary"
	RouteStandby       ClientRoute = "standby"
	RoutePooler        ClientRoute = "pooler"
	RouteReplicaPooler ClientRoute = "replica-pooler"
)

// Pooled reports whether the route leads through pgctl's PgBouncer.
func (r ClientRoute) Pooled() bool { return r == RoutePooler || r == RouteReplicaPooler }

// Application identifies a program, from whichever addresses it connects. Clients choose these names.
type Application struct {
	Name     string      `json:"application"` // its application_name, which may be empty
	Role     string      `json:"role"`
	Database string      `json:"database"`
	Route    ClientRoute `json:"route"`
}

// Describe returns a phrase such as `"billing" as app on shop`.
func (a Application) Describe() string {
	name := "an unnamed application"
	if a.Name != "" {
		name = `"` + a.Name + `"`
	}
	return fmt.Sprintf("%s as %s on %s", name, a.Role, a.Database)
}

// Client is an application at one address.
type Client struct {
	Application
	Address  string    `json:"address"` // an IP address, or "local" for the Unix socket
	TLS      bool      `json:"tls"`
	Sessions int       `json:"sessions"` // that are open now, including idle ones
	LastSeen time.Time `json:"lastSeen"`
	// PoolerAddress is the address from which PostgreSQL sees a pooled client come, if that is known.
	PoolerAddress string `json:"poolerAddress,omitempty"`
}

// LocalAddress is the Address of a Client on the Unix socket.
const LocalAddress = "local"

// ClientFailover tells what became of the former primary's applications in a failover or switchover.
type ClientFailover struct {
	Epoch      model.Epoch `json:"epoch"`
	Primary    string      `json:"primary"`    // the instance that took over
	Opened     time.Time   `json:"opened"`     // when it began to accept clients
	DurationMs int64       `json:"durationMs"` // of the failover or switchover, until Opened
	// Applications has at most 100 entries: the missing ones first, then the slowest.
	Applications []ApplicationReturn `json:"applications"`
}

// Missing returns the applications that have not returned. f may be nil.
func (f *ClientFailover) Missing() (missing []ApplicationReturn) {
	if f == nil {
		return nil
	}
	for _, a := range f.Applications {
		if a.State == ReturnMissing {
			missing = append(missing, a)
		}
	}
	return missing
}

// ReturnState tells whether an application is back after a change of primary.
type ReturnState string

// Values of ReturnState.
const (
	ReturnMissing  ReturnState = "missing"  // no new session has been seen so far
	ReturnReturned ReturnState = "returned" // it has opened a new session
	ReturnKept     ReturnState = "kept"     // its connection to a pooler has stayed open
)

// ApplicationReturn is the outcome of a change of primary for one application.
type ApplicationReturn struct {
	Application
	State ReturnState `json:"state"`
	// AfterMs is the time from the opening of the new primary to the start of the first session, if it has returned.
	AfterMs        *int64   `json:"afterMs,omitempty"`
	Addresses      []string `json:"addresses"` // up to three from which it was connected before
	SessionsBefore int      `json:"sessionsBefore"`
	Sessions       int      `json:"sessions"` // that are open now
}

// LockoutWarning returns a warning that names the first five of clients, or "" if there are none. cause is a
// clause such as "because the cluster is deleted".
func LockoutWarning(cause string, clients []Client) string {
	const named = 5
	if len(clients) == 0 {
		return ""
	}

	var names []string
	for _, c := range clients[:min(len(clients), named)] {
		seen := "connected"
		if c.Sessions == 0 {
			seen = "last seen " + c.LastSeen.UTC().Format("2006-01-02 15:04 MST")
		}
		names = append(names, fmt.Sprintf("%s from %s (%s)", c.Describe(), c.Address, seen))
	}
	if len(clients) > named {
		names = append(names, fmt.Sprintf("and %d more (see pgctl client list)", len(clients)-named))
	}
	return "recent clients lose access " + cause + ": " + strings.Join(names, ", ")
}
