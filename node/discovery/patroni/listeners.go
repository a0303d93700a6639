// Package patroni serves the read-only part of Patroni's REST API for each local instance, so that load balancers and
// monitoring checks that were written for Patroni keep working. It follows Patroni 4.1; docs/load-balancers.md lists
// the differences.
package patroni

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/connlimit"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	// SettingPortOffset is added to a cluster's PostgreSQL port to get the port of this API. 0 disables the API.
	SettingPortOffset = "patroni.port.offset"
	// defaultPortOffset gives the cluster on PostgreSQL's default port the default port of Patroni.
	defaultPortOffset = 8008 - 5432

	maxPort        = 65535
	maxConnections = 64 // per instance
	requestTimeout = 5 * time.Second
	retryInterval  = 5 * time.Second // at most, after a port could not be opened
)

// CheckPortOffset validates the JSON value of SettingPortOffset. It returns CodeInvalid for anything but an integer
// from 0 to 65535.
func CheckPortOffset(value string) error {
	if offset, err := strconv.Atoi(value); err != nil || offset < 0 || offset > maxPort {
		return model.Invalid(SettingPortOffset, "%.20s is not a number from 0 to %d", value, maxPort).
			WithHint("the default is %d; 0 disables the Patroni API", defaultPortOffset)
	}
	return nil
}

// Port returns the API port of a cluster, or 0 if it has none.
func Port(state *raftstore.State, c *model.Cluster) int {
	offset, err := strconv.Atoi(state.SettingValue(SettingPortOffset))
	if err != nil {
		offset = defaultPortOffset
	}
	if offset <= 0 || c.Status.Port+offset > maxPort {
		return 0
	}
	return c.Status.Port + offset
}

// Service listens on one port for each instance of the local host.
type Service struct {
	Host    string // name of the local host
	Address string // IP address on which to listen
	Store   *raftstore.Store
	Local   func(instance string) (node.LocalInstance, bool)
	Live    func(cluster string) []api.LiveStatus
	Log     *slog.Logger
}

// Controller returns the host controller that opens and closes listeners as instances come and go.
func (s *Service) Controller() service.Controller {
	return service.Controller{
		Name:       "patroni-api",
		Keys:       s.bindings,
		New:        s.listener,
		MaxBackoff: retryInterval,
		Topics:     []raftstore.Topic{raftstore.HostTopic(s.Host), raftstore.ClustersTopic, raftstore.SettingsTopic},
	}
}

// bindings returns keys whose names are the addresses to listen on. It leaves out ports that a cluster uses.
func (s *Service) bindings(state *raftstore.State) service.Keys {
	reserved := map[int]bool{0: true}
	for c := range state.Clusters() {
		reserved[c.Status.Port] = true
		reserved[c.Status.PoolerPort] = true
		reserved[c.Status.ReplicaPoolerPort] = true
	}

	wanted := service.Keys{}
	for i := range state.InstancesOf(s.Host) {
		c, ok := state.Cluster(i.Cluster)
		if p := Port(state, &c); ok && !reserved[p] && i.Desired == model.DesiredRunning {
			address := net.JoinHostPort(s.Address, strconv.Itoa(p))
			wanted[service.Key{Cluster: i.Cluster, Instance: i.Name, Name: address}] = 0
		}
	}
	return wanted
}

// listener returns a step that serves one instance until its key disappears.
func (s *Service) listener(key service.Key) service.Step {
	failed := false
	return func(ctx context.Context) (time.Duration, error) {
		listener, err := net.Listen("tcp", key.Name)
		switch {
		case err != nil:
			failed = true
			return 0, fmt.Errorf("cannot serve the Patroni API of %s: %w; free the port or change the setting %s",
				key.Instance, err, SettingPortOffset)
		case failed: // return once, so that the controller learns of the recovery
			failed = false
			return time.Millisecond, listener.Close()
		}
		return 0, s.serveOn(ctx, listener, key)
	}
}

func (s *Service) serveOn(ctx context.Context, listener net.Listener, key service.Key) error {
	server := &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, key) }),
		ReadHeaderTimeout: requestTimeout,
		ReadTimeout:       requestTimeout,
		WriteTimeout:      requestTimeout,
		MaxHeaderBytes:    8 << 10,
		ErrorLog:          slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug),
	}
	server.SetKeepAlivesEnabled(false) // as in Patroni; idle clients cannot use up maxConnections
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()

	// Serve retries temporary errors, and closes the listener when it returns.
	limits := &connlimit.Limits{Total: maxConnections, PerGroup: maxConnections}
	return server.Serve(limits.Listener(listener))
}
