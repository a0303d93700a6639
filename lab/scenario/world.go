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

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/model"
)

const (
	patience       = 90 * time.Second // generous; most waits take seconds
	attemptTimeout = 10 * time.Second // limits one attempt of poll
	user           = "app"
	database       = "app"
)

// Env is a lab with one cluster under test.
type World struct {
	Lab  *hosts.Lab
	Load Load // workload during faults

	api     *client.Client
	say     func(string, ...any)
	number  int    // clusters created so far
	cluster string // name of the cluster under test, if any
	shape
}

// clusterSpec holds the parts of the manifest that vary between scenarios.
type shape struct {
	place    place
	size     int    // number of instances
	settings string // PostgreSQL parameters in YAML flow style, such as {max_connections: 500}
	durable  string // spec.pgctl.durability in YAML flow style
	archived bool   // archive WAL to the directory shared by all hosts
}

// placement is the role label of the hosts that run the instances.
type place string

const (
	anywhere  place = ""
	apart     place = "data"   // hosts that are not Raft servers
	onServers place = "server" // Raft servers, as in a three-host installation
)

// New returns an Env for a running lab. Progress is reported to logf.
func New(lab *hosts.Lab, say func(string, ...any)) (*World, error) {
	o := lab.Operator()
	api, err := client.New(client.Config{
		Addresses: o.Addresses, CA: o.CA, Cert: o.Cert, Key: o.Key, UserAgent: "pgctl-lab", Dial: dialSoon(lab),
	})
	return &World{Lab: lab, Load: Idle, api: api, say: say}, err
}

// Close closes the API connections. The lab keeps running.
func (w *World) Close() { w.api.Close() }

// member is an instance and its host.
type member struct {
	name        string
	incarnation model.Incarnation
	host        hosts.Host
}

// state is a snapshot of the cluster as reported by the API.
type state struct {
	detail  api.ClusterDetail
	leader  member // zero if there is no primary
	members []member
}

func (s state) standbys() []member {
	return slices.DeleteFunc(slices.Clone(s.members), func(m member) bool { return m.incarnation == s.leader.incarnation })
}

func (w *World) look(ctx context.Context) (state, error) {
	detail, err := w.api.Cluster(ctx, w.cluster, client.Read{})
	s := state{detail: detail}
	if err != nil {
		return s, err
	}
	primaryName, _ := harness.Primary(detail)
	for _, i := range detail.Instances {
		if i.Host == "" {
			continue
		}
		h, err := w.Lab.Host(i.Host)
		if err != nil {
			return s, err
		}
		m := member{name: i.Name, incarnation: i.Incarnation, host: h}
		s.members = append(s.members, m)
		if m.name == primaryName {
			s.leader = m
		}
	}
	return s, nil
}

// RaftLeader waits for a Raft leader and returns its host.
func (w *World) RaftLeader(ctx context.Context) (hosts.Host, error) {
	var found hosts.Host
	err := w.eventually(ctx, "a Raft leader", func(ctx context.Context) error {
		servers, err := w.api.Servers(ctx)
		if err != nil {
			return err
		}
		name := harness.RaftLeader(servers.Servers)
		if name == "" {
			return errors.New("no server is the leader")
		}
		found, err = w.Lab.Host(name)
		return err
	})
	return found, err
}

func (w *World) servers() []hosts.Host {
	return slices.DeleteFunc(w.Lab.Hosts(), func(h hosts.Host) bool { return !h.Server })
}

// poll is harness.Poll with a timeout per attempt, so that a request to an unresponsive host is retried.
func (w *World) eventually(ctx context.Context, what string, check func(context.Context) error) error {
	return harness.Poll(ctx, patience, what, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		return check(ctx)
	})
}

