package health_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

// unrouted gives each instance the networks that its host cannot reach.
func unrouted(v *health.View, networks ...[]string) {
	for n := range v.Live {
		v.Live[n].Readiness = model.Readiness{Networks: 1, Unrouted: networks[n]}
	}
}

func TestHealthyMeansReady(t *testing.T) {
	a := []string{"10.8.0.0/16"}
	b := []string{"10.9.0.0/16"}
	login := []model.LoginFault{{To: healthtest.Incarnation(3), Error: "rejected"}}
	for name, c := range map[string]struct {
		change  func(*health.View)
		health  api.Level
		first   model.ProblemCode
		command string
	}{
		"no start": {
			func(v *health.View) { v.Live[0].Readiness.StartError = "x" }, api.LevelDegraded, "instance-cannot-start", "",
		},
		"no login": {
			func(v *health.View) { v.Live[1].Readiness.Logins = login }, api.LevelDegraded, "instance-cannot-follow", "",
		},
		"no login to an instance that is down": {func(v *health.View) {
			v.Live[1].Readiness.Logins = login
			healthtest.StopHeartbeats(v, 3)
		}, api.LevelDegraded, "standby-unreachable", ""},
		"outage for a missing package": {func(v *health.View) {
			healthtest.Recruit(v)
			healthtest.StopHeartbeats(v, 1)
			for n := 1; n <= 2; n++ {
				v.Live[n].State = api.StateFailed
				v.Live[n].Readiness.PromotionError = "binary not found"
			}
		}, api.LevelDown, "standby-cannot-take-over", ""},
		"primary without a route": {
			func(v *health.View) { unrouted(v, a, a, nil) }, api.LevelDown, "primary-no-route", "pgctl switchover shop",
		},
		"standby without a route": {
			func(v *health.View) { unrouted(v, nil, a, nil) }, api.LevelDegraded, "standby-no-route", "",
		},
		"a network that no host reaches": {func(v *health.View) { unrouted(v, a, a, a) }, api.LevelHealthy, "", ""},
		"each site reaches its own":      {func(v *health.View) { unrouted(v, a, b, b) }, api.LevelHealthy, "", ""},
		"a network that is new to one host": {func(v *health.View) {
			unrouted(v, a, nil, nil)
			v.Live[0].Readiness.Networks = 2
		}, api.LevelHealthy, "", ""},
		"partition": {func(v *health.View) {
			v.Live[1].Streaming = false
			v.Live[1].UpstreamUnreachable = true
		}, api.LevelDegraded, "hosts-partitioned", ""},
	} {
		v := healthtest.Healthy(3)
		c.change(&v)
		status := healthtest.Status(t, v)

		var first api.Problem
		if len(status.Problems) > 0 {
			first = status.Problems[0]
		}
		if status.Health != c.health || first.Code != c.first || first.Command != c.command {
			t.Errorf("%s: %s: %+v", name, status.Health, status.Problems)
		}
	}
}

func TestStatusTellsTheReasonOfTheController(t *testing.T) {
	v := healthtest.Healthy(3)
	v.Waiting = "the host answers"
	if got := healthtest.Status(t, v).Waiting; got != "" {
		t.Errorf("a healthy cluster waits for %q", got)
	}

	healthtest.StopHeartbeats(&v, 1)
	if got := healthtest.Status(t, v).Waiting; got != v.Waiting {
		t.Errorf("got %q", got)
	}
}

func TestInstallationStatus(t *testing.T) {
	silent := ha.HostStatus{State: model.HostUnreachable, Age: 7 * time.Minute}
	for name, c := range map[string]struct {
		change func(*health.Installation)
		health api.Level
		code   model.ProblemCode
		reason string
	}{
		"all well": {func(*health.Installation) {}, api.LevelHealthy, "", ""},
		"dead server": {
			func(v *health.Installation) { v.Hosts[2].Status = silent },
			api.LevelDegraded, "raft-server-unreachable", "the loss of another would stop",
		},
		"closed Raft port": {
			func(v *health.Installation) { v.Hosts[2].RaftSilence = time.Minute },
			api.LevelDegraded, "raft-server-unreachable", "has not answered the Raft leader",
		},
		"stalled disk": {func(v *health.Installation) {
			v.Hosts[2].RaftSilence = time.Minute
			v.Hosts[2].Status.DiskFaults = model.DiskFaults{{State: model.DiskStalled}}
		}, api.LevelDegraded, "raft-server-unreachable", "the disk of host c has stalled"},
		"two dead servers": {func(v *health.Installation) {
			v.Hosts[1].Status = silent
			v.Hosts[2].Status = silent
		}, api.LevelDegraded, "quorum-lost", "1 of 3"},
		"replaced server": {
			func(v *health.Installation) { v.Hosts[2].Server = false },
			api.LevelDegraded, "raft-server-missing", "the loss of either",
		},
		"only two hosts": {func(v *health.Installation) { v.Hosts = v.Hosts[:2] }, api.LevelHealthy, "", ""},
		"no leader": {
			func(v *health.Installation) { v.Leaderless = time.Minute }, api.LevelDegraded, "quorum-lost", "1m0s",
		},
		"dead agent": {
			func(v *health.Installation) { v.Hosts[3].Status = silent }, api.LevelHealthy, "host-unreachable", "7m0s",
		},
	} {
		var v health.Installation
		for n, host := range []string{"a", "b", "c", "d"} {
			v.Hosts = append(v.Hosts, health.Host{Host: model.Host{Name: host, Server: n < 3}})
		}
		c.change(&v)
		status := health.InstallationStatus(v)

		var first api.Problem
		if len(status.Problems) > 0 {
			first = status.Problems[0]
		}
		complete := first.Code == "" || (first.Runbook != "" && first.Severity == model.SeverityWarning)
		if status.Health != c.health || first.Code != c.code || !strings.Contains(first.Reason, c.reason) || !complete {
			t.Errorf("%s: %s: %+v", name, status.Health, status.Problems)
		}
	}
}
