package promise

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// AttemptInterval is the time between the starts of two attempts, which may overlap.
const AttemptInterval = 500 * time.Millisecond

// Timeline is what could be seen of one cluster from outside during a scenario. Its lists are ordered by time.
type Timeline struct {
	Began    time.Time // new clients could commit then
	Injected time.Time // when the fault began; zero if there was none
	Reverted time.Time // when the lab first reverted or cloned a host; zero if it has not
	Healed   time.Time // when the lab began to remove it
	Ended    time.Time

	Attempts   []Attempt
	Samples    []Sample
	Deliveries []Delivery
	Events     []model.Event // of the cluster, the hosts and the installation
	Notes      []Note

	Predictions []Prediction
}

// Attempt is the outcome of opening a connection and committing a row.
type Attempt struct {
	At    time.Time // when it ended
	Error string    // empty if it succeeded
}

// Sample is one server's answer to a request for the status.
type Sample struct {
	At       time.Time // when the request ended
	Server   string
	Error    string // empty if there was an answer
	Health   api.Level
	Problems []api.Problem
	Activity []api.Problem
}

func (s Sample) String() string {
	if s.Error != "" {
		return "no answer: " + s.Error
	}
	if len(s.Problems) == 0 && len(s.Activity) > 0 {
		return fmt.Sprintf("%s, while %s", s.Health, s.Activity[0].Message)
	}
	if len(s.Problems) == 0 {
		return string(s.Health)
	}
	return fmt.Sprintf("%s %v: %s", s.Health, s.codes(), s.Problems[0].Message)
}

func (s Sample) codes() (all []model.ProblemCode) {
	for _, p := range s.Problems {
		all = append(all, p.Code)
	}
	return all
}

// Delivery is an event that a webhook has received.
type Delivery struct {
	At    time.Time
	Event model.Event
}

// Note is a remark for the reader of a timeline.
type Note struct {
	At   time.Time
	Text string
}

// outage runs from when the next attempt should have succeeded until one did.
type outage struct{ began, ended time.Time }

func (o outage) length() time.Duration { return o.ended.Sub(o.began) }

// outages omits delays that are too short to tell from a slow login.
func (t Timeline) outages() (all []outage) {
	last := t.Began
	for _, a := range slices.Concat(t.Attempts, []Attempt{{At: t.Ended}}) {
		if a.Error != "" {
			continue
		}
		o := outage{began: last.Add(AttemptInterval), ended: a.At}
		if o.length() > AttemptInterval {
			all = append(all, o)
		}
		last = a.At
	}
	return all
}

// LongestOutage returns the longest time for which no new client could commit, to within AttemptInterval.
func (t Timeline) LongestOutage() (longest time.Duration) {
	for _, o := range t.outages() {
		longest = max(longest, o.length())
	}
	return longest
}

// clock formats a time as the hosts' logs do.
func clock(at time.Time) string { return at.UTC().Format("15:04:05.000") }

// String returns a line for each change, with the time of day and the seconds since the fault began.
func (t Timeline) String() string {
	lines := slices.Concat(t.Notes, t.changes())
	for _, e := range t.Events {
		lines = append(lines, Note{e.At, fmt.Sprintf("event    %s %s: %s", e.Severity, e.Kind, e.Message)})
	}
	for _, d := range t.Deliveries {
		lines = append(lines, Note{d.At, fmt.Sprintf("webhook  %s %s %s", d.Event.Severity, d.Event.Kind, d.Event.Code)})
	}
	for _, o := range t.outages() {
		lines = append(lines, Note{o.ended, fmt.Sprintf("client   outage of %.1f s", o.length().Seconds())})
	}

	origin := t.Began
	if !t.Injected.IsZero() {
		origin = t.Injected
		lines = append(lines, Note{t.Injected, "FAULT"}, Note{t.Healed, "HEAL"})
	}
	slices.SortStableFunc(lines, func(a, b Note) int { return a.At.Compare(b.At) })

	var text strings.Builder
	for _, line := range lines {
		fmt.Fprintf(&text, "%s %+6.1f  %s\n",
			clock(line.At), line.At.Sub(origin).Seconds(), strings.ReplaceAll(line.Text, "\n", " "))
	}
	return text.String()
}

// changes describes the attempts and samples that differ from their predecessors.
func (t Timeline) changes() (lines []Note) {
	failure := ""
	for _, a := range t.Attempts {
		if a.Error != "" && a.Error != failure {
			lines = append(lines, Note{a.At, "client   " + a.Error})
		}
		failure = a.Error
	}

	states := map[string]string{}
	for _, s := range t.Samples {
		state := fmt.Sprint(s.Health, s.codes(), len(s.Activity) > 0)
		if state != states[s.Server] {
			lines = append(lines, Note{s.At, fmt.Sprintf("status   %s: %s", s.Server, s)})
		}
		states[s.Server] = state
	}
	return lines
}
