package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/daemon"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/pki"
)

// BenchmarkLeaderWith100Agents measures the CPU use of the Raft leader, and the time that pgctl status takes, with
// 1,000 idle clusters. The three servers are real processes at the addresses of pgctl dev. The agents are real daemons
// too, which follow the store, gossip and send heartbeats, but they share this process and simulate PostgreSQL.
func BenchmarkLeaderWith100Agents(b *testing.B) {
	const agents, clusters = 100, 1000
	p := newPlayground(b, 3)
	p.fillStore(agents, clusters, true) // paused, because the agents do not start at the same moment
	p.pgctl("dev", "up", "--dir", p.dir)
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	b.Setenv("GOGC", "100") // keeps the daemons from tuning the collector that they share
	for n := range agents {
		cfg := p.agentConfig(n)
		running.Go(func() {
			if err := daemon.RunWithInstances(ctx, cfg, openSimulated); err != nil {
				b.Errorf("%s: %v", cfg.Name, err)
			}
		})
	}
	c, err := client.New(client.Config{
		Addresses: []string{"127.0.0.1:7432"}, CA: p.file("ca.pem"), Cert: p.file("operator.pem"),
		Key: p.file("operator-key.pem"),
	})
	p.must(err)
	defer c.Close()
	p.await(c, func(s api.ClusterStatus) bool { return len(s.Problems) <= 1 && s.Health != api.LevelDown })
	p.resumeAll(c, clusters)
	healthy := func(s api.ClusterStatus) bool { return s.Health == api.LevelHealthy && s.Epoch == initialEpoch }
	p.await(c, healthy)
	for b.Loop() {
		servers, err := c.Servers(ctx)
		p.must(err)
		leader := servers.Servers[slices.IndexFunc(servers.Servers, func(s api.Server) bool { return s.Role == "leader" })]
		pid := strings.TrimSpace(p.run("pgrep", "-f", "^"+regexp.QuoteMeta(p.binary)+" daemon.*/"+leader.Name+"/"))
		const interval = 30 * time.Second
		before := cpuTicks(b, pid)
		time.Sleep(interval)
		b.ReportMetric(float64(cpuTicks(b, pid)-before)/interval.Seconds(), "leader-cpu-%")
		b.ReportMetric(processMB(b, pid, "VmRSS"), "leader-rss-MB")
		var slowest time.Duration
		for range 5 {
			start := time.Now()
			p.pgctl("status")
			slowest = max(slowest, time.Since(start))
		}
		b.ReportMetric(float64(slowest.Milliseconds()), "status-ms")
	}
	p.await(c, healthy)
}

// agentConfig issues a certificate for the host that fillStore numbers n, and returns its configuration.
func (p *playground) agentConfig(n int) config.Daemon {
	cfg, err := config.Load(p.file("dev-1/pgctl.toml"))
	p.must(err)
	cfg.Name, cfg.Address, cfg.Guard = hostName(n), fmt.Sprintf("127.0.1.%d", n+1), config.GuardOff
	dir := p.file(cfg.Name)
	cfg.Path, cfg.DataDir, cfg.SocketDir = dir+"/pgctl.toml", dir+"/data", dir+"/run"
	cfg.TLS.Cert, cfg.TLS.Key = dir+"/host.pem", dir+"/host-key.pem"
	cfg.Cluster.Server, cfg.Cluster.SecretKeyFile = false, ""
	cfg.Listen = config.Listen{
		API: cfg.Address + ":7432", Raft: cfg.Address + ":7433", Gossip: cfg.Address + ":7434",
		Heartbeat: cfg.Address + ":7435",
	}
	ca, err := pki.LoadCA(p.file("ca.pem"), p.file("ca-key.pem"))
	p.must(errors.Join(err, os.Mkdir(dir, 0o755)))
	pair, err := ca.Issue(pki.Request{
		Name: cfg.Name, Role: pki.Agent, Addresses: []string{cfg.Address}, Validity: 365 * 24 * time.Hour,
	}, time.Now())
	p.must(err)
	p.must(pair.Save(cfg.TLS.Cert, cfg.TLS.Key))
	return cfg
}