// waitForHosts waits until every host is registered and sends heartbeats.
func (w *World) gathered(ctx context.Context) error {
	return w.eventually(ctx, "all hosts to join", func(ctx context.Context) error {
		known, err := w.api.Hosts(ctx, client.Read{Consistent: true})
		if err != nil {
			return err
		}
		if n := len(w.Lab.Hosts()); len(known.Hosts) < n {
			return fmt.Errorf("%d of %d", len(known.Hosts), n)
		}
		for _, h := range known.Hosts {
			if h.HeardMs == nil || *h.HeardMs > 2000 {
				return fmt.Errorf("no recent heartbeat from %s", h.Name)
			}
		}
		return nil
	})
}

// createCluster replaces the cluster under test with a new one and waits until it is healthy.
func (w *World) declare(ctx context.Context, s shape) error {
	if err := errors.Join(w.discard(ctx), w.gathered(ctx)); err != nil {
		return err
	}
	w.number++
	w.cluster, w.shape = fmt.Sprintf("lab%d-%d", time.Now().Unix()%100000, w.number), s
	err := w.eventually(ctx, "the manifest to be applied", func(ctx context.Context) error {
		_, err := w.api.Apply(ctx, "lab", []byte(w.manifest()), false)
		return err
	})
	if err != nil {
		return err
	}
	return w.WaitHealthy(ctx)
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

func (w *World) manifest() string {
	text := fmt.Sprintf(manifestTemplate, w.cluster, w.size, user, database, user)
	if w.settings != "" {
		text += "    parameters: " + w.settings + "\n"
	}
	labels := ""
	if w.place != anywhere {
		labels = "role: " + string(w.place)
	}
	text += "  pgctl:\n    placement: {hostLabels: {" + labels + "}}\n"
	if w.durable != "" {
		text += "    durability: " + w.durable + "\n"
	}
	if w.archived {
		text += "    archive: {folder: " + hosts.SharedMount + "}\n"
	}
	return text
}

// deleteCluster deletes the cluster under test, if any.
func (w *World) discard(ctx context.Context) error {
	if w.cluster == "" {
		return nil
	}
	if err := w.eventually(ctx, "the cluster to be deleted", func(ctx context.Context) error {
		_, err := w.api.Delete(ctx, w.cluster, time.Second)
		if model.CodeOf(err) == model.CodeNotFound {
			return nil
		}
		return err
	}); err != nil {
		return err
	}
	w.cluster = ""
	return nil
}

// WaitHealthy waits until the cluster is healthy and its sync rule includes all eligible standbys.
func (w *World) WaitHealthy(ctx context.Context) error {
	return w.eventually(ctx, w.cluster+" to become healthy", func(ctx context.Context) error {
		status, err := w.api.Status(ctx, w.cluster, client.Read{})
		if err != nil {
			return err
		}
		s, err := w.look(ctx)
		if err != nil {
			return err
		}
		l := s.detail.Leadership
		// With acrossDataCenters, the rule omits the standbys in the primary's data center.
		settled := l != nil && l.NextRule == nil && (len(l.Rule.Standbys) == w.size-1 || w.durable == across)
		if !settled || status.Health != api.LevelWell {
			return fmt.Errorf("%s: %s", status.Health, status.Summary)
		}
		return nil
	})
}

// DSN returns the application's multi-host read-write connection string, including the password.
func (w *World) DSN(ctx context.Context) (string, error) {
	password, err := w.api.Password(ctx, w.cluster, user)
	if err != nil {
		return "", err
	}
	endpoints, err := w.api.Endpoints(ctx, w.cluster, api.Target{User: user, Database: database}, client.Read{})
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
func (w *World) restore(ctx context.Context) error {
	failures := []error{w.Lab.Heal(ctx)}
	for _, h := range w.Lab.Hosts() {
		failures = append(failures, w.Lab.Start(ctx, h))
		// systemd considers a daemon stopped by SIGSTOP to be running.
		_, _ = w.Lab.Exec(ctx, h, "pkill", "-CONT", "-x", "pgctl")
		if out, err := w.Lab.Exec(ctx, h, "systemctl", "start", "pgctl"); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w: %s", h.Name, err, strings.TrimSpace(out)))
		}
	}
	if err := errors.Join(failures...); err != nil {
		return err
	}
	return w.gathered(ctx)
}
