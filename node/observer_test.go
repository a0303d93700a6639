package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

const boot = 100 * time.Second // the host's clock when a test begins

// advance moves observer time forward by d in timely ticks.
func advance(o *Observer, d time.Duration) {
	for end := o.tracker.LastTick() + d; o.tracker.LastTick() < end; {
		o.tick(o.tracker.LastTick() + ha.TickInterval)
	}
}

func startedObserver() *Observer {
	o := newObserver()
	o.tick(boot)
	return o
}

func runningReport(instance string) ha.Report {
	return ha.Report{Instance: instance, Incarnation: "aaaaaaaa", State: ha.Running}
}

func ageOf(o *Observer, host, instance string) time.Duration {
	_, age := o.report(host, instance, 0)
	return age
}

func TestReportAgeExcludesObserverPauses(t *testing.T) {
	o := startedObserver()
	o.record("one", 1, []ha.Report{runningReport("shop-0")})
	advance(o, time.Second)
	if age := ageOf(o, "one", "shop-0"); age != time.Second {
		t.Fatalf("after a second of silence the age is %s", age)
	}
	o.tick(o.tracker.LastTick() + ha.TickInterval + ha.TickInterval) // late, but within tolerance
	if age := ageOf(o, "one", "shop-0"); age != time.Second+ha.TickInterval+ha.TickInterval {
		t.Fatalf("a slightly late tick was not counted: age = %s", age)
	}
	before := ageOf(o, "one", "shop-0")
	o.tick(o.tracker.LastTick() + time.Minute) // the observer was paused
	if age := ageOf(o, "one", "shop-0"); age != before+ha.TickInterval {
		t.Fatalf("after a pause of the observer, the age has gone from %s to %s", before, age)
	}
	if o.becomeLeader(); ageOf(o, "one", "shop-0") > ha.ContactTimeout-ha.HeartbeatInterval {
		t.Fatalf("age after a Raft election leaves no time for a heartbeat: %s", ageOf(o, "one", "shop-0"))
	}
	if heard, _ := o.Report("one", "shop-0"); heard.Age != before+ha.TickInterval {
		t.Errorf("after a Raft election, the status takes the report for %s old", heard.Age)
	}
}

func TestReportAgeIsPerInstance(t *testing.T) {
	o := startedObserver()
	o.record("one", 1, []ha.Report{runningReport("shop-0"), runningReport("crm-0")})
	advance(o, time.Second)
	o.record("one", 2, []ha.Report{runningReport("crm-0")})
	if age := ageOf(o, "one", "shop-0"); age != time.Second {
		t.Errorf("age of shop-0 = %s, want 1s", age)
	}
	if age := ageOf(o, "one", "crm-0"); age != 0 {
		t.Errorf("age of crm-0 = %s, want 0", age)
	}
	if age := o.Host("one").Age; age != 0 {
		t.Errorf("age of the host = %s, want 0", age)
	}
}

func TestRecordDetectsStateChanges(t *testing.T) {
	o := startedObserver()
	if !o.record("one", 1, []ha.Report{runningReport("shop-0")}) {
		t.Error("the first heartbeat did not count as a change")
	}
	same := runningReport("shop-0")
	same.End.LSN = 500
	same.Replayed = 500
	same.Progress = 7
	same.HealthCheckAge = time.Second
	if o.record("one", 2, []ha.Report{same}) {
		t.Error("WAL progress counted as a change")
	}
	for name, change := range map[string]func(*ha.Report){
		"a failure":      func(r *ha.Report) { r.Failure = "PostgreSQL exited" },
		"a promise":      func(r *ha.Report) { r.Promise = &ha.Promise{Epoch: 2} },
		"a confirmation": func(r *ha.Report) { r.Confirmed = &ha.Confirmation{Epoch: 2, Version: 3} },
		"a promotion":    func(r *ha.Report) { r.Promoted = &ha.Promotion{Epoch: 2} },
		"a probe":        func(r *ha.Report) { r.Probe = &ha.Probe{Answered: true} },
		"a sender":       func(r *ha.Report) { r.Senders = []ha.WALSender{{Incarnation: "bbbbbbbb"}} },
	} {
		o.record("one", 3, []ha.Report{runningReport("shop-0")})
		r := runningReport("shop-0")
		change(&r)
		if !o.record("one", 4, []ha.Report{r}) {
			t.Errorf("%s did not count as a change", name)
		}
	}
}

// The outage keeps growing while the ages that drive decisions stand still.
func TestOutageSurvivesPausesAndLeaderChanges(t *testing.T) {
	o := startedObserver()
	instances := []model.Instance{{Name: "shop-0"}, {Name: "shop-1"}}
	o.record("two", 1, []ha.Report{runningReport("shop-1")})
	if got := o.outage(instances); got != 0 {
		t.Fatalf("outage = %s before any primary was seen", got)
	}
	primary := runningReport("shop-0")
	primary.Primary = true
	primary.Open = true
	o.record("one", 1, []ha.Report{primary})
	advance(o, ha.HeartbeatInterval)
	o.record("one", 2, nil) // a keepalive
	advance(o, time.Second)
	o.tick(o.tracker.LastTick() + 15*time.Second)
	o.becomeLeader()
	o.record("two", 2, []ha.Report{runningReport("shop-1")})
	if got, age := o.outage(instances), ageOf(o, "one", "shop-0"); got != 16*time.Second || age > time.Second {
		t.Errorf("outage = %s with a report age of %s, want 16s", got, age)
	}
}
