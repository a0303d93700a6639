package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

// exhaustConnections uses up max_connections for longer than it takes to fail over from a hung primary.
func exhaustConnections(ctx context.Context, r *run) error {
	c, err := r.startClients(ctx, 150)
	if err != nil {
		return err
	}
	defer c.stop()

	err = r.poll(ctx, "a refused connection", func(context.Context) error {
		if c.refused.Load() == 0 {
			return fmt.Errorf("%d clients are connected", c.connected.Load())
		}
		return nil
	})
	if err != nil {
		return err
	}
	return harness.Sleep(ctx, 15*time.Second)
}

// lockCatalog locks a system catalog for 15 seconds, which blocks new connections.
func lockCatalog(name string) fault {
	return func(ctx context.Context, r *run) error {
		_, err := r.sql(ctx, r.before.primary,
			"begin; lock table "+name+" in access exclusive mode; select pg_sleep(15); commit")
		if err != nil {
			return err
		}
		return r.waitForWrites(ctx)
	}
}

// killBackendTwice kills a backend on the primary, as the OOM killer would, and then one on its successor.
// Only the first crash may cause a failover; otherwise one bad query would take down each instance in turn.
func killBackendTwice(ctx context.Context, r *run) error {
	kill := func(m member) error {
		// The session is a new one, because those of the probes can end before the signal arrives.
		victim, err := r.connect(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = victim.Close(ctx) }() // its backend is gone

		if err := r.exec(ctx, m.host, "kill", "-KILL", fmt.Sprint(victim.PgConn().PID())); err != nil {
			return err
		}
		return r.waitForWrites(ctx)
	}

	if err := kill(r.before.primary); err != nil {
		return err
	}
	second, err := r.observe(ctx)
	if err != nil {
		return err
	}
	if second.primary.incarnation == r.before.primary.incarnation {
		return errors.New("the first crash did not cause a failover")
	}

	if err := errors.Join(r.WaitHealthy(ctx), kill(second.primary)); err != nil {
		return err
	}
	third, err := r.observe(ctx)
	if err != nil {
		return err
	}
	if third.primary.incarnation != second.primary.incarnation {
		return fmt.Errorf("the second crash caused another failover, from %s to %s",
			second.primary.name, third.primary.name)
	}
	return nil
}

// clearSyncStandbyNames disables synchronous replication with ALTER SYSTEM and expects pgctl to restore it.
func clearSyncStandbyNames(ctx context.Context, r *run) error {
	primary := r.before.primary
	const disable = "alter system set synchronous_standby_names = ''"
	if _, err := r.sql(ctx, primary, disable, "select pg_reload_conf()"); err != nil {
		return err
	}

	start := time.Now()
	err := r.poll(ctx, "synchronous_standby_names to be restored", func(ctx context.Context) error {
		names, err := r.sql(ctx, primary, "show synchronous_standby_names")
		if err == nil && !strings.Contains(names, "pgctl.") {
			err = fmt.Errorf("the value is %q", names)
		}
		return err
	})
	if err != nil {
		return err
	}

	r.logf("synchronous_standby_names was restored within %.1f s", time.Since(start).Seconds())
	return r.waitForEvent(ctx, model.EventSettingsGuarded, "synchronous_standby_names")
}

// promoteManually promotes a standby with pg_ctl, bypassing pgctl.
func promoteManually(ctx context.Context, r *run) error {
	m := r.before.standbys()[0]
	data := fmt.Sprintf("/var/lib/pgctl/instances/%s/%s/pgdata", m.name, m.incarnation)

	// pgctl may stop the instance before pg_ctl would see it promoted.
	err := r.exec(ctx, m.host, "runuser", "-u", r.osUser(), "--", pgBinDir+"pg_ctl", "promote", "--no-wait", "-D", data)
	if err != nil {
		return err
	}

	if err := errors.Join(r.waitForWrites(ctx), r.waitForEvent(ctx, model.EventTimelineForeign, m.name)); err != nil {
		return err
	}
	return r.WaitHealthy(ctx)
}
