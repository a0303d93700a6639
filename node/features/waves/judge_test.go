package waves

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/pgview"
)

func repeated(n int, m minute) (all []minute) {
	for range n {
		all = append(all, m)
	}
	return all
}

func TestJudge(t *testing.T) {
	busy := minute{commits: 600, rollbacks: 3}
	tests := []struct {
		name      string
		usual     minute
		after     []minute
		unchanged []minute // the last minutes of three other clusters
		want      string   // in the evidence
		tested    bool
	}{
		{name: "as before", usual: busy, after: repeated(5, busy), tested: true},
		{name: "idle", after: repeated(5, minute{})},
		{name: "too short", usual: busy, after: []minute{{ended: 500}}},
		{name: "one bad minute", usual: busy, after: []minute{busy, busy, {ended: 500}}, tested: true},
		{
			name: "sessions end", usual: busy, after: repeated(2, minute{commits: 600, ended: 40}),
			want: "ends 40 sessions a minute", tested: true,
		},
		{
			name: "they have always ended", usual: minute{commits: 600, ended: 30},
			after: repeated(3, minute{commits: 600, ended: 40}), tested: true,
		},
		{
			name: "transactions fail", usual: busy, after: repeated(3, minute{commits: 300, rollbacks: 300}),
			want: "50% of the transactions roll back", tested: true,
		},
		{
			name: "a driver rolls back each read", usual: minute{commits: 300, rollbacks: 300},
			after: repeated(3, minute{commits: 280, rollbacks: 320}), tested: true,
		},
		{name: "commits cease", usual: busy, after: repeated(3, minute{}), want: "0 commits a minute"},
		{name: "they cease everywhere", usual: busy, after: repeated(3, minute{}), unchanged: repeated(3, minute{})},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			other := observation{usual: repeated(60, busy), after: test.unchanged}
			changed := map[string]observation{"shop": {usual: repeated(60, test.usual), after: test.after}}
			evidence, tested := judge(changed, []observation{other, other, other})
			if (len(evidence) > 0) != (test.want != "") || !strings.Contains(fmt.Sprint(evidence), test.want) {
				t.Errorf("the evidence is %v, want %q", evidence, test.want)
			}
			if tested != test.tested {
				t.Errorf("tested is %t", tested)
			}
		})
	}
}

// workload is an application with a daily cycle, noise, and batch jobs, some of which fail or are killed.
type workload struct {
	seed                      uint64
	commits, swing, peak      float64 // mean a minute; share by which it swings in a day; minute of the day
	rollbackShare, endedShare float64
	jobs                      []batchJob
}

type batchJob struct {
	every, offset, length int // minutes
	adds                  minute
}

func newWorkload(r *rand.Rand) workload {
	w := workload{
		seed: r.Uint64(), commits: math.Pow(10, 5*r.Float64()), swing: 0.95 * r.Float64(), peak: 1440 * r.Float64(),
		rollbackShare: math.Pow(10, -1-3*r.Float64()), endedShare: math.Pow(10, -3-3*r.Float64()),
	}
	for range r.IntN(4) {
		every := []int{15, 60, 60, 360, 1440, 1440}[r.IntN(6)]
		job := batchJob{every: every, offset: r.IntN(every), length: 1 + r.IntN(every/6)}
		job.adds.commits = w.commits * 20 * r.Float64()
		if r.IntN(4) == 0 {
			job.adds.rollbacks = job.adds.commits * r.Float64()
		}
		if r.IntN(4) == 0 {
			job.adds.ended = 20 * r.Float64()
		}
		w.jobs = append(w.jobs, job)
	}
	return w
}

