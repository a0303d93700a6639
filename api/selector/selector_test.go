package selector_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/selector"
	"github.com/pgctl/pgctl/model"
)

var clusters = []*model.Cluster{
	{Name: "books", Team: "shop", Labels: map[string]string{"env": "prod"}, Spec: model.ClusterSpec{Version: 15}},
	{Name: "cart", Team: "shop", Labels: map[string]string{"env": "dev"}, Spec: model.ClusterSpec{Version: 17}},
	{
		Name: "scratch", Labels: map[string]string{"team": "shop", "health": "healthy"},
		Spec: model.ClusterSpec{Version: 18},
	},
}

func healthOf([]string) map[string]api.Level {
	return map[string]api.Level{"books": api.LevelHealthy, "cart": api.LevelDegraded, "scratch": api.LevelDown}
}

func choose(text string) (string, error) {
	s, err := selector.Parse(text)
	if err != nil {
		return "", err
	}
	names, err := s.Select(clusters, healthOf)
	return strings.Join(names, " "), err
}

func TestSelect(t *testing.T) {
	for text, want := range map[string]string{
		"env=prod":                   "books",
		"env!=prod":                  "cart scratch",
		"env":                        "books cart",
		"!env":                       "scratch",
		" env in (prod, dev) ":       "books cart",
		"team=shop":                  "books cart", // a label cannot pass for the team
		"version!=14,team":           "books cart",
		"!team":                      "scratch",
		"version<18,version>15":      "cart",
		"name notin (books,cart)":    "scratch",
		"health=healthy":             "books",
		"health!=healthy,team=shop":  "cart",
		"health in (down),team=shop": "",
	} {
		if got, err := choose(text); got != want || err != nil {
			t.Errorf("%q selects %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestTyposAreRefused(t *testing.T) {
	for text, want := range map[string]model.Code{
		"":                           model.CodeInvalid,
		"  ":                         model.CodeInvalid,
		"env!=":                      model.CodeInvalid,
		"env notin ()":               model.CodeInvalid,
		"env prod":                   model.CodeInvalid,
		"health!=helthy":             model.CodeInvalid,
		strings.Repeat("env,", 6000): model.CodeInvalid,
		"version=15.18":              model.CodeInvalid,
		"env!=prdo":                  model.CodeNotFound,
		"name in (books,crat)":       model.CodeNotFound,
		"env=dev,version=15":         model.CodeNotFound,
		"evn!=prod":                  model.CodeNotFound,
		"env=prdo":                   model.CodeNotFound,
		"team=shp,health=down":       model.CodeNotFound,
	} {
		if got, err := choose(text); model.CodeOf(err) != want {
			t.Errorf("%.40q selects %q, %v; want %s", text, got, err, want)
		}
	}
}

func FuzzSelect(f *testing.F) {
	f.Add("env in (a,b),!x,version>3,health=down")
	f.Fuzz(func(t *testing.T, text string) {
		_, err := choose(text)
		if code := model.CodeOf(err); err != nil && code != model.CodeInvalid && code != model.CodeNotFound {
			t.Errorf("%q: %v", text, err)
		}
	})
}
