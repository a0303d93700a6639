package scenario

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/node/model"
)

// A fault injects a failure. It may leave the failure in effect; Env.Run heals the lab afterwards.
type fault = func(context.Context, *run) error

// inParallel calls do concurrently for all hosts and joins the errors.
func together(all []hosts.Host, do func(hosts.Host) error) error {
	failures := make([]error, len(all))
	var tasks sync.WaitGroup
	for i, h := range all {
		tasks.Go(func() { failures[i] = do(h) })
	}
	tasks.Wait()
	return errors.Join(failures...)
}

func (r *run) lose(ctx context.Context, all ...hosts.Host) error {
	return together(all, func(h hosts.Host) error { return r.Lab.Kill(ctx, h) })
}

func (r *run) power(ctx context.Context, all ...hosts.Host) error {
	return together(all, func(h hosts.Host) error { return r.Lab.Start(ctx, h) })
}

func (r *run) leaderHost() hosts.Host { return r.before.leader.host }

func (r *run) standbyHosts() []hosts.Host {
	var all []hosts.Host
	for _, m := range r.before.standbys() {
		all = append(all, m.host)
	}
	return all
}

// killPostmaster kills the primary's postmaster, as the OOM killer would.
func postmasterKilled(ctx context.Context, r *run) error {
	data := "postgres -D /var/lib/pgctl/instances/" + r.before.leader.name + "/"
	if err := r.exec(ctx, r.leaderHost(), "pkill", "-KILL", "-o", "-f", data); err != nil {
		return err
	}
	return r.more(ctx)
}

// losePrimary powers off the primary's host and waits for writes to resume.
func leaderLost(ctx context.Context, r *run) error {
	if err := r.lose(ctx, r.leaderHost()); err != nil {
		return err
	}
	return r.more(ctx)
}

// losePrimaryAndRaftLeader powers off both at once. If the instances run on Raft servers, it first moves the
// primary to the Raft leader's host.
func bothLeadersLost(ctx context.Context, r *run) error {
	raft, err := r.RaftLeader(ctx)
	if err != nil {
		return err
	}
	if r.place == onServers && raft.Name != r.leaderHost().Name {
		if err := r.lead(ctx, raft); err != nil {
			return err
		}
	}
	all := []hosts.Host{raft}
	if raft.Name != r.leaderHost().Name {
		all = append(all, r.leaderHost())
	}
	if err := r.lose(ctx, all...); err != nil {
		return err
	}
	return r.more(ctx)
}

// switchoverToHost makes the instance on h the primary.
func (r *run) lead(ctx context.Context, h hosts.Host) error {
	for _, m := range r.before.members {
		if m.host.Name == h.Name {
			return r.switchover(ctx, m)
		}
	}
	return fmt.Errorf("no instance on host %s", h.Name)
}

// switchover makes to the primary, waits for the steady phase and updates r.before.
func (r *run) switchover(ctx context.Context, to member) error {
	if _, err := r.api.Switchover(ctx, r.cluster, to.name); err != nil {
		return err
	}
	return r.eventually(ctx, to.name+" to become primary", func(ctx context.Context) error {
		now, err := r.look(ctx)
		if err != nil {
			return err
		}
		if now.leader.name != to.name || now.detail.Leadership.Phase != model.Steady {
			return fmt.Errorf("primary is %q, phase %s", now.leader.name, now.detail.Leadership.Phase)
		}
		r.before = now
		return nil
	})
}

// loseTwoPrimaries powers off the primary and then its successor. The third instance must take over.
func leadersLost(ctx context.Context, r *run) error {
	if err := leaderLost(ctx, r); err != nil {
		return err
	}
	now, err := r.look(ctx)
	if err != nil {
		return err
	}
	if now.leader.incarnation == "" || now.leader.incarnation == r.before.leader.incarnation {
		return errors.New("no standby was promoted")
	}
	if err := r.lose(ctx, now.leader.host); err != nil {
		return err
	}
	return r.more(ctx)
}

// loseServers powers off all Raft servers for 20 seconds.
func serversLost(ctx context.Context, r *run) error {
	if err := r.lose(ctx, r.servers()...); err != nil {
		return err
	}
	if err := harness.Sleep(ctx, 20*time.Second); err != nil {
		return err
	}
	return r.power(ctx, r.servers()...)
}

// loseStandbys powers off count standbys.
func standbysLost(count int) fault {
	return func(ctx context.Context, r *run) error {
		if err := r.lose(ctx, r.standbyHosts()[:count]...); err != nil {
			return err
		}
		if err := r.more(ctx); err != nil {
			return err
		}
		return harness.Sleep(ctx, 8*time.Second)
	}
}

// loseDataCenter powers off the primary's data center.
func siteLost(ctx context.Context, r *run) error {
	if err := r.lose(ctx, r.Lab.In(r.leaderHost().DataCenter)...); err != nil {
		return err
	}
	return r.more(ctx)
}

// powerCycleAll powers all hosts off and on again.
func allLost(ctx context.Context, r *run) error {
	if err := r.lose(ctx, r.Lab.Hosts()...); err != nil {
		return err
	}
	if err := r.power(ctx, r.Lab.Hosts()...); err != nil {
		return err
	}
	return r.more(ctx)
}

// skewClocks reboots all hosts with monotonic clocks that differ by days, then powers off the primary.
func clocksApart(ctx context.Context, r *run) error {
	if err := r.lose(ctx, r.Lab.Hosts()...); err != nil {
		return err
	}
	for i, h := range r.Lab.Hosts() {
		if err := r.Lab.SetClock(h, time.Duration(i)*100*time.Hour); err != nil {
			return err
		}
	}
	if err := r.power(ctx, r.Lab.Hosts()...); err != nil {
		return err
	}
	err := r.more(ctx)
	if err == nil {
		r.before, err = r.look(ctx)
	}
	if err == nil {
		err = leaderLost(ctx, r)
	}
	for _, h := range r.Lab.Hosts() { // takes effect at the next boot
		err = errors.Join(err, r.Lab.SetClock(h, 0))
	}
	return err
}

// switchovers performs the given number of consecutive switchovers.
func switchovers(times int) fault {
	return func(ctx context.Context, r *run) error {
		for n := range times {
			s, err := r.look(ctx)
			if err != nil {
				return err
			}
			to := s.standbys()
			if err := r.switchover(ctx, to[n%len(to)]); err != nil {
				return fmt.Errorf("switchover %d: %w", n+1, err)
			}
			if err := errors.Join(r.more(ctx), r.WaitHealthy(ctx)); err != nil {
				return fmt.Errorf("after switchover %d: %w", n+1, err)
			}
		}
		return nil
	}
}
