package backups

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health/healthtest"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

// secondOfWAL takes a second to replay with goalTiming, whose data takes ten minutes.
const secondOfWAL = 1 << 27

func goalTiming() model.RestoreTiming {
	wal := model.WALAmount{}.Over(60 * secondOfWAL)
	return model.RestoreTiming{Size: 1 << 36, Data: 10 * time.Minute, WAL: wal, Replay: time.Minute}
}

// goalDay is a day of a cluster whose scheduled backups are six hours apart, and whose operations take five minutes.
type goalDay struct {
	goal      time.Duration
	load      float64 // seconds of replay that each second adds
	verify    string
	undrilled bool
	outcome   model.OperationPhase // of drills and extra backups, unless they succeed
}

// run returns how often the scheduler has started each kind of work, and the longest predicted restore.
func (d goalDay) run(t *testing.T) (started map[string]int, longest time.Duration) {
	began := time.Date(2026, 12, 25, 0, 30, 0, 0, time.UTC)
	lsnAt := func(at time.Time) model.LSN { return model.LSN(at.Sub(began).Seconds() * d.load * secondOfWAL) }
	v := view{now: began, cluster: &model.Cluster{}, live: []api.LiveStatus{
		{Instance: "shop-0", Role: api.RolePrimary, Open: true},
		{Instance: "shop-1", Role: api.RoleStandby, Open: true, Streaming: true, LagBytes: new(int64)},
	}}
	v.cluster.Spec = model.ClusterSpec{Instances: 2, Backup: model.Backup{
		Repository: model.Repository{URL: "/b"}, Schedule: "0 */6 * * *", VerifySchedule: d.verify, MaxRestoreTime: d.goal,
	}}
	var state model.BackupState
	if !d.undrilled {
		state.Timing = goalTiming()
	}
	advance := func(by time.Duration) {
		v.now = v.now.Add(by)
		state.Archived.LSN = lsnAt(v.now)
		v.cluster.SetBackupState(model.FirstRepository, state)
		predicted, _ := forecastOf(v.cluster.Repository(model.FirstRepository), "", nil).latest()
		longest = max(longest, time.Duration(predicted.Seconds)*time.Second)
	}

	started = map[string]int{}
	for ; v.now.Sub(began) < 24*time.Hour; advance(20 * time.Second) {
		op, _ := v.decide()
		if op.Kind == "" {
			continue
		}
		if op.Mode == model.ModeExtra && op.Instance != "shop-0" {
			t.Errorf("an extra backup is taken from %s", op.Instance)
		}
		started[strings.TrimSpace(fmt.Sprint(op.Mode, " ", op.Kind))]++
		op.Started = v.now
		advance(5 * time.Minute)

		op.Phase = model.OpSucceeded
		switch {
		case d.outcome != "" && (op.Mode == model.ModeExtra || op.Kind == model.OpDrill):
			op.Phase = d.outcome
			op.Error = model.Errorf(model.CodeInternal, "x")
		case op.Kind == model.OpDrill:
			state.Timing = goalTiming()
		default:
			state.Backups = append(state.Backups, model.BaseBackup{
				ID: op.Started.Format("20060102T150405Z"), Size: goalTiming().Size,
				Start: lsnAt(op.Started), End: lsnAt(v.now), Finished: v.now,
			})
		}
		state = withOutcome(state, op, v.now)
	}
	return started, longest
}

func TestScheduleKeepsRestoreTime(t *testing.T) {
	const goal = 20 * time.Minute
	for name, c := range map[string]struct {
		day                 goalDay
		kept                bool
		least, most, drills int
	}{
		"no goal, few writes": {goalDay{load: 0.01}, false, 0, 0, 0},
		"no goal":             {goalDay{load: 0.1}, false, 8, 14, 0},
		"no goal, no drill":   {goalDay{load: 0.01, undrilled: true}, false, 1, 12, 0},
		"few writes":          {goalDay{goal: goal, load: 0.01}, true, 0, 0, 0},
		"many writes":         {goalDay{goal: goal, load: 0.1}, true, 12, 24, 0},
		"at the limit":        {goalDay{goal: goal, load: 0.6}, true, 100, 144, 0},
		"too many writes":     {goalDay{goal: goal, load: 3}, false, 40, 58, 0},
		"drills go on":        {goalDay{goal: goal, load: 1, verify: "0 */4 * * *"}, false, 100, 144, 7},
		"too large, and idle": {goalDay{goal: time.Minute}, false, 0, 0, 0},
		"too large, and busy": {goalDay{goal: time.Minute, load: 0.1}, false, 12, 24, 0},
		"no drill yet":        {goalDay{goal: goal, load: 0.1, undrilled: true}, true, 12, 24, 1},
		"drills fail":         {goalDay{goal: goal, undrilled: true, outcome: model.OpFailed}, true, 0, 0, 1},
		"backups fail":        {goalDay{goal: goal, load: 0.1, outcome: model.OpFailed}, false, 4, 56, 0},
		"they are canceled":   {goalDay{goal: goal, load: 0.1, outcome: model.OpCanceled}, false, 4, 24, 0},
	} {
		started, longest := c.day.run(t)
		extras := started["extra backup"]
		if started["backup"] != 5 || started["drill"] != c.drills || extras < c.least || extras > c.most ||
			(longest <= c.day.goal) != c.kept {
			t.Errorf("%s: started %v, and a restore took up to %s; want %+v", name, started, longest, c)
		}
	}
}

