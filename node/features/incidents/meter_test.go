package incidents

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// A script has one letter for each sample:
//
//	.  clients are served
//	?  the cluster is not down, but the primary has shown no life since the last "." or "D"
//	D  the cluster is down
//	!  the cluster is down, and a standby has tried the silent primary in vain
//	p  a switchover is being prepared
//	N  clients are served by a new primary
func TestMeter(t *testing.T) {
	for name, test := range map[string]struct {
		script string
		want   []string
	}{
		"a lasting outage":           {"..DDDDDDDDDDDD...", []string{"outage.began 0", "outage.ended 6300"}},
		"noticed late":               {"..????DD...", []string{"outage.ended 3300"}},
		"a failover between samples": {"..?????N..", []string{"outage.ended 2800"}},
		"blocked after the opening":  {"..DD????DD...", []string{"outage.ended 4300"}},
		"two outages":                {"..DDDD..DDDDD..", []string{"outage.ended 2300", "outage.ended 2800"}},
		"a switchover":               {"..DN...", nil},
		"a long preparation":         {"..ppppppppDN...", nil},
		"a switchover as the remedy": {"..DDDDppppDN...", []string{"outage.ended 4800"}},
		"a daemon restarts":          {"..????????????D...", nil},
		"a freeze, seen once":        {"..???????!...", []string{"outage.ended 4300"}},
		"the beginning is unknown":   {"DDDDDDDDDDDD...", nil},
	} {
		var m meter
		var got []string
		s := sample{at: time.Hour, cause: api.Problem{Code: "x"}}
		for _, letter := range test.script {
			s.at += busyInterval
			s.down = letter == 'D' || letter == '!'
			s.unanswered = letter == '!'
			s.preparing = letter == 'p'
			s.doubt += busyInterval
			if letter != '?' && letter != '!' {
				s.doubt = 0
			}
			if letter == 'N' {
				s.epoch++
			}

			due := m.add(s)
			if due != nil {
				got = append(got, fmt.Sprint(due.event.Kind, " ", due.event.OutageMs))
			}
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

// On a busy host, the first report of a wait can already be the one that makes the cluster count as down.
func TestOutageIncludesTheWaitThatProvesIt(t *testing.T) {
	for code, waited := range map[model.ProblemCode]time.Duration{
		"catalog-locked": 5 * time.Second,
		"logins-slow":    model.BlockedAfter,
	} {
		primary := api.LiveStatus{Instance: "orders-0"}
		if code == "catalog-locked" {
			primary.Access.Lock.WaitedMs = waited.Milliseconds()
		}
		status := api.ClusterStatus{Health: api.LevelDown, Problems: []api.Problem{{Code: code, Instance: "orders-0"}}}
		s := sampleOf(status, &model.Leadership{}, []api.LiveStatus{primary})
		s.at = time.Hour + busyInterval

		var m meter
		m.add(sample{at: time.Hour})
		m.add(s)
		if age := s.at - m.outage.began; age < waited {
			t.Errorf("%s: the outage is dated %s before it was noticed, after a wait of %s", code, age, waited)
		}
	}
}
