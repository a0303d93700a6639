package scenario

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

// What a scenario declares of a cluster's durability, in YAML's short form.
const (
	strict = "{strict: true}"
	across = "{acrossDataCenters: true}"
)

// strictWaits takes both standbys from a cluster that must not go on without: commits wait until one is back.
func strictWaits(ctx context.Context, r *run) error {
	standbys := r.standbyHosts()
	if err := r.lose(ctx, standbys...); err != nil {
		return err
	}
	if err := Hold(ctx, time.Second); err != nil { // what was under way
		return err
	}
	before := r.client.Report().Acknowledged
	if err := Hold(ctx, 8*time.Second); err != nil {
		return err
	}
	if n := r.client.Report().Acknowledged - before; n > 0 {
		return fmt.Errorf("%d rows were acknowledged while the leader was alone", n)
	}
	if err := r.power(ctx, standbys[0]); err != nil {
		return err
	}
	return r.more(ctx)
}

// lostFarAway takes the leader where data centers are 20 ms apart.
func lostFarAway(ctx context.Context, r *run) error {
	centers := map[string]bool{}
	for _, h := range r.Lab.Hosts() {
		centers[h.DataCenter] = true
	}
	for from := range centers {
		for to := range centers {
			if from == to {
				continue
			}
			if err := r.Lab.Delay(ctx, from, to, 10*time.Millisecond, 2*time.Millisecond); err != nil {
				return err
			}
		}
	}
	if err := errors.Join(Hold(ctx, 3*time.Second), r.more(ctx)); err != nil {
		return err
	}
	return leaderLost(ctx, r)
}

// lostWithinBatch takes the power of everything while a transaction with many subtransactions is open, and the leader's
// host stays without: its standbys start in the middle of that, and take no sessions (docs/failover.md, P12).
func lostWithinBatch(ctx context.Context, r *run) error {
	leader := r.before.leader
	const loop = "do $$ begin for i in 1..100 loop begin insert into batch values (i); exception when others then null; end; end loop; end $$"
	_, err := r.sql(ctx, leader, "create table if not exists batch (x int)")
	if err == nil {
		err = r.occupy(ctx, leader, loop)
	}
	if err == nil {
		_, err = r.sql(ctx, leader, "checkpoint")
	}
	if err == nil {
		err = r.more(ctx)
	}
	var others []hosts.Host
	for _, m := range r.before.standbys() {
		if err == nil {
			_, err = r.sql(ctx, m, "checkpoint")
		}
	}
	for _, h := range r.Lab.Hosts() {
		if h.Name != leader.host.Name {
			others = append(others, h)
		}
	}
	if err == nil {
		err = r.lose(ctx, r.Lab.Hosts()...)
	}
	if err == nil {
		err = r.power(ctx, others...)
	}
	if err != nil {
		return err
	}
	return r.more(ctx)
}