func TestOnlyRepeatedFullReadsDelayAnExtraBackup(t *testing.T) {
	for earlierReason, want := range map[string]bool{"": true, "x": false} {
		newest := model.BaseBackup{FullReadReason: "x", Size: goalTiming().Size, End: 3600 * secondOfWAL}
		f := forecast{timing: goalTiming()}
		f.series.Backups = []model.BaseBackup{{FullReadReason: earlierReason}, newest}
		last := model.BackupOutcome{Finished: onDay(1), Seconds: 7200}
		if got := f.needsBackup(newest, time.Hour, last, onDay(1).Add(time.Minute)); got != want {
			t.Errorf("after reason %q, a backup is needed: %t", earlierReason, got)
		}
	}
}

func TestRestoreTimeProblems(t *testing.T) {
	for _, c := range []struct {
		goal   time.Duration
		timing model.RestoreTiming
		want   model.ProblemCode
	}{
		{0, goalTiming(), ""},
		{time.Hour, goalTiming(), ""},
		{15 * time.Minute, goalTiming(), codeRestoreTimeExceeded},
		{time.Minute, goalTiming(), codeRestoreTimeUnreachable},
		{time.Minute, model.RestoreTiming{}, ""},
	} {
		v := healthtest.Healthy(2, healthRules())
		v.Cluster.Spec.Backup = model.Backup{Repository: model.Repository{URL: "/b"}, MaxRestoreTime: c.goal}
		v.Cluster.SetBackupState(model.FirstRepository, model.BackupState{
			Backups:  []model.BaseBackup{{ID: "1", Size: goalTiming().Size}},
			Archived: model.RecoveryPoint{LSN: 600 * secondOfWAL},
			Timing:   c.timing,
		})

		var got model.ProblemCode
		status := healthtest.Status(t, v)
		for _, p := range status.Problems {
			got += p.Code
		}
		if got != c.want || (c.timing.Size > 0 && !strings.Contains(status.Backups, "a restore takes about 20m0s")) {
			t.Errorf("goal %s: %q with %q, want %q", c.goal, status.Backups, got, c.want)
		}
	}
}

func TestForecastFindsTheTarget(t *testing.T) {
	f := forecast{series: model.Series{
		Backups:  []model.BaseBackup{{Finished: onDay(1), End: 100}, {Finished: onDay(3), End: 200}},
		Archived: model.RecoveryPoint{Time: onDay(5), LSN: 1000},
	}}
	for target, want := range map[model.Clone]model.LSN{
		{}: 1000, {LSN: 120}: 120, {Time: onDay(2)}: 150, {Time: onDay(4)}: 600, {Time: onDay(6)}: 1000,
	} {
		if got := f.endOf(f.series.Backups[0], target); got != want {
			t.Errorf("%s: ends at %d, want %d", target.DescribeWAL(), got, want)
		}
	}
}

func TestTally(t *testing.T) {
	const segment = 1000
	var counted tally
	reading := walReading{lsn: segment}
	write := func(times int, span model.LSN, bytes, records int64) (from model.LSN) {
		from = reading.lsn
		for range times {
			reading = walReading{reading.lsn + span, reading.bytes + bytes, reading.records + records}
			counted.add(reading, segment, model.WALTally{})
		}
		return from
	}
	expect := func(what string, from model.LSN, span, bytes, records int64) {
		t.Helper()
		want := model.WALAmount{Span: span, Bytes: bytes, Records: records}
		if got := counted.since(from).WALAmount; got != want || len(counted.stretches) > maxStretches {
			t.Errorf("%s: %+v in %d stretches, want %+v", what, got, len(counted.stretches), want)
		}
	}

	write(1, 0, 0, 0)
	expect("switched nearly empty", write(2000, segment, 10, 1), 2_000_000, 20_000, 2000)
	expect("a long statement", write(2, 11*segment, 0, 0), 22_000, 20_000, 100)
	expect("counters are reset", write(1, 400, -20_000, -2000), 400, 400, 2)
	from := write(2, 4*segment, 4*segment, 80)
	expect("busy", from, 8000, 8000, 160)
	expect("a backup between readings", from+2*segment, 6000, 6000, 120)

	stored := counted.since(from)
	counted = tally{}
	counted.add(walReading{lsn: reading.lsn + 8*segment}, segment, stored)
	expect("after a failover", from, 16_000, 16_000, 320)
}

func TestHostTakesOneExtraBackupByDefault(t *testing.T) {
	s := Scheduler{Store: storetest.New(t)}
	var turn sync.Mutex
	var starts sync.WaitGroup
	for cluster, host := range map[string]string{"a": "db1", "b": "db1", "c": "db1", "d": "db2"} {
		i := model.Instance{Name: cluster + "-0", Cluster: cluster, Host: host}
		_, err := server.Commit(t.Context(), s.Store,
			fsm.PutCluster{Cluster: model.Cluster{Name: cluster, Spec: model.ClusterSpec{Instances: 1}}},
			fsm.SetInstances{Cluster: cluster, Put: []model.Instance{i}})
		if err != nil {
			t.Fatal(err)
		}

		op := model.Operation{Cluster: cluster, Kind: model.OpBackup, Mode: model.ModeExtra, Instance: i.Name}
		starts.Go(func() {
			if err := s.startByDefault(t.Context(), op, &turn); err != nil {
				t.Error(err)
			}
		})
	}
	starts.Wait()

	state := s.Store.State()
	if all := state.ActiveOperations(); len(all) != 2 || len(state.ActiveOperationsOf("d")) != 1 {
		t.Errorf("two hosts have started %+v", all)
	}
}
