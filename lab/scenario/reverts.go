package scenario

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/promise"
)

const (
	snapshotName = "round"
	revertGap    = 3 * time.Minute // the hosts boot one by one, and an operator may have to act
)

// revertCauses includes the steps of a start, like allLost.
var revertCauses = slices.Concat(allLost, promise.RevertCodes, codes{
	"failover-paused", "primary-unknown", "primary-unconfirmed", "restore-pending", "restore-stopping", "cluster-creating",
	"cluster-opening", "health-unknown",
})

// A seat names a host by the instance that it has at the snapshot: 0 is that of the primary, 1 and 2 of the standbys.
type seat int

// revertPlan describes one round: a snapshot, further writes, and a revert.
type revertPlan struct {
	reverted []seat
	// restarted lose power too, but keep their disks. The hosts of neither list keep running.
	restarted []seat
	// order has both lists, in the order in which they start, with pause in between.
	order []seat
	pause time.Duration
	// late holds back the last of order until the cluster serves again.
	late bool

	paused     bool // automatic failover is paused from before the snapshot
	switchover bool // the primary moves after the snapshot
	archived   bool // WAL from after the snapshot reaches the repository
	backup     bool // so does a base backup
}

func (p revertPlan) String() string {
	return fmt.Sprintf("revert %v, restart %v, start %v with pauses of %s; late %t, paused %t, switchover %t, archived %t",
		p.reverted, p.restarted, p.order, p.pause, p.late, p.paused, p.switchover, p.archived)
}

// revertOf returns the plan that reverts seats and starts them in that order.
func revertOf(seats ...seat) revertPlan { return revertPlan{reverted: seats, order: seats} }

func revertScenarios() []Scenario {
	pausedPrimary := revertOf(0)
	pausedPrimary.paused = true

	all := revertOf(0, 1, 2)
	all.archived = true
	all.backup = true

	lateWitness := revertPlan{reverted: []seat{0, 1}, restarted: []seat{2}, order: []seat{0, 1, 2}, late: true}

	testCopies := revertScenario("revert: copies of all hosts in a test network", runTestCopies)
	testCopies.heavy = true

	return []Scenario{
		{Name: "revert of the primary", MaxGap: failoverGap, causes: revertCauses, fault: revertOf(0).inject},
		{Name: "revert of a standby", MaxGap: failoverGap, causes: revertCauses, fault: revertOf(1).inject},
		revertScenario("revert of the primary, paused", pausedPrimary.inject),
		revertScenario("revert of the primary and a standby", revertOf(0, 1).inject),
		revertScenario("revert of the primary and a standby, while the other is off", lateWitness.inject),
		revertScenario("revert of all hosts, behind the repository", all.inject),
		testCopies,
	}
}

// revertScenario expects no events or webhooks, since the store that has them may be reverted too.
func revertScenario(name string, f fault) Scenario {
	return Scenario{Name: name, MaxGap: revertGap, causes: revertCauses, noQuorum: true, spoils: true, fault: f}
}

// RandomReverts returns a scenario that reverts random hosts of one cluster in each round. The plan of a round follows
// from seed plus its number, counted from 0, so a run of one round with that sum repeats it.
func RandomReverts(seed uint64, rounds int) Scenario {
	name := fmt.Sprintf("%d random reverts, seed %d", rounds, seed)
	return revertScenario(name, func(ctx context.Context, r *run) error {
		for own := seed; own < seed+uint64(rounds); own++ {
			r.logf("round %d of %d, with seed %d", own-seed+1, rounds, own)
			if err := randomRevert(rand.New(rand.NewPCG(own, 0))).inject(ctx, r); err != nil {
				return fmt.Errorf("the round with seed %d: %w", own, err)
			}
		}
		return nil
	})
}

func randomRevert(random *rand.Rand) revertPlan {
	shuffled := func() (seats []seat) {
		for _, n := range random.Perm(3) {
			seats = append(seats, seat(n))
		}
		return seats
	}
	oneIn := func(n int) bool { return random.IntN(n) == 0 }

	seats := shuffled()
	count := 1 + random.IntN(len(seats))
	p := revertPlan{reverted: seats[:count], paused: oneIn(2), archived: oneIn(2)}
	p.switchover = !p.paused && oneIn(3)
	p.pause = time.Duration(random.IntN(3)) * time.Second
	if oneIn(2) {
		p.restarted = seats[count:]
	}

	p.order = slices.DeleteFunc(shuffled(), func(s seat) bool {
		return !slices.Contains(p.reverted, s) && !slices.Contains(p.restarted, s)
	})
	p.late = len(p.order) == len(seats) && oneIn(2) // the other two are a Raft quorum
	return p
}

// revertRound is a revertPlan in progress.
type revertRound struct {
	*run
	plan     revertPlan
	began    time.Time
	seats    []member
	evidence evidence
	backup   string // ID of the one from after the snapshot, if any
}

