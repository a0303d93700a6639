package scenario

import (
	"cmp"
	"iter"
	"slices"
	"sync"

	"github.com/pgctl/pgctl/lab/hosts"
)

// Layout is the kind of lab that a scenario needs. The zero value is that of docs/getting-started/production.md.
type Layout struct {
	sixHosts   bool
	fileSystem hosts.FileSystem // empty if any will do
}

// Layout returns the kind of lab that s needs.
func (s Scenario) Layout() Layout {
	return Layout{sixHosts: s.placement != asInProduction, fileSystem: s.fileSystem}
}

// Config describes such a lab, which needs Install once it is up.
func (l Layout) Config(name string, preferred hosts.FileSystem) hosts.Config {
	fileSystem := cmp.Or(l.fileSystem, preferred, hosts.XFS)
	if l.sixHosts {
		return hosts.Config{Name: name, Sites: []int{2, 2, 2}, FileSystem: fileSystem}
	}
	return hosts.Config{Name: name, Sites: []int{3}, Bare: true, FileSystem: fileSystem}
}

// setup is what must be built before a scenario, unless the previous one has left it.
type setup struct {
	layout  Layout
	cluster clusterSpec
}

func (s Scenario) setup() setup {
	return setup{s.Layout(), clusterSpec{
		placement:  s.placement,
		size:       cmp.Or(s.size, 3),
		settings:   s.settings,
		durability: s.durability,
		extra:      s.extra,
		extraPgctl: s.extraPgctl,
	}}
}

// Queue spreads scenarios over labs that run concurrently, so that few labs and clusters have to be built.
type Queue struct {
	machine sync.RWMutex // a heavy scenario holds it exclusively

	mu      sync.Mutex
	waiting []Scenario
	built   map[setup]bool
}

// NewQueue returns a queue of the given scenarios.
func NewQueue(list []Scenario) *Queue {
	return &Queue{waiting: slices.Clone(list), built: map[setup]bool{}}
}

// Share yields the scenarios for one lab until none is left. The body of the loop must run each to its end.
func (q *Queue) Share() iter.Seq[Scenario] {
	return func(yield func(Scenario) bool) {
		var current setup
		for {
			s, ok := q.take(current)
			if !ok || !q.admit(s, yield) {
				return
			}
			current = s.setup()
		}
	}
}

func (q *Queue) admit(s Scenario, run func(Scenario) bool) bool {
	lock := q.machine.RLocker()
	if s.heavy {
		lock = &q.machine
	}
	lock.Lock()
	defer lock.Unlock()
	return run(s)
}

func (q *Queue) take(current setup) (Scenario, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		return Scenario{}, false
	}

	best := 0
	for i, s := range q.waiting {
		if q.rank(s, current) < q.rank(q.waiting[best], current) {
			best = i
		}
	}

	s := q.waiting[best]
	q.waiting = slices.Delete(q.waiting, best, best+1)
	q.built[s.setup()] = true
	return s, true
}

// rank is lowest for what a lab should run next. It helps with another lab's setup only when no new one is left.
func (q *Queue) rank(s Scenario, current setup) int {
	switch {
	case s.heavy:
		return 5
	case s.setup() == current:
		return 0
	case !q.built[s.setup()] && s.Layout() == current.layout:
		return 1
	case !q.built[s.setup()]:
		return 2
	case s.Layout() == current.layout:
		return 3
	}
	return 4
}

// reusesCluster reports whether s can run on a used cluster with the defaults, and leaves that fit for another.
func (s Scenario) reusesCluster() bool {
	return s.setup() == (Scenario{}).setup() && !s.fresh && !s.spoils
}
