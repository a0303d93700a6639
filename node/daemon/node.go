package daemon

import (
	"context"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/jobqueue"
	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/reserve"
	"github.com/pgctl/pgctl/system/systemd"
)

// newNode creates the agent loop and, on a server, the failover controller.
func (d *daemon) newNode() *node.Node {
	store := nodeStore{d.store, d.config.Name}
	cfg := node.Config{
		Host:           d.config.Name,
		Store:          store,
		Proposer:       store,
		Peers:          d.peers,
		NewIncarnation: node.NewIncarnation,
		Jobs:           jobqueue.New(d.config.MaxJobs),
		Budget:         d.budget,
		BootID:         clock.BootID(),
		LeaseFile:      filepath.Join(d.config.RuntimeDir(), "leases.json"),
		Clock:          clock.SinceBoot,
		WallClock:      time.Now,
		RecordEvent:    d.events.record,
		WarmUp:         d.warmUp,
		AddDetails:     d.addDetails,
		ReportLiveness: systemdWatchdog(d.log),
		CPUWaits:       process.OwnWaits,
		ReportDelay:    d.store.SetSchedulingDelay,
		Log:            d.log,
	}

	if d.config.Cluster.Server {
		cfg.Quorum = store
		cfg.Membership = d.group
	}
	if d.guard != nil {
		cfg.ExtendGuardDeadline = func(incarnation model.Incarnation, epoch model.Epoch, until model.Instant) {
			if err := d.guard.Extend(incarnation, epoch, until); err != nil {
				d.log.Warn("failed to extend the guard's deadline after a lease renewal",
					"incarnation", incarnation, "error", err)
			}
		}
	}
	return node.New(cfg)
}

// warmUp runs a feature in a goroutine of the failover controller, which can switch over without it.
func (d *daemon) warmUp(ctx context.Context, cluster string, to model.Incarnation) {
	defer panics.ToLog(d.log, "warm-up")
	d.features.Hooks.WarmUp(ctx, cluster, to)
}

// addDetails runs features in the goroutine of an agent, which can report without them.
func (d *daemon) addDetails(i model.Instance, isPrimary bool, details *model.InstanceDetails) {
	defer panics.ToLog(d.log, "details")
	for _, add := range d.features.Details {
		add(i, isPrimary, details)
	}
}

// instanceDeps returns what the core gives to instances; see withFeatures for the rest.
func (d *daemon) instanceDeps() instance.Deps {
	store := nodeStore{d.store, d.config.Name}
	return instance.Deps{
		Host:         d.config.Name,
		Address:      d.config.Address,
		Disks:        instance.NewDisks(d.config),
		SocketDir:    d.config.SocketDir,
		OSUser:       d.config.PostgresUser,
		DaemonUser:   instance.DaemonUser(),
		Units:        systemd.IsService(),
		Clock:        clock.SinceBoot,
		Budget:       d.budget,
		DiskProbes:   d.diskProbes,
		Reserves:     &reserve.Disks{},
		Passwords:    d.secrets.Passwords,
		TLS:          d.instanceTLS.Credentials,
		ClientCA:     d.instanceTLS.ClientCA,
		PrepareTLS:   d.instanceTLS.Prepare,
		Versions:     d.versions.list,
		AllHaveLZ4:   func(major int) bool { return d.store.State().AllHaveLZ4(major) },
		Stands:       func(r model.Request) bool { return d.store.State().Stands(r) },
		Guard:        d.guard,
		Gate:         d.gate,
		LiveStatus:   d.live.Instances,
		ConfirmEpoch: store.confirmEpoch,
		Apply: func(ctx context.Context, c fsm.Command) error {
			_, err := d.store.Apply(ctx, c)
			return err
		},
		Changed:       store.clusterIndex,
		InputsChanged: store.inputIndex,
		Leadership:    store.leadership,
		RecordEvent:   d.events.record,
		Log:           d.log,
	}
}

// instanceOpener creates instance managers for the node, which calls it from a single goroutine and retries failures.
type instanceOpener struct {
	deps      instance.Deps
	lastError map[string]string // by instance name; suppresses repeated events
}

func (o *instanceOpener) open(i model.Instance, cluster model.Cluster) (node.InstanceManager, error) {
	manager, err := instance.Open(o.deps, i, cluster)
	// Package volumes reports why a volume is late.
	if err != nil && !node.IsPending(err) && o.lastError[i.Name] != err.Error() {
		o.lastError[i.Name] = err.Error()
		o.deps.RecordEvent(model.Event{
			Severity: model.SeverityError,
			Cluster:  i.Cluster,
			Instance: i.Name,
			Host:     i.Host,
			Kind:     model.EventInstanceRefused,
			Message:  err.Error(),
		})
	}
	return manager, err
}