// inject runs the round, judges it, and leaves a healthy cluster.
func (p revertPlan) inject(ctx context.Context, r *run) (err error) {
	r.before, err = r.observe(ctx)
	if err != nil {
		return err
	}
	round := &revertRound{run: r, plan: p, began: time.Now()}
	round.seats = append([]member{r.before.primary}, r.before.standbys()...)
	r.logf("%s; the seats are %s", p, hostNames(round.hostsOf(0, 1, 2)))

	steps := []func(context.Context) error{
		round.snapshot, round.writeOn, round.cutPower, round.revert, round.startHosts, round.judge, round.tidyUp,
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *revertRound) hostsOf(seats ...seat) (all []hosts.Host) {
	for _, s := range seats {
		all = append(all, r.seats[s].host)
	}
	return all
}

func hostNames(all []hosts.Host) string {
	var names []string
	for _, h := range all {
		names = append(names, h.Name)
	}
	return strings.Join(names, ", ")
}

func (r *revertRound) snapshot(ctx context.Context) error {
	if r.plan.paused {
		if _, err := r.pgctl(ctx, "cluster", "pause", r.cluster); err != nil {
			return err
		}
	}

	r.evidence.everywhere = r.client.Acknowledged()
	began := time.Now()
	if err := r.Lab.Snapshot(ctx, snapshotName, r.hostsOf(r.plan.reverted...)...); err != nil {
		return err
	}
	r.logf("the snapshot took %.1f s", time.Since(began).Seconds())
	return nil
}

// writeOn makes the future that the revert will take from some hosts.
func (r *revertRound) writeOn(ctx context.Context) (err error) {
	if err := r.waitForWrites(ctx); err != nil {
		return err
	}
	if err := r.waitForRedundancy(ctx); err != nil { // the snapshot may have caused a failover
		return err
	}

	if r.plan.switchover {
		if err := r.switchover(ctx, r.before.standbys()[0]); err != nil {
			return err
		}
		if err := r.waitForRedundancy(ctx); err != nil {
			return err
		}
	}
	if r.plan.backup {
		r.backup, err = r.createBackup(ctx)
		if err != nil {
			return err
		}
	}
	if r.plan.archived {
		r.evidence.archived = r.client.Acknowledged()
		if err := r.archiveWAL(ctx); err != nil {
			return err
		}
	}
	return r.waitForWrites(ctx)
}

// cutPower powers off the hosts of the plan, and notes which rows the instances that keep their disks have.
func (r *revertRound) cutPower(ctx context.Context) error {
	if overlaps := r.client.Report().SplitBrain; len(overlaps) > 0 {
		return errors.New(strings.Join(overlaps, "; "))
	}
	if err := r.powerOff(ctx, r.hostsOf(r.plan.reverted...)...); err != nil {
		return err
	}

	for s, m := range r.seats {
		if slices.Contains(r.plan.reverted, seat(s)) {
			continue
		}
		rows, err := r.rowsOn(ctx, m)
		if err != nil {
			return err
		}
		r.evidence.witnesses = append(r.evidence.witnesses, witness{member: m, rows: rows})
	}

	if err := r.powerOff(ctx, r.hostsOf(r.plan.restarted...)...); err != nil {
		return err
	}
	r.evidence.beforeRevert = r.client.Acknowledged()

	if len(r.plan.order) == len(r.seats) { // nobody may remember the latest timeline
		r.fullReverts.Add(1)
	}
	return nil
}

func (r *revertRound) revert(ctx context.Context) error {
	r.markRevert()
	return inParallel(r.hostsOf(r.plan.reverted...), func(h hosts.Host) error {
		return r.Lab.Revert(ctx, snapshotName, h)
	})
}

func (r *run) markRevert() {
	r.recorder.record(func(t *promise.Timeline, now time.Time) {
		if t.Reverted.IsZero() {
			t.Reverted = now
		}
	})
}

// startHosts starts the hosts in their order, and returns when the cluster serves.
func (r *revertRound) startHosts(ctx context.Context) error {
	early := r.plan.order
	if r.plan.late {
		early = early[:len(early)-1]
	}

	for n, s := range early {
		if n > 0 {
			if err := harness.Sleep(ctx, r.plan.pause); err != nil {
				return err
			}
		}
		if err := r.start(ctx, r.seats[s]); err != nil {
			return err
		}
	}

	if r.plan.paused && !slices.Contains(early, 0) && r.plan.late { // a pause rightly waits for an absent primary
		if err := r.resume(ctx); err != nil {
			return err
		}
	}

	late := r.plan.late
	command, err := r.restoreService(ctx)
	if late && errors.Is(err, errAwaitsInstance) {
		late = false
		if err := r.start(ctx, r.seats[r.plan.order[len(early)]]); err != nil {
			return err
		}
		command, err = r.restoreService(ctx)
	}
	if err != nil {
		return fmt.Errorf("T3: %w", err)
	}
	if command != "" && len(r.plan.order) == 1 && !r.plan.paused {
		return fmt.Errorf("T3: two instances kept running, but service returned only after %s", command)
	}

	if late {
		if err := r.waitForWrites(ctx); err != nil {
			return err
		}
		return r.start(ctx, r.seats[r.plan.order[len(early)]])
	}
	return r.waitForWrites(ctx)
}

// start boots the host of m. If clients have written before its daemon answers, what it knows has come late.
func (r *revertRound) start(ctx context.Context, m member) error {
	r.logf("starting %s", m.host.Name)
	if err := r.Lab.Start(ctx, m.host); err != nil {
		return err
	}

	if r.client.Report().Acknowledged > len(r.evidence.beforeRevert) {
		r.evidence.markLate(m)
	}
	return nil
}

// tidyUp does what the status asks of an operator after a revert, until the cluster is healthy.
func (r *revertRound) tidyUp(ctx context.Context) error {
	if err := r.resume(ctx); err != nil {
		return err
	}
	if err := r.settle(ctx); err != nil || r.backup == "" {
		return err
	}
	return r.checkBackupIsKept(ctx, r.backup)
}

func (r *run) resume(ctx context.Context) error {
	return r.poll(ctx, "failover to resume", func(ctx context.Context) error {
		_, err := r.pgctl(ctx, "cluster", "resume", r.cluster)
		return err
	})
}
