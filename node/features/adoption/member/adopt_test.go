package member

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func runStep(r Request, step model.OwnerChangeStep) (result Result, err error) {
	r.Cluster.Status.OwnerChange.Step = step
	err = Run(context.Background(), r, func(reported Result) { result = reported }) // also in a cleanup
	return result, err
}

// complete runs each step twice, as a host does that has failed before its report. It returns the last result.
func complete(t *testing.T, r Request, steps ...model.OwnerChangeStep) (result Result) {
	t.Helper()
	for _, step := range steps {
		for range 2 {
			var err error
			result, err = runStep(r, step)
			if err != nil {
				t.Fatalf("step %s on %s: %v", step, r.Host, err)
			}
		}
	}
	return result
}

// adoptionOf returns the request of each server's host. The plan has the first as the primary.
func adoptionOf(t *testing.T, servers ...*pgtest.Server) []Request {
	systemID := servers[0].SQL("select system_identifier from pg_control_system()")
	change := &model.OwnerChange{Kind: model.OpAdopt}
	status := model.Status{OwnerChange: change, FormerOwner: &model.FormerOwner{SystemID: systemID, Timeline: 1}}

	var requests []Request
	for n, s := range servers {
		m := model.Member{Host: fmt.Sprint("db", n), DataDir: s.Data, ConfigFile: s.Data + "/postgresql.conf"}
		change.Members = append(change.Members, m)
		requests = append(requests, Request{
			Cluster:    model.Cluster{Name: "shop", Status: status},
			Host:       m.Host,
			RecordFile: t.TempDir() + "/adopted/shop.json",
			Bin:        s.Version.Bin,
			User:       foreign.User{Credential: pgtest.Credential(t)},
		})
	}
	return requests
}

func startPair(t *testing.T) (primary, standby *pgtest.Server) {
	primary = pgtest.Start(t, pgtest.Options{})
	standby = primary.StartStandby()
	eventually.True(t, "the standby streams", func() bool {
		return standby.SQL("select status from pg_stat_wal_receiver") == "streaming"
	})
	return primary, standby
}

func TestMembersStopAtTheSameCheckpoint(t *testing.T) {
	primary, standby := startPair(t)
	requests := adoptionOf(t, primary, standby)
	for _, r := range requests {
		complete(t, r, model.StepPrepare, model.StepPause, model.StepDisable)
	}
	primary.SQL("create table last_commit ()")

	first := complete(t, requests[0], model.StepStopPrimary)
	requests[1].Cluster.Status.OwnerChange.Members[0].Checkpoint = first.Checkpoint
	second := complete(t, requests[1], model.StepStopStandbys)
	if !first.HasPrimary || first.Checkpoint == 0 || second != (Result{Checkpoint: first.Checkpoint}) {
		t.Errorf("the primary reports %+v, and the standby %+v", first, second)
	}
}

func TestOutdatedPlanIsRefused(t *testing.T) {
	primary, standby := startPair(t)
	refuses := func(r Request, want string) {
		t.Helper()
		if _, err := runStep(r, model.StepPrepare); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	for _, swapped := range adoptionOf(t, standby, primary) {
		refuses(swapped, "primary has changed")
	}
	r := adoptionOf(t, primary)[0]
	r.Cluster.Status.FormerOwner.Timeline = 2
	refuses(r, "primary has changed")
	r.Cluster.Status.FormerOwner.SystemID = "7"
	refuses(r, "system identifier")
	if primary.SQL(hasAgentRoleSQL) != "f" {
		t.Error("a refused adoption has created a role")
	}

	r = adoptionOf(t, primary, standby)[1]
	primary.Stop()
	eventually.True(t, "the standby notices", func() bool {
		return standby.SQL("select status from pg_stat_wal_receiver") != "streaming"
	})
	refuses(r, "not streaming")
}

func TestCrashedPrimaryIsNotAdopted(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{})
	r := adoptionOf(t, s)[0]
	complete(t, r, model.StepPrepare)

	s.Kill()
	if _, err := runStep(r, model.StepStopPrimary); !strings.Contains(fmt.Sprint(err), "in production") {
		t.Errorf("got %v, want the state of a crashed server", err)
	}
}

func TestRevertStartsTheServerAsItRan(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{Settings: []string{"work_mem=7MB"}})
	r := adoptionOf(t, s)[0]
	complete(t, r, model.StepPrepare, model.StepStopPrimary)

	_, err := runStep(r, model.StepRevert)
	must(t, err)
	t.Cleanup(func() { complete(t, r, model.StepStopPrimary) }) // s does not know the new postmaster
	eventually.NoError(t, "the server runs again", func() error { return s.Command("pg_isready").Run() })

	complete(t, r, model.StepRevert, model.StepResume)
	if s.SQL("show work_mem") != "7MB" || s.SQL(hasAgentRoleSQL) != "f" {
		t.Error("the server has lost its arguments, or has kept pgctl's role")
	}
}
