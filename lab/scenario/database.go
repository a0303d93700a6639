package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// What users and operators do to PostgreSQL itself.

// connectionsTaken has more clients than there are connections, for longer than a hung leader is borne.
func connectionsTaken(ctx context.Context, r *run) error {
	c, err := r.crowd(ctx, 150)
	if err != nil {
		return err
	}
	defer c.leave()
	err = r.eventually(ctx, "some are refused", func(context.Context) error {
		if c.refused.Load() == 0 {
			return fmt.Errorf("%d are connected", c.connected.Load())
		}
		return nil
	})
	if err != nil {
		return err
	}
	return Hold(ctx, 15*time.Second)
}

// catalogLocked keeps everybody from a catalog for ten seconds: whoever connects needs it.
func catalogLocked(name string) fault {
	return func(ctx context.Context, r *run) error {
		_, err := r.sql(ctx, r.before.leader, "begin; lock table "+name+" in access exclusive mode; select pg_sleep(10); commit")
		if err != nil {
			return err
		}
		return r.more(ctx)
	}
}

// backendKilled ends a session of the leader as the kernel's out-of-memory killer would, which ends the whole
// server; then the same query on the next leader, which would otherwise take one after the other.
func backendKilled(ctx context.Context, r *run) error {
	kill := func(m member) error {
		err := r.exec(ctx, m.host, "pkill", "-KILL", "-n", "-f", "postgres: "+m.name+": "+user+" "+database+" ")
		if err != nil {
			return err
		}
		return r.more(ctx)
	}
	if err := kill(r.before.leader); err != nil {
		return err
	}
	second, err := r.look(ctx)
	if err != nil {
		return err
	}
	if second.leader.incarnation == r.before.leader.incarnation {
		return errors.New("the first crash was not handed over")
	}
	if err := errors.Join(r.well(ctx), kill(second.leader)); err != nil {
		return err
	}
	third, err := r.look(ctx)
	if err == nil && third.leader.incarnation != second.leader.incarnation {
		err = fmt.Errorf("the second crash moved the leader too, from %s to %s", second.leader.name, third.leader.name)
	}
	return err
}

// namesCleared lets the leader wait for nobody, behind pgctl's back.
func namesCleared(ctx context.Context, r *run) error {
	leader := r.before.leader
	if _, err := r.sql(ctx, leader, "alter system set synchronous_standby_names = ''", "select pg_reload_conf()"); err != nil {
		return err
	}
	began := time.Now()
	err := r.eventually(ctx, "commits wait again", func(ctx context.Context) error {
		names, err := r.sql(ctx, leader, "show synchronous_standby_names")
		if err == nil && !strings.Contains(names, "pgctl.") {
			err = fmt.Errorf("for %q", names)
		}
		return err
	})
	if err != nil {
		return err
	}
	r.say("the names of those who acknowledge were put right within %.1f s", time.Since(began).Seconds())
	return r.happened(ctx, "settings.guarded", "synchronous_standby_names")
}

// promotedByHand makes a standby a second primary, as a stray hand or script does.
func promotedByHand(ctx context.Context, r *run) error {
	m := r.before.standbys()[0]
	data := fmt.Sprintf("/var/lib/pgctl/instances/%s/%s/pgdata", m.name, m.incarnation)
	if err := r.exec(ctx, m.host, "runuser", "-u", "postgres", "--", programs+"pg_ctl", "promote", "-D", data); err != nil {
		return err
	}
	if err := errors.Join(r.more(ctx), r.happened(ctx, "timeline.foreign", m.name)); err != nil {
		return err
	}
	return r.well(ctx)
}
