package adoption

import (
	"context"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/adoption/preflight"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

func TestOnlyTheExaminedClusterGetsAFormerOwner(t *testing.T) {
	examined := adopted().Cluster
	leaving := &model.Cluster{Status: model.Status{OwnerChange: &model.OwnerChange{Step: model.StepMoveOut}}}
	for name, c := range map[string]struct {
		change  func(*feature.Plan)
		refusal model.Code
		adopts  bool
	}{
		"adoption":       {change: func(*feature.Plan) {}, adopts: true},
		"ordinary apply": {change: func(p *feature.Plan) { p.Context = t.Context() }},
		"other name":     {change: func(p *feature.Plan) { p.Wanted.Name = "bank" }, refusal: model.CodeInvalid},
		"other pool":     {change: func(p *feature.Plan) { p.Wanted.Spec.Pool = "fast" }, refusal: model.CodeInvalid},
		"exists":         {change: func(p *feature.Plan) { p.Current = examined }, refusal: model.CodeInvalid},
		"being released": {change: func(p *feature.Plan) { p.Current = leaving }, refusal: model.CodeConflict},
	} {
		p := &feature.Plan{
			Context: context.WithValue(t.Context(), examinedKey{}, examined),
			Wanted:  &model.Cluster{Name: "shop"},
		}
		c.change(p)

		_, err := addFormerOwner(p)
		if owner := p.Wanted.Status.FormerOwner; model.CodeOf(err) != c.refusal || (owner != nil) != c.adopts {
			t.Errorf("%s: got the owner %v and the error %v", name, owner, err)
		}
	}
}

func TestAdoptionOverwritesNoSecret(t *testing.T) {
	h := handlers{Env: feature.Env{Store: storetest.New(t)}}
	found := func(team, password string) preflight.Result {
		return preflight.Result{
			Cluster: model.Cluster{Name: "shop", Team: team},
			Secrets: map[string]secrets.Data{"ldap": {"password": []byte(password)}},
		}
	}
	if err := h.storeSecrets(t.Context(), found("acme", "first")); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		team, password string
		refusals       int
	}{
		{"acme", "first", 0},
		{"acme", "second", 1},
		{"other", "second", 0},
	} {
		if got := h.takenSecrets(found(c.team, c.password)); len(got) != c.refusals {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
