package passwords

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
)

func TestLoginMustWorkAtOnce(t *testing.T) {
	for line, works := range map[string]bool{
		"hostssl all all all md5":      true,
		"hostssl all +app all md5":     true,
		"hostssl all app,+app all md5": true,
		"hostssl all other all reject": true,
		"hostssl all app all md5":      false,
		"hostssl all app all reject":   false,
		"hostssl sameuser all all md5": false,
	} {
		c := &model.Cluster{Spec: model.ClusterSpec{Users: map[string][]string{"app": nil}, HBA: []string{line}}}
		if err := obstacleToLogin(c, "app"); (err == nil) != works {
			t.Errorf("%s: %v", line, err)
		}
	}

	c := &model.Cluster{Spec: model.ClusterSpec{Users: map[string][]string{"cdc": {"REPLICATION"}}}}
	if obstacleToLogin(c, "cdc") == nil {
		t.Error("a login would lack REPLICATION")
	}
}

func TestRetirementWaitsForClients(t *testing.T) {
	rotated := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	seen := func(role string, minutes time.Duration, sessions int) api.Client {
		return api.Client{
			Application: api.Application{Name: "billing", Role: role}, Sessions: sessions,
			LastSeen: rotated.Add(minutes * time.Minute),
		}
	}
	retirement := secrets.Rotated{
		RoleRotation: api.RoleRotation{Role: "app", Login: "app300101", Changed: true, Ended: []string{"app"}},
		Rows:         make([]model.Secret, 1), Since: rotated,
	}

	for name, c := range map[string]struct {
		usage
		refusal string
	}{
		"no client":         {},
		"gone before":       {usage: usage{clients: []api.Client{seen("app", -5, 0)}}},
		"moved":             {usage: usage{clients: []api.Client{seen("app", 5, 0), seen("app300101", 6, 1)}}},
		"a job since":       {usage{clients: []api.Client{seen("app", 5, 0)}}, "billing"},
		"partly moved":      {usage{clients: []api.Client{seen("app", 6, 1), seen("app300101", 6, 1)}}, "billing"},
		"clients not known": {usage{err: errors.New("no host answers")}, "unknown"},
	} {
		got := judge(retirement, api.RotationRequest{Step: api.StepRetire}, &model.Cluster{}, c.usage)
		if !strings.Contains(got.Refusal, c.refusal) || (len(got.Rows) == 1) != (c.refusal == "") {
			t.Errorf("%s: %+v", name, got)
		}
		if got := judge(retirement, api.RotationRequest{Step: api.StepRetire, Force: true}, nil, c.usage); !got.Changed {
			t.Errorf("%s, with force: %+v", name, got)
		}
	}
}