func (p *playground) file(name string) string { return filepath.Join(p.dir, name) }

// await waits until all clusters satisfy ok.
func (p *playground) await(c *client.Client, ok func(api.ClusterStatus) bool) {
	p.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(2 * time.Second) {
		all, err := c.Statuses(p.Context(), client.ReadOptions{})
		if waiting := slices.DeleteFunc(all.Clusters, ok); err == nil && len(waiting) == 0 {
			return
		} else if time.Now().After(deadline) {
			p.Fatalf("%d clusters are not ready: %+v; error: %v", len(waiting), waiting[:min(1, len(waiting))], err)
		}
	}
}

func (p *playground) resumeAll(c *client.Client, clusters int) {
	inParallel(clusters, func(n int) {
		request := api.MaintenanceRequest{Action: api.MaintenanceResume}
		if _, err := c.RequestMaintenance(p.Context(), clusterName(n), request); err != nil {
			p.Error(err)
		}
	})
}

// simulated is an idle instance that is always in the state that the store calls for.
type simulated struct {
	store node.Store
	self  model.Instance
}

func openSimulated(store node.Store, self model.Instance) node.InstanceManager {
	return &simulated{store, self}
}

func (s *simulated) Observe(context.Context) node.Observation {
	state := s.store.State()
	l, _ := state.Leadership(s.self.Cluster)
	cluster, _ := state.Cluster(s.self.Cluster)
	end := model.Position{Timeline: 1, LSN: 0x3000060}
	o := node.Observation{
		PostgresStatus: ha.PostgresStatus{
			Directory: ha.ReadyDirectory, State: ha.Running, Open: true, Timeline: 1, Position: end, Replayed: end.LSN,
			Primary: l.Primary == s.self.Incarnation,
		},
		Local: ha.Local{Incarnation: s.self.Incarnation, SystemID: l.SystemID},
		End:   end, Progress: uint64(end.LSN), CheckpointTimeline: 1, Version: "15.18", Idle: true,
		AppliedRevision: cluster.Revision,
	}
	for member := range state.Instances(s.self.Cluster) {
		if member.Name == s.self.Name {
			continue
		}
		o.Slots = append(o.Slots, member.Incarnation.Slot())
		if o.Primary {
			o.Senders = append(o.Senders,
				ha.WALSender{
					Incarnation: member.Incarnation, Epoch: l.Epoch, Streaming: true, Flushed: end.LSN,
					ReplyTime: time.Now().Unix(),
				})
		} else if host, _ := state.Host(member.Host); member.Incarnation == l.Primary {
			name := s.self.Incarnation.MemberName(l.Epoch)
			o.Receiver, o.Upstream, o.UpstreamAddress, o.PrimaryEnd = name, name, host.Address, end.LSN
			o.Detail = "streaming from " + host.Address
		}
	}
	if rule := l.EffectiveRule(); o.Primary {
		o.SyncStandbys, o.Confirmed = rule, &ha.Confirmation{Epoch: l.Epoch, Version: rule.Version}
	}
	return o
}

func (s *simulated) ObserveIdle(ctx context.Context) node.Observation { return s.Observe(ctx) }

func (*simulated) Do(_ context.Context, task node.Task) error {
	return fmt.Errorf("%s is not simulated", task.Action)
}
func (*simulated) Reconcile(context.Context, node.Task) error { return nil }
func (*simulated) CheckHealth(context.Context, bool) error    { return nil }
func (*simulated) ProbePrimary(context.Context, string, int) ha.Probe {
	return ha.Probe{Answered: true}
}
func (*simulated) RecordFailsafePrimary(context.Context, model.Incarnation) error { return nil }
func (*simulated) Close() error                                                   { return nil }

func (*simulated) AwaitExit(ctx context.Context) bool {
	<-ctx.Done()
	return false
}
