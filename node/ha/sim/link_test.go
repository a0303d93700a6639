package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// withManyTimings runs a story on a settled cluster of three, whose primary is on host 0. change may be nil.
func withManyTimings(t *testing.T, change func(*Options), story func(*testing.T, *World)) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			o := Options{Seed: seed, Instances: 3, Acks: 1, ReplayBatch: 100, SlowReloadOdds: 1000, Calm: seed%2 == 0}
			o.WriteInterval = 40 * time.Millisecond
			o.FaultInterval = time.Hour
			if change != nil {
				change(&o)
			}
			w := New(o)
			w.Run(w.now + 20*time.Second)

			story(t, w)
			if w.Violation() != "" {
				t.Errorf("%s\n%s", w.Violation(), w.Dump())
			}
		})
	}
}

// expectWritesOn runs w for some time, after which one of the hosts must have the primary and acknowledge commits.
func (w *World) expectWritesOn(t *testing.T, after time.Duration, hosts ...int) {
	t.Helper()
	w.Run(w.now + after)
	state := w.raft.latest()
	if !slices.Contains(hosts, state.hostOf(state.leadership.Primary)) || w.now-w.oracle.lastAckAt > time.Second {
		t.Errorf("no writes on host %v after %s\n%s", hosts, after, w.Dump())
	}
}

func pause(w *World) { w.setPaused(true) }

func suspendPostmaster(w *World) { w.hosts[0].suspendedPID = w.hosts[0].pg.pid }

func TestPrimaryWithSuspendedPostmasterIsReplaced(t *testing.T) {
	withManyTimings(t, nil, func(t *testing.T, w *World) {
		suspendPostmaster(w)
		w.expectWritesOn(t, 10*time.Second, 1, 2)
	})
}

func TestPausedClusterKeepsSuspendedPostmaster(t *testing.T) {
	withManyTimings(t, nil, func(t *testing.T, w *World) {
		pause(w)
		suspendPostmaster(w)
		w.expectWritesOn(t, 30*time.Second, 0)
	})
}

func TestPrimaryWhoseLinkCarriesNoWALIsReplaced(t *testing.T) {
	for _, instances := range []int{2, 3} {
		withManyTimings(t, func(o *Options) { o.Instances = instances }, func(t *testing.T, w *World) {
			w.OnDecision = func(v ha.View, d ha.Decision) {
				if v.Leadership.Epoch == 1 && d.Next.EffectiveRule().Acks == 0 {
					t.Errorf("the standbys were blamed: %v", d.Events)
				}
			}
			w.breakLink(0, time.Hour)
			w.expectWritesOn(t, 25*time.Second, 1, 2)
		})
	}
}

func TestPausedPrimaryWithFaultyLinkGoesOnAlone(t *testing.T) {
	withManyTimings(t, nil, func(t *testing.T, w *World) {
		pause(w)
		w.breakLink(0, time.Hour)
		w.expectWritesOn(t, ha.StallTimeout+3*time.Second, 0)
	})
}

func TestStandbysThatStallByThemselvesAreDroppedWithoutDelay(t *testing.T) {
	for name, stall := range map[string]func(w *World, h int){
		"disks": func(w *World, h int) { w.hosts[h].stalledUntil = w.now + time.Hour },
		"links": func(w *World, h int) { w.breakLink(h, time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			withManyTimings(t, nil, func(t *testing.T, w *World) {
				stall(w, 1)
				stall(w, 2)
				w.expectWritesOn(t, ha.StallTimeout+3*time.Second, 0)
			})
		})
	}
}

func TestRuleIsNotLoweredForPrimaryThatWouldNotLearnOfIt(t *testing.T) {
	withManyTimings(t, nil, func(t *testing.T, w *World) {
		w.OnDecision = func(v ha.View, d ha.Decision) {
			if v.Leadership.Epoch == 1 && d.Next.EffectiveRule().Acks == 0 {
				t.Errorf("lowered: %v", d.Events)
			}
		}
		w.cut[1][0] = true
		w.cut[2][0] = true
		w.expectWritesOn(t, 25*time.Second, 1, 2)
	})
}

var cannotStart = model.Readiness{StartError: "a library is missing"}

func TestFailoverPrefersReadyStandby(t *testing.T) {
	unready := func(o *Options) {
		o.Readiness[2] = cannotStart
		o.Tags[2].Priority = 9
	}
	withManyTimings(t, unready, func(t *testing.T, w *World) {
		w.cut[0][1] = true // host 2 gets more WAL, but none that was acknowledged
		w.Run(w.now + 200*time.Millisecond)
		w.powerOff(0)
		w.expectWritesOn(t, 10*time.Second, 1)
	})
}

func TestReadinessNeverOverridesCommits(t *testing.T) {
	withManyTimings(t, nil, func(t *testing.T, w *World) {
		w.cut[0][1] = true // only host 2 acknowledges
		w.Run(w.now + time.Second)
		w.powerOff(0)
		w.Readiness[2] = cannotStart
		w.expectWritesOn(t, 10*time.Second, 2)
	})
}

func TestOnlyCandidateIsPromotedThoughUnready(t *testing.T) {
	unready := func(o *Options) {
		o.Instances = 2
		o.Readiness[1] = cannotStart
	}
	withManyTimings(t, unready, func(t *testing.T, w *World) {
		w.switchOverTo(1)
		w.expectWritesOn(t, 5*time.Second, 0)
		w.powerOff(0)
		w.expectWritesOn(t, 10*time.Second, 1)
	})
}

func TestUnreadyStandbyReplacesPrimaryWithFullDisk(t *testing.T) {
	unready := func(o *Options) {
		o.Instances = 2
		o.Acks = 0 // only a switchover is safe
		o.Readiness[1] = cannotStart
	}
	withManyTimings(t, unready, func(t *testing.T, w *World) {
		w.hosts[0].fullUntil = w.now + time.Hour
		w.Run(w.now + time.Minute)
		if crashed := w.hosts[0].pg.state == ha.Down; !crashed { // only a running primary can hand over its WAL
			w.expectWritesOn(t, time.Second, 1)
		}
	})
}

func TestUnreadyStandbyIsPromotedAfterTheReadyOneHasFailed(t *testing.T) {
	unready := func(o *Options) {
		o.Acks = 2 // either standby is a quorum
		o.Readiness[2] = cannotStart
	}
	withManyTimings(t, unready, func(t *testing.T, w *World) {
		const ready = 1
		w.Permanent = StuckPromotion
		w.broken = ready + 1
		w.powerOff(0)
		w.expectWritesOn(t, time.Minute, 2)
	})
}
