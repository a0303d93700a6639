package model

import (
	"testing"
	"time"
)

func TestPredictRestoreTime(t *testing.T) {
	const gb = 1 << 30
	var none WALAmount
	busy := none.Over(10 * gb)
	idle := WALAmount{Span: 10 * gb, Bytes: 1 << 20, Records: 10_000}

	tiny := RestoreTiming{Size: 25 << 20, Data: time.Second}
	fresh := RestoreTiming{Size: 100 * gb, Data: 1000 * time.Second, WAL: none.Over(1 << 20), Replay: 2 * time.Second}
	replayed := fresh
	replayed.WAL = busy
	replayed.Verify = 100 * time.Second
	replayed.Replay = 900 * time.Second
	slower := replayed
	slower.Replay = 1900 * time.Second

	type drills = []RestoreTiming
	for name, c := range map[string]struct {
		drills      drills
		size        int64
		wal         WALAmount
		least, most float64
		measured    bool
	}{
		"no drill":                   {nil, 100 * gb, none, 200, 500, false},
		"grown since a tiny drill":   {drills{tiny}, 100 * gb, none, 200, 800, false},
		"the same again":             {drills{fresh}, 100 * gb, fresh.WAL, 1002, 1005, true},
		"twice the data":             {drills{fresh}, 200 * gb, none, 1990, 2010, true},
		"little WAL gives no rate":   {drills{fresh}, 100 * gb, busy.Over(100 * gb), 3000, 6000, false},
		"twice the WAL":              {drills{replayed}, 100 * gb, busy.Over(20 * gb), 2990, 3010, true},
		"little WAL keeps the rate":  {drills{replayed, fresh, fresh}, 100 * gb, busy, 1990, 2010, true},
		"the later drill dominates":  {drills{replayed, slower}, 100 * gb, busy, 2700, 3000, true},
		"empty segments are cheaper": {drills{replayed}, 100 * gb, idle, 1100, 1700, true},
	} {
		var timing RestoreTiming
		for _, drill := range c.drills {
			timing = timing.With(drill)
		}
		if p := timing.Predict(c.size, c.wal); p.Seconds < c.least || p.Seconds > c.most || p.Measured != c.measured {
			t.Errorf("%s: %s, want %.0f to %.0f s, measured: %t", name, p, c.least, c.most, c.measured)
		}
	}
}

// The figures are those of BenchmarkRecoveryTime with orders, on the same machine on a calm and on a busy day.
func TestPredictionAfterADrillWithoutWAL(t *testing.T) {
	const size = 5_270_000_000
	sample := WALAmount{Span: 2_248_000_000, Bytes: 2_043_000_000, Records: 3_700_000}
	for _, c := range []struct {
		drill time.Duration
		wal   WALAmount
		took  float64
	}{
		{21 * time.Second, sample.Over(size), 107},
		{40 * time.Second, sample, 85},
	} {
		timing := RestoreTiming{}.With(RestoreTiming{Size: size, Data: c.drill})
		if p := timing.Predict(size, c.wal); p.Seconds < c.took/1.5 || p.Seconds > c.took*1.5 {
			t.Errorf("after a drill of %s: %s, but the restore took %.0f s", c.drill, p, c.took)
		}
	}
}
