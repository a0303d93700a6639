package scenario

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

const loadBalancers = `  enableMasterLoadBalancer: true
  enableReplicaLoadBalancer: true
  enableConnectionPooler: true
  enableMasterPoolerLoadBalancer: true
`

var (
	viaHostList   = api.DSNRequest{Via: api.ViaHosts}
	viaVIP        = api.DSNRequest{Via: api.ViaVIP}
	viaReplicaVIP = api.DSNRequest{Via: api.ViaVIP, Target: api.Target{Replica: true}}
	viaPoolerVIP  = api.DSNRequest{Via: api.ViaVIP, Pooler: true}
)

// throughVIP returns a scenario for two instances with all virtual IPs, whose writer knows only the given route.
func throughVIP(name string, route api.DSNRequest, f fault) Scenario {
	return Scenario{
		Name:             name,
		MaxGap:           failoverGap,
		longWriteTimeout: route.Pooler,
		fault:            f,
		causes:           primaryLost,
		size:             2,
		extra:            loadBalancers,
		route:            route,
	}
}

// ensureVirtualIPPool adds a pool in data center a.
func (env *Env) ensureVirtualIPPool(ctx context.Context) error {
	return env.poll(ctx, "a pool of virtual IPs", func(ctx context.Context) error {
		_, err := env.api.AddVirtualIPPool(ctx, api.VirtualIPPoolRequest{Name: "a", Range: virtualIPs})
		if model.CodeOf(err) == model.CodeConflict {
			return nil
		}
		return err
	})
}

func (s state) virtualIP(service model.Service) model.VirtualIP {
	for _, v := range s.detail.Cluster.Status.VirtualIPs {
		if v.Service == service {
			return v
		}
	}
	return model.VirtualIP{}
}

const (
	// discardPort is opened on the future primary's host only, which shows where the virtual IP leads.
	discardPort    = 9
	sampleInterval = 5 * time.Millisecond
)

// measureMove injects a fault that promotes the standby, and logs when the client reaches that host through the
// virtual IP, relative to when the instance opens. A closed instance resets connections; see package gate.
func measureMove(f fault) fault {
	return func(ctx context.Context, r *run) error {
		next := r.before.standbys()[0].host
		listener, err := r.Lab.Listen(next, discardPort)
		if err != nil {
			return err
		}
		defer listener.Close()

		vip := net.JoinHostPort(r.before.virtualIP(model.ServicePrimary).Address, strconv.Itoa(discardPort))
		direct := net.JoinHostPort(next.Address.String(), strconv.Itoa(r.before.detail.Cluster.Status.Port))
		sampleCtx, cancel := context.WithTimeout(ctx, failoverGap)
		defer cancel()
		var moved, opened time.Time
		var samplers sync.WaitGroup
		samplers.Go(func() { moved = r.firstAccepted(sampleCtx, vip) })
		samplers.Go(func() { opened = r.firstAccepted(sampleCtx, direct) })

		err = f(ctx, r)
		samplers.Wait()
		if moved.IsZero() || opened.IsZero() {
			return errors.Join(err, fmt.Errorf("move seen: %t, opening seen: %t", !moved.IsZero(), !opened.IsZero()))
		}
		r.logf("virtual IP: reached the new primary %+d ms after its opening", moved.Sub(opened).Milliseconds())
		return errors.Join(err, r.checkReplicaVIP(ctx))
	}
}

// firstAccepted returns the time of the first accepted connection after a failed one, or zero if ctx ends first.
func (r *run) firstAccepted(ctx context.Context, address string) time.Time {
	failed := false
	for harness.Sleep(ctx, sampleInterval) == nil {
		dialCtx, cancel := context.WithTimeout(ctx, 2*sampleInterval)
		conn, err := r.Lab.Dial(dialCtx, "tcp", address)
		cancel()
		if err == nil {
			_ = conn.Close()
			if failed {
				return time.Now()
			}
		}
		failed = failed || errors.Is(err, syscall.ECONNREFUSED) // a timeout may be this machine's load
	}
	return time.Time{}
}

// checkReplicaVIP waits until the replica address leads to the standby, or to the primary if the standby is down.
func (r *run) checkReplicaVIP(ctx context.Context) error {
	return r.poll(ctx, "the replica address", func(ctx context.Context) error {
		status, err := r.api.Status(ctx, r.cluster, client.ReadOptions{})
		if err != nil {
			return err
		}
		conn, err := r.connectVia(ctx, viaReplicaVIP)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close(ctx) }()

		var standby bool
		err = conn.QueryRow(ctx, "select pg_is_in_recovery()").Scan(&standby)
		if err == nil && standby != (status.Health == api.LevelHealthy) {
			err = fmt.Errorf("in recovery: %t, but the cluster is %s", standby, status.Health)
		}
		return err
	})
}

