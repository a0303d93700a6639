// Package scenario injects faults into lab hosts (see lab/hosts) while an external client records every
// acknowledged row. It measures how long writes pause and detects lost rows and split brain. TestScenarios
// runs the scenarios.
package scenario

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

const (
	waitTimeout    = 90 * time.Second // generous; most waits take seconds
	attemptTimeout = 10 * time.Second // limits one attempt of poll
	user           = "app"
	database       = "app"
)

// Env is a lab with one cluster under test.
type Env struct {
	Lab  *hosts.Lab
	Load Load // workload during faults

	api     *client.Client
	logf    func(string, ...any)
	created int    // clusters created so far
	cluster string // name of the cluster under test, if any
	clusterSpec
}

// clusterSpec holds the parts of the manifest that vary between scenarios.
type clusterSpec struct {
	placement  placement
	size       int    // number of instances
	settings   string // PostgreSQL parameters in YAML flow style, such as {max_connections: 500}
	durability string // spec.pgctl.durability in YAML flow style
	extra      string // further lines of the spec, indented by two spaces
	extraPgctl string // further lines of spec.pgctl, indented by four spaces
}

// placement selects the hosts that run the instances.
type placement int

const (
	onDataHosts placement = iota // hosts that are not Raft servers; the default
	onServers                    // Raft servers, as in a three-host installation
	anywhere
	inOneSubnet // the hosts of data center a
)

// New returns an Env for a running lab. Progress is reported to logf. It fails if the operator's credentials cannot be
// loaded, as in a bare lab.
func New(lab *hosts.Lab, logf func(string, ...any)) (*Env, error) {
	o := lab.Operator()
	api, err := client.New(client.Config{
		Addresses: o.Addresses,
		CA:        o.CA,
		Cert:      o.Cert,
		Key:       o.Key,
		UserAgent: "pgctl-lab",
		Dial:      dialWithTimeout(lab),
	})
	return &Env{Lab: lab, Load: Idle, api: api, logf: logf}, err
}

// Close closes the API connections. The lab keeps running.
func (env *Env) Close() { env.api.Close() }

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

// RaftLeader waits for a Raft leader and returns its host. It fails if there is none after 90 seconds.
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
	if s.placement == inOneSubnet {
		if err := env.ensureVirtualIPPool(ctx); err != nil {
			return err
		}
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

	return env.WaitHealthy(ctx)
}

const manifestTemplate = `apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: %s
spec:
  teamId: acme
  numberOfInstances: %d
  volume: {size: 1Gi}
  allowedSourceRanges: [10.77.0.0/16]
  users: {%s: []}
  databases: {%s: %s}
  postgresql:
    version: "15"
`

func (env *Env) manifest() string {
	text := fmt.Sprintf(manifestTemplate, env.cluster, env.size, user, database, user)
	if env.settings != "" {
		text += "    parameters: " + env.settings + "\n"
	}

	labels := ""
	switch env.placement {
	case onDataHosts:
		labels = "role: data"
	case onServers:
		labels = "role: server"
	}
	rules := "hostLabels: {" + labels + "}"
	if env.placement == inOneSubnet {
		rules = "dataCenters: [a]"
	}
	text += env.extra + "  pgctl:\n    placement: {" + rules + "}\n"

	if env.durability != "" {
		text += "    durability: " + env.durability + "\n"
	}
	return text + env.extraPgctl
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

// WaitHealthy waits until the cluster is healthy and its sync rule includes all eligible standbys. After 90 seconds it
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
		if !settled || status.Health != api.LevelHealthy {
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

// heal ends all network and disk faults and starts all hosts and daemons.
func (env *Env) heal(ctx context.Context) error {
	failures := []error{env.Lab.Heal(ctx)}
	for _, h := range env.Lab.Hosts() {
		failures = append(failures, env.Lab.Start(ctx, h))
		// systemd considers a daemon stopped by SIGSTOP to be running.
		_, _ = env.Lab.Exec(ctx, h, "pkill", "-CONT", "-x", "pgctl")
		if out, err := env.Lab.Exec(ctx, h, "systemctl", "start", "pgctl"); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w: %s", h.Name, err, strings.TrimSpace(out)))
		}
	}
	if err := errors.Join(failures...); err != nil {
		return err
	}

	return env.waitForHosts(ctx)
}
