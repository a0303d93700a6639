// Package scenario injects faults into lab hosts (see lab/hosts) while an external client records every
// acknowledged row. It measures how long writes pause and detects lost rows and split brain. It also records
// what pgctl says meanwhile, for package promise to judge. TestScenarios runs the scenarios.
package scenario

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/contexts"
)

const (
	waitTimeout    = 60 * time.Second // generous; most waits take seconds
	attemptTimeout = 10 * time.Second // limits one attempt of poll
	user           = "app"
	database       = "app"
)

// Env is a lab with one cluster under test.
type Env struct {
	Lab  *hosts.Lab
	Load Load // workload during faults
	// LabProgram is the path of the command lab, which is the router of a clone.
	LabProgram string

	api     *client.Client
	logf    func(string, ...any)
	created int    // clusters created so far
	cluster string // name of the cluster under test, if any
	spoiled bool   // the next scenario needs another cluster
	clusterSpec
	permanent bool // all scenarios use the cluster as it is

	serverAPIs map[string]*client.Client // by host name; each asks only that server
	recorder   recorder
	receiver   *http.Server // of the webhook; nil before the first scenario
	receiving  sync.WaitGroup
}

// clusterSpec holds the parts of the manifest that vary between scenarios.
type clusterSpec struct {
	placement  placement
	size       int    // number of instances
	settings   string // PostgreSQL parameters in YAML flow style, such as {max_connections: 500}
	durability string // spec.pgctl.durability in YAML flow style
	extra      string // further lines of the spec, indented by two spaces
	extraPgctl string // further lines of spec.pgctl, indented by four spaces
	text       string // the whole manifest, of a cluster that has been adopted
}

// placement selects the hosts that run the instances.
type placement int

const (
	asInProduction placement = iota // three hosts in one subnet, which are also the Raft servers
	onDataHosts                     // of six hosts in three data centers, those that are not Raft servers
	anywhere                        // any of those six
)

// New returns an Env for a running lab. Progress is reported to logf. It fails if the operator's credentials cannot be
// loaded, as in a bare lab before Install.
func New(lab *hosts.Lab, logf func(string, ...any)) (*Env, error) {
	credentials, err := contexts.Load(workstation{lab}.config(), "", true)
	if err != nil {
		return nil, err
	}
	connect := func(addresses ...string) (*client.Client, error) {
		return client.New(client.Config{
			Addresses: addresses,
			CA:        credentials.CA,
			Cert:      credentials.Cert,
			Key:       credentials.Key,
			UserAgent: "pgctl-lab",
			Dial:      dialAPI(lab),
		})
	}

	env := &Env{Lab: lab, Load: Idle, logf: logf, serverAPIs: map[string]*client.Client{}}
	addresses := lab.Operator().Addresses
	for i, h := range env.servers() {
		env.serverAPIs[h.Name], err = connect(addresses[i])
		if err != nil {
			return nil, err
		}
	}
	env.api, err = connect(addresses...)
	return env, err
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func dialWithin(lab *hosts.Lab, timeout time.Duration) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return lab.Dial(ctx, network, address)
	}
}

// dialAPI opens connections that break soon after their host has vanished, so that the client tries the next server.
func dialAPI(lab *hosts.Lab) dialFunc {
	const unacknowledgedMs = 1500
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dialWithin(lab, time.Second)(ctx, network, address)
		tcp, ok := conn.(*net.TCPConn)
		if !ok {
			return conn, err
		}

		if raw, err := tcp.SyscallConn(); err == nil { // without the option, requests only take longer to fail
			_ = raw.Control(func(fd uintptr) {
				_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, unacknowledgedMs)
			})
		}
		return conn, nil
	}
}

// Close closes the API connections and the webhook's receiver. The lab keeps running.
func (env *Env) Close() {
	env.closeIdleConnections()
	if env.receiver != nil {
		_ = env.receiver.Close()
		env.receiving.Wait()
	}
}

func (env *Env) closeIdleConnections() {
	env.api.Close()
	for _, c := range env.serverAPIs {
		c.Close()
	}
}

// member is an instance and its host.
type member struct {
	name        string
	incarnation model.Incarnation
	host        hosts.Host
}

