package promise

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

const cause = "disk-stalled"

func second(n int) time.Time { return time.Unix(int64(n), 0) }

// incident has an outage from second 10 to 40, which pgctl reports as promised. Sample n is that of second n.
type incident struct {
	Timeline
	Fault
}

func newIncident() *incident {
	i := &incident{
		Timeline{Began: second(0), Injected: second(10), Healed: second(35), Ended: second(60)},
		Fault{Causes: []model.ProblemCode{cause}},
	}
	i.failBetween(10, 40)
	for n := range 60 {
		s := Sample{At: second(n), Server: "h1", Health: api.LevelHealthy}
		if n >= 19 && n < 40 {
			s.Health = api.LevelDown
			s.Problems = []api.Problem{{Code: cause, Message: "the disk is stalled"}}
		}
		i.Samples = append(i.Samples, s)
	}

	alarm := model.Event{At: second(18), Severity: model.SeverityError, Kind: model.EventProblemBegan, Code: cause}
	i.Deliveries = []Delivery{{At: second(19), Event: alarm}}
	i.Events = []model.Event{alarm, {At: second(42), Kind: model.EventOutageEnded, OutageMs: 28_100}}
	return i
}

func (i *incident) failBetween(from, until int) {
	i.Attempts = nil
	for at := i.Began; at.Before(i.Ended); at = at.Add(AttemptInterval) {
		a := Attempt{At: at}
		if !at.Before(second(from)) && at.Before(second(until)) {
			a.Error = "timeout"
		}
		i.Attempts = append(i.Attempts, a)
	}
}

func (i *incident) succeedBetween(from, until int) {
	for n, a := range i.Attempts {
		if !a.At.Before(second(from)) && a.At.Before(second(until)) {
			i.Attempts[n].Error = ""
		}
	}
}

func (i *incident) silenceServers(from int) {
	for n := from; n < len(i.Samples); n++ {
		i.Samples[n] = Sample{At: second(n), Error: "timeout"}
	}
}

func TestCheck(t *testing.T) {
	symptomFirst := []api.Problem{{Code: "election-running"}, {Code: cause}}
	for _, test := range []struct {
		name   string
		broken string // the only promise that is
		change func(*incident)
	}{
		{"as promised", "", func(*incident) {}},
		{"healthy once", "H1", func(i *incident) { i.Samples[20].Health = api.LevelHealthy }},
		{"healthy while recovering", "H1", func(i *incident) { i.Samples[37].Health = api.LevelHealthy }},
		{"symptom first", "H1", func(i *incident) { i.Samples[30].Problems = symptomFirst }},
		{"symptom first while recovering", "", func(i *incident) { i.Samples[37].Problems = symptomFirst }},
		{"no cause declared", "H1", func(i *incident) { i.Causes = nil }},
		{"no answer", "H1", func(i *incident) { i.silenceServers(10) }},
		{"no webhook", "H1", func(i *incident) { i.Deliveries = nil }},
		{"late webhook", "H1", func(i *incident) { i.Deliveries[0].At = second(21) }},
		{"webhook without alarm", "H1", func(i *incident) { i.Deliveries[0].Event.Severity = model.SeverityInfo }},
		{"early webhook", "", func(i *incident) { i.Deliveries[0].Event.At = second(5) }},
		{"early webhook about something else", "H1", func(i *incident) {
			i.Deliveries[0].Event.At = second(5)
			i.Deliveries[0].Event.Code = "backup-failed"
		}},
		{"silence about a short outage", "", func(i *incident) {
			i.failBetween(10, 14)
			i.Deliveries = nil
			i.Events = nil
		}},
		{"silence without a quorum", "", func(i *incident) {
			i.NoQuorum = true
			i.silenceServers(10)
			i.Deliveries = nil
			i.Events = nil
		}},
		{"healthy without a quorum", "H1", func(i *incident) {
			i.NoQuorum = true
			i.Samples[20].Health = api.LevelHealthy
		}},
		{"no recovery", "H2", func(i *incident) {
			i.Ended = second(40)
			i.failBetween(10, 40)
		}},
		{"problem before the fault", "H3", func(i *incident) { i.Samples[5].Problems = symptomFirst }},
		{"error before the fault", "H3", func(i *incident) { i.Events[0].At = second(5) }},
		{"no fault", "H3", func(i *incident) { i.Injected = time.Time{} }},
		{"nothing observed", "H3", func(i *incident) {
			i.NoQuorum = true
			i.silenceServers(0)
		}},
		{"promised failover that never came", "H5", func(i *incident) {
			loss := api.ClusterLoss{Outcome: api.LossFailsOver, NewPrimary: &api.InstanceRef{Instance: "shop-1"}}
			i.Predictions = []Prediction{{Loss: loss}}
		}},
		{"failover that was ruled out", "H5", func(i *incident) {
			i.Predictions = []Prediction{{Loss: api.ClusterLoss{Outcome: api.LossStops}, Successor: "shop-1"}}
		}},
		{"revert that never was", "H6", func(i *incident) {
			i.Samples[50].Problems = []api.Problem{{Code: "instance-reverted"}}
		}},
		{"event before the revert", "H6", func(i *incident) {
			i.Reverted = second(45)
			i.Events[1].Code = "instance-reverted"
		}},
		{"revert that was", "", func(i *incident) {
			i.Reverted = second(10)
			i.Samples[50].Problems = []api.Problem{{Code: "instance-reverted"}}
		}},
		{"understated", "H4", func(i *incident) { i.Events[1].OutageMs = 27_900 }},
		{"overstated", "H4", func(i *incident) { i.Events[1].OutageMs = 32_100 }},
		{"two outages with a respite", "", func(i *incident) {
			i.succeedBetween(38, 39)
			i.Events[1].OutageMs = 31_500
		}},
		{"two outages as one", "H4", func(i *incident) {
			i.failBetween(10, 42)
			i.succeedBetween(38, 41)
			i.Events[1].OutageMs = 31_500
		}},
		{"invented", "H4", func(i *incident) { i.failBetween(0, 0) }},
		{"unreported", "H4", func(i *incident) {
			i.failBetween(10, 15)
			i.Events = nil
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			i := newIncident()
			test.change(i)

			err := Check(i.Timeline, i.Fault)
			if (err == nil) != (test.broken == "") {
				t.Fatalf("got %v, want %q to be broken", err, test.broken)
			}
			if err != nil && (!strings.HasPrefix(err.Error(), test.broken) || strings.Contains(err.Error(), "\n")) {
				t.Errorf("got %v, want only %s to be broken", err, test.broken)
			}
		})
	}
}

func TestTimelineShowsChanges(t *testing.T) {
	const want = `00:00:00.000  -10.0  status   h1: healthy
00:00:10.000   +0.0  client   timeout
00:00:10.000   +0.0  FAULT
00:00:19.000   +9.0  status   h1: down [disk-stalled]: the disk is stalled
00:00:19.000   +9.0  webhook  error problem.began disk-stalled
00:00:35.000  +25.0  HEAL
00:00:40.000  +30.0  status   h1: healthy
00:00:40.000  +30.0  client   outage of 30.0 s
`
	i := newIncident()
	i.Events = nil
	if got := i.String(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