// restartDaemonsUnderSessions checks that sessions on all virtual IPs survive a restart and a kill of each daemon.
func restartDaemonsUnderSessions(ctx context.Context, r *run) error {
	var sessions []*pgx.Conn
	for _, route := range []api.DSNRequest{viaVIP, viaReplicaVIP, viaPoolerVIP} {
		conn, err := r.connectVia(ctx, route)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close(ctx) }()
		sessions = append(sessions, conn)
	}

	for _, m := range r.before.members {
		for _, command := range [][]string{{"restart"}, {"kill", "--signal=KILL", "--kill-who=main"}} {
			err := r.exec(ctx, m.host, slices.Concat([]string{"systemctl"}, command, []string{"pgctl"})...)
			if err := errors.Join(err, harness.Sleep(ctx, 3*time.Second), r.WaitHealthy(ctx)); err != nil {
				return err
			}
		}
	}

	for _, conn := range sessions {
		if err := conn.Ping(ctx); err != nil {
			return fmt.Errorf("the session on %s ended: %w", conn.Config().Host, err)
		}
	}
	return nil
}

// applyEdited applies the cluster's manifest with old replaced by new.
func (r *run) applyEdited(ctx context.Context, old, new string) error {
	_, err := r.api.Apply(ctx, "lab", []byte(strings.Replace(r.manifest(), old, new, 1)), false)
	return err
}

// narrowSourceRanges excludes the client's network, and checks that every route then refuses it.
func narrowSourceRanges(ctx context.Context, r *run) error {
	routes := []api.DSNRequest{viaVIP, viaReplicaVIP, viaPoolerVIP, {Pooler: true, Via: api.ViaHosts}}
	for _, route := range routes {
		conn, err := r.connectVia(ctx, route)
		if err != nil {
			return fmt.Errorf("before the change: %w", err)
		}
		_ = conn.Close(ctx)
	}

	err := r.applyEdited(ctx, loadBalancers, loadBalancers+"  allowedSourceRanges: [192.0.2.0/24]\n")
	for _, route := range routes {
		err = errors.Join(err, r.poll(ctx, "the client to be refused", func(ctx context.Context) error {
			conn, err := r.connectVia(ctx, route)
			if err == nil {
				return errors.Join(fmt.Errorf("%s accepts it", conn.Config().Host), conn.Close(ctx))
			}
			if _, refused := errors.AsType[*pgconn.PgError](err); refused {
				return nil
			}
			return err
		}))
	}

	return errors.Join(err, r.applyEdited(ctx, "", ""))
}

// keepsPoolerVIP checks that a fault leaves the pooler's address on its host.
func keepsPoolerVIP(f fault) fault {
	return func(ctx context.Context, r *run) error {
		before := r.before.virtualIP(model.ServicePooler)
		err := f(ctx, r)
		now, observeErr := r.observe(ctx)
		if after := now.virtualIP(model.ServicePooler); observeErr == nil && after != before {
			return fmt.Errorf("the pooler's address changed from %+v to %+v", before, after)
		}
		return errors.Join(err, observeErr)
	}
}

// losePoolerVIPHolder powers off the host that has the pooler's address.
func losePoolerVIPHolder(ctx context.Context, r *run) error {
	holder, err := r.Lab.Host(r.before.virtualIP(model.ServicePooler).Host)
	if err == nil {
		err = r.powerOff(ctx, holder)
	}
	return errors.Join(err, r.waitForWrites(ctx))
}

// reenableVirtualIPs checks that the hosts give up released addresses, and that a running cluster can get new ones.
func reenableVirtualIPs(ctx context.Context, r *run) error {
	err := r.applyEdited(ctx, loadBalancers, strings.ReplaceAll(loadBalancers, "true", "false"))
	for _, m := range r.before.members {
		err = errors.Join(err, r.poll(ctx, "the addresses and the pooler to be removed", func(ctx context.Context) error {
			return r.exec(ctx, m.host, "sh", "-c", `! ip address | grep '/32 ' && ! pgrep -x pgbouncer`)
		}))
	}

	if err := errors.Join(err, r.WaitHealthy(ctx), r.applyEdited(ctx, "", ""), r.WaitHealthy(ctx)); err != nil {
		return err
	}

	return r.poll(ctx, "a session on the new address", func(ctx context.Context) error {
		conn, err := r.connectVia(ctx, viaVIP)
		if err != nil {
			return err
		}
		return conn.Close(ctx)
	})
}