func (w workload) at(n int) minute {
	r := rand.New(rand.NewPCG(w.seed, uint64(n)))
	noisy := func(mean float64) float64 {
		return math.Round(max(0, mean*math.Exp(0.2*r.NormFloat64())+math.Sqrt(mean)*r.NormFloat64()))
	}

	level := w.commits * (1 + w.swing*math.Cos(2*math.Pi*(float64(n)-w.peak)/1440))
	m := minute{commits: level, rollbacks: level * w.rollbackShare, ended: level * w.endedShare}
	for _, job := range w.jobs {
		late := rand.New(rand.NewPCG(w.seed, uint64((n+job.offset)/job.every))).IntN(1 + job.every/100)
		if since := (n+job.offset)%job.every - late; since >= 0 && since < job.length {
			m = minute{m.commits + job.adds.commits, m.rollbacks + job.adds.rollbacks, m.ended + job.adds.ended}
		}
	}
	return minute{noisy(m.commits), noisy(m.rollbacks), noisy(m.ended)}
}

// workloads implements Applications, by cluster.
type workloads map[string]func(minuteOfEpoch int) minute

func (all workloads) Load(_ context.Context, cluster string, query url.Values) (pgview.Load, error) {
	from, _ := time.Parse(time.RFC3339, query.Get("from"))
	to, _ := time.Parse(time.RFC3339, query.Get("to"))
	load := pgview.Load{StepMs: time.Minute.Milliseconds()}
	for at := from.Truncate(time.Minute); at.Before(to); at = at.Add(time.Minute) {
		m := all[cluster](int(at.Unix() / 60))
		load.Points = append(load.Points, pgview.LoadPoint{
			Time: at, Transactions: new(m.transactions() / 60), Rollbacks: new(m.rollbacks / 60),
			EndedSessions: new(m.ended / 60),
		})
	}
	return load, nil
}

func (workloads) Clients(context.Context, string) (api.Clients, error) { return api.Clients{}, nil }

// halts reports whether a rollout to 30 clusters, in waves of 1, 5 and 24 that are watched for 10 minutes, halts. It
// takes no credit from unchanged clusters. harm changes the minutes of a cluster that has the change.
func halts(t *testing.T, seed uint64, harm func(minute) minute) (wave int) {
	random := rand.New(rand.NewPCG(seed, 0))
	began := time.Date(2030, 1, 2, 0, 0, random.IntN(86400), 0, time.UTC)
	for n, size := range []int{1, 5, 24} {
		applications := workloads{}
		for c := range size {
			w := newWorkload(random)
			applications[fmt.Sprint(c)] = func(at int) minute {
				if int64(at) > began.Unix()/60 {
					return harm(w.at(at))
				}
				return w.at(at)
			}
		}

		r := runner{Deps: Deps{Applications: applications}}
		for waited := range 10 {
			changed := map[string]observation{}
			for name := range applications {
				o, err := r.observe(t.Context(), name, began, began, began.Add(time.Duration(waited+1)*time.Minute))
				if err != nil {
					t.Fatal(err)
				}
				changed[name] = o
			}
			if evidence, _ := judge(changed, nil); len(evidence) > 0 {
				return n + 1
			}
		}
		began = began.Add(10 * time.Minute)
	}
	return 0
}

func TestHarmlessRolloutsRarelyHalt(t *testing.T) {
	const seeds = 200
	halted := 0
	for seed := range uint64(seeds) {
		if halts(t, seed, func(m minute) minute { return m }) > 0 {
			halted++
		}
	}
	t.Logf("%d of %d have halted", halted, seeds)
	if halted > seeds*2/100 {
		t.Error("that is more than 2%")
	}
}

func TestHarmfulRolloutsHalt(t *testing.T) {
	const seeds = 200
	byWave := map[int]int{}
	for seed := range uint64(seeds) {
		byWave[halts(t, seed, func(m minute) minute { // a fifth of the transactions pause for too long
			return minute{commits: 0.8 * m.commits, rollbacks: m.rollbacks + 0.2*m.commits, ended: m.ended + 0.2*m.commits}
		})]++
	}
	t.Logf("halts by wave: %v", byWave)
	if byWave[1] < seeds*2/3 || byWave[1]+byWave[2] < seeds*99/100 { // some applications are all but idle
		t.Error("too many have got far")
	}
}