// state is a snapshot of the cluster as reported by the API.
type state struct {
	detail  api.ClusterDetail
	primary member // zero if there is no primary
	members []member
}

func (s state) standbys() []member {
	return slices.DeleteFunc(slices.Clone(s.members), func(m member) bool {
		return m.incarnation == s.primary.incarnation
	})
}

// timeline returns that of the latest promotion.
func (s state) timeline() model.Timeline {
	history := s.detail.Leadership.History
	return history[len(history)-1].Timeline
}

func (env *Env) observe(ctx context.Context) (state, error) {
	detail, err := env.api.Cluster(ctx, env.cluster, client.ReadOptions{})
	s := state{detail: detail}
	if err != nil {
		return s, err
	}

	primaryName, _ := harness.Primary(detail)
	for _, i := range detail.Instances {
		if i.Host == "" {
			continue
		}
		h, err := env.Lab.Host(i.Host)
		if err != nil {
			return s, err
		}
		m := member{name: i.Name, incarnation: i.Incarnation, host: h}
		s.members = append(s.members, m)
		if m.name == primaryName {
			s.primary = m
		}
	}
	return s, nil
}

// RaftLeader waits for a Raft leader and returns its host. It fails if there is none after a minute.
func (env *Env) RaftLeader(ctx context.Context) (hosts.Host, error) {
	var found hosts.Host
	err := env.poll(ctx, "a Raft leader", func(ctx context.Context) error {
		servers, err := env.api.Servers(ctx)
		if err != nil {
			return err
		}
		name := harness.RaftLeader(servers.Servers)
		if name == "" {
			return errors.New("no server is the leader")
		}
		found, err = env.Lab.Host(name)
		return err
	})
	return found, err
}

func (env *Env) servers() []hosts.Host {
	return slices.DeleteFunc(env.Lab.Hosts(), func(h hosts.Host) bool { return !h.Server })
}

// poll is harness.Poll with a timeout per attempt, so that a request to an unresponsive host is retried.
func (env *Env) poll(ctx context.Context, what string, check func(context.Context) error) error {
	return harness.Poll(ctx, waitTimeout, what, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		return check(ctx)
	})
}

// waitForHosts waits until every host is registered and sends heartbeats.
func (env *Env) waitForHosts(ctx context.Context) error {
	return env.poll(ctx, "all hosts to join", func(ctx context.Context) error {
		known, err := env.api.Hosts(ctx, client.ReadOptions{Consistent: true})
		if err != nil {
			return err
		}

		if n := len(env.Lab.Hosts()); len(known.Hosts) < n {
			return fmt.Errorf("%d of %d", len(known.Hosts), n)
		}
		for _, h := range known.Hosts {
			if h.HeartbeatAgeMs == nil || *h.HeartbeatAgeMs > 2000 {
				return fmt.Errorf("no recent heartbeat from %s", h.Name)
			}
		}
		return nil
	})
}

// createCluster replaces the cluster under test with a new one and waits until it is healthy.
func (env *Env) createCluster(ctx context.Context, s clusterSpec) error {
	if err := errors.Join(env.deleteCluster(ctx), env.waitForHosts(ctx)); err != nil {
		return err
	}

	env.created++
	env.cluster = fmt.Sprintf("lab%d-%d", time.Now().Unix()%100000, env.created)
	env.clusterSpec = s
	err := env.poll(ctx, "the manifest to be applied", func(ctx context.Context) error {
		_, err := env.api.Apply(ctx, "lab", []byte(env.manifest()), false)
		return err
	})
	if err != nil {
		return err
	}

	if err := env.WaitHealthy(ctx); err != nil {
		return err
	}
	return env.waitForFirstDrill(ctx)
}

// waitForFirstDrill waits for the work that follows the creation of a cluster with the default backups.
func (env *Env) waitForFirstDrill(ctx context.Context) error {
	return env.poll(ctx, "the first backup and drill", func(ctx context.Context) error {
		s, err := env.observe(ctx)
		if err != nil || s.detail.Cluster.Spec.Backup.VerifySchedule == "" {
			return err
		}
		backups, err := env.api.Backups(ctx, env.cluster, client.ReadOptions{})
		if err == nil && backups.Verified == nil {
			err = fmt.Errorf("the last outcomes are %+v", backups.Last)
		}
		return err
	})
}

