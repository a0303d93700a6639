package health_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/health"
)

func TestOverloadIsNamedOnceAndIsNoProblem(t *testing.T) {
	status := health.InstallationStatus(health.Installation{Hosts: []health.Host{
		{Host: model.Host{Name: "db1"}, Status: ha.HostStatus{State: model.HostUp}},
		{Host: model.Host{Name: "db2"}, Status: ha.HostStatus{State: model.HostUp, Overloaded: true}},
	}})

	if len(status.Notes) != 1 || !strings.HasPrefix(status.Notes[0], "host db2 is overloaded") {
		t.Errorf("the notes are %q", status.Notes)
	}
	if status.Health != api.LevelHealthy || len(status.Problems) > 0 {
		t.Errorf("the installation is %s: %+v", status.Health, status.Problems)
	}
}
