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
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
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
	retryInterval  = 5 * time.Second // after a port could not be opened
)

// CheckPortOffset validates the JSON value of SettingPortOffset.
func CheckPortOffset(value string) error {
	if offset, err := strconv.Atoi(value); err != nil || offset < 0 || offset > maxPort {
		return model.Invalid(SettingPortOffset, "%.20s is not a number from 0 to %d", value, maxPort).
			WithHint("the default is %d; 0 disables the Patroni API", defaultPortOffset)
	}
	return nil
}

// port returns the API port of a cluster, or 0 if it has none.
func port(state *raftstore.State, c *model.Cluster) int {
	offset, err := strconv.Atoi(state.SettingValue(SettingPortOffset))
	if err != nil {
		offset = defaultPortOffset
	}
	if offset <= 0 || c.Port+offset > maxPort {
		return 0
	}
	return c.Port + offset
}

// Service listens on one port for each instance of the local host.
type Service struct {
	Host        string // name of the local host
	Address     string // IP address on which to listen
	Store       *raftstore.Store
	Local       func(instance string) (node.LocalInstance, bool)
	Live        func(cluster string) []api.LiveStatus
	RecordEvent func(model.Event)
	Log         *slog.Logger
}

// binding is the port of an instance.
type binding struct {
	cluster, instance string
	port              int
}

// Run opens and closes listeners as instances come and go, until ctx is canceled.
func (s *Service) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	servers := map[binding]*http.Server{} // nil while the port cannot be opened
	defer func() {
		closeExcept(servers, nil)
		wg.Wait()
	}()
	for ctx.Err() == nil {
		state := s.Store.State()
		wanted := s.bindings(state)
		closeExcept(servers, wanted)
		for b := range wanted {
			if running, tried := servers[b]; running == nil {
				servers[b] = s.start(&wg, b, !tried)
			}
		}
		waitCtx, cancel := context.WithTimeout(ctx, retryInterval)
		_, err := s.Store.Wait(waitCtx, state.Index(),
			raftstore.HostTopic(s.Host), raftstore.ClustersTopic, raftstore.SettingsTopic)
		expired := waitCtx.Err() != nil
		cancel()
		if err != nil && !expired {
			return err
		}
	}
	return nil
}

// bindings returns the ports to listen on. It leaves out those that are allocated to a cluster.
func (s *Service) bindings(state *raftstore.State) map[binding]bool {
	reserved := map[int]bool{0: true}
	for c := range state.Clusters() {
		reserved[c.Port], reserved[c.PoolerPort], reserved[c.ReplicaPoolerPort] = true, true, true
	}
	wanted := map[binding]bool{}
	for i := range state.InstancesOf(s.Host) {
		c, ok := state.Cluster(i.Cluster)
		if p := port(state, &c); ok && !reserved[p] && i.Desired == model.DesiredRunning {
			wanted[binding{cluster: i.Cluster, instance: i.Name, port: p}] = true
		}
	}
	return wanted
}

func closeExcept(servers map[binding]*http.Server, keep map[binding]bool) {
	for b, server := range servers {
		if keep[b] {
			continue
		}
		if server != nil {
			_ = server.Close()
		}
		delete(servers, b)
	}
}

// start serves b in a goroutine of wg. It returns nil if the port cannot be opened.
func (s *Service) start(wg *sync.WaitGroup, b binding, reportFailure bool) *http.Server {
	listener, err := net.Listen("tcp", net.JoinHostPort(s.Address, strconv.Itoa(b.port)))
	if err != nil {
		if reportFailure {
			s.RecordEvent(model.Event{
				Severity: model.SeverityWarning, Cluster: b.cluster, Instance: b.instance, Host: s.Host,
				Kind: "patroni-api.unavailable",
				Message: fmt.Sprintf("cannot serve the Patroni API of %s: %v; free the port or change the setting %s",
					b.instance, err, SettingPortOffset),
			})
		}
		return nil
	}
	server := &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, b) }),
		ReadHeaderTimeout: requestTimeout, ReadTimeout: requestTimeout, WriteTimeout: requestTimeout,
		MaxHeaderBytes: 8 << 10, ErrorLog: slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug),
	}
	server.SetKeepAlivesEnabled(false) // as in Patroni; idle clients cannot use up maxConnections
	// Serve retries temporary errors, and closes the listener when it returns.
	wg.Go(func() { _ = server.Serve(netutil.LimitListener(listener, maxConnections)) })
	return server
}
