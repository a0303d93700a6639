package sim

import (
	"testing"
	"time"
)

// killForMemory ends PostgreSQL on h as the OOM killer does by killing a backend.
func (w *World) killForMemory(h int) {
	w.exitPostgres(h, false, false)
	w.hosts[h].pg.oomKilled = true
}

// serves reports whether the primary is open.
func (w *World) serves() bool {
	state := w.raft.latest()
	h := state.hostOf(state.leadership.Primary)
	return h >= 0 && w.hosts[h].pg.primary && w.hosts[h].pg.conf.open
}

// A client repeats its query as soon as the primary is open again, or a little later.
func TestRepeatedOOMKillsCauseNoElection(t *testing.T) {
	for seed := range uint64(20) {
		f := newFleet(t, seed, 1, hostTimeouts[0])
		w := f.worlds[0]
		for range 12 {
			w.killForMemory(0)
			for began := f.now(); !w.serves(); f.run(t, 10*time.Millisecond) {
				if f.now()-began > 10*time.Second {
					t.Fatalf("seed %d: the primary has not opened again", seed)
				}
			}
			f.run(t, time.Duration(seed)*100*time.Millisecond)
		}
		if n := f.elections(); n > 0 {
			t.Errorf("seed %d: %d elections", seed, n)
		}
	}
}

func TestPrimaryThatStaysDownAfterOOMKillIsReplaced(t *testing.T) {
	for name, fault := range map[string]func(*World){
		"power loss":   func(w *World) { w.powerOff(0) },
		"dead daemon":  func(w *World) { w.killDaemon(0) },
		"stalled disk": func(w *World) { w.hosts[0].stalledUntil = w.now + time.Hour },
		"isolation": func(w *World) {
			w.cut[1][0] = true
			w.cut[2][0] = true
			w.cut[0][1] = true
			w.cut[0][2] = true
		},
		"killed at each start": func(w *World) { w.killForMemory(0) },
	} {
		for seed := range uint64(10) {
			f := newFleet(t, seed, 1, hostTimeouts[0])
			w := f.movePrimaryOffLeader(t)
			former := w.raft.latest().leadership.Primary
			w.killForMemory(0)
			for began := f.now(); !w.serves() || w.raft.latest().leadership.Primary == former; {
				if f.now()-began > 20*time.Second {
					t.Fatalf("%s, seed %d: the primary was not replaced", name, seed)
				}
				fault(w)
				f.run(t, 10*time.Millisecond)
			}
		}
	}
}