// manifestTemplate has the fields of the manifest in docs/getting-started/production.md.
const manifestTemplate = `apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: %s
spec:
  teamId: acme
  numberOfInstances: %d
  users: {%s: []}
  databases: {%s: %s}
`

func (env *Env) manifest() string {
	if env.text != "" {
		return env.text
	}

	text := fmt.Sprintf(manifestTemplate, env.cluster, env.size, user, database, user) + env.extra
	if env.settings != "" {
		text += "  postgresql:\n    parameters: " + env.settings + "\n"
	}
	if env.placement != asInProduction { // such a lab has no defaults
		text += "  volume: {size: 1Gi}\n  allowedSourceRanges: [10.77.0.0/16]\n"
	}

	section := env.extraPgctl
	if env.placement == onDataHosts {
		section += "    placement: {hostLabels: {role: data}}\n"
	}
	if env.durability != "" {
		section += "    durability: " + env.durability + "\n"
	}
	if section != "" {
		text += "  pgctl:\n" + section
	}
	return text
}

// deleteCluster deletes the cluster under test, if any.
func (env *Env) deleteCluster(ctx context.Context) error {
	if env.cluster == "" {
		return nil
	}

	if err := env.poll(ctx, "the cluster to be deleted", func(ctx context.Context) error {
		_, err := env.api.Delete(ctx, api.Claim{}, env.cluster, time.Second)
		if model.CodeOf(err) == model.CodeNotFound {
			return nil
		}
		return err
	}); err != nil {
		return err
	}
	env.cluster = ""
	return nil
}

// WaitHealthy waits until the cluster is healthy and its sync rule includes all eligible standbys. After a minute it
// fails with the cluster's last status.
func (env *Env) WaitHealthy(ctx context.Context) error {
	return env.poll(ctx, env.cluster+" to become healthy", func(ctx context.Context) error {
		status, err := env.api.Status(ctx, env.cluster, client.ReadOptions{})
		if err != nil {
			return err
		}
		s, err := env.observe(ctx)
		if err != nil {
			return err
		}

		l := s.detail.Leadership
		// With acrossDataCenters, the rule omits the standbys in the primary's data center.
		settled := l != nil && l.NextRule == nil &&
			(len(l.Rule.Standbys) == env.size-1 || env.durability == acrossDataCenters)
		if !settled || !status.Settled() {
			return fmt.Errorf("%s: %s", status.Health, status.Summary)
		}
		return nil
	})
}

// DSN returns the application's multi-host read-write connection string, including the password. It fails with the
// API's error, and does not wait for the cluster.
func (env *Env) DSN(ctx context.Context) (string, error) {
	password, err := env.api.Password(ctx, env.cluster, user)
	if err != nil {
		return "", err
	}
	endpoints, err := env.api.Endpoints(ctx, env.cluster, api.Target{User: user, Database: database}, client.ReadOptions{})
	if err != nil {
		return "", err
	}

	u, err := url.Parse(endpoints.ReadWrite.URI)
	if err != nil {
		return "", err
	}
	u.User = url.UserPassword(user, password.Password)
	return u.String(), nil
}

// heal ends all faults and powers on all hosts. It starts no daemon: they must return by themselves.
func (env *Env) heal(ctx context.Context) error {
	if err := env.Lab.Heal(ctx); err != nil {
		return err
	}
	env.api.Close() // a host that was rebooted has forgotten the connections
	return inParallel(env.Lab.Hosts(), func(h hosts.Host) error { return env.Lab.Start(ctx, h) })
}

// waitForAgreement waits until every server, including one that has just returned, calls the cluster healthy.
func (env *Env) waitForAgreement(ctx context.Context) error {
	return env.poll(ctx, "all servers to call "+env.cluster+" healthy", func(ctx context.Context) error {
		for name, server := range env.serverAPIs {
			status, err := server.Status(ctx, env.cluster, client.ReadOptions{Consistent: true})
			if err != nil {
				return err
			}
			if !status.Settled() || len(status.Problems) > 0 {
				return fmt.Errorf("%s says %s: %s", name, status.Health, status.Summary)
			}
		}
		return nil
	})
}
