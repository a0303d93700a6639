package placement_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
)

func equippedHost(name string, libraries ...string) model.Host {
	return model.Host{
		Name: name, Locales: []string{"C.utf8", "de_DE.iso88591", "en_US.utf8"},
		Postgres: []model.PostgresVersion{{Major: 15, Libraries: append(libraries, "plpgsql")}},
	}
}

func TestUnmetRequirements(t *testing.T) {
	type values = map[string]string
	for _, test := range []struct {
		initdb, parameters values
		want               string
	}{
		{initdb: values{"locale": "en_US.UTF-8", "lc-time": "POSIX", "lc-ctype": "de_DE.8859-1@euro"}},
		{initdb: values{"locale-provider": "icu", "icu-locale": "fr"}},
		{initdb: values{"locale": "en_US", "lc-collate": "fr_FR.UTF-8"}, want: "fr_FR.UTF-8 en_US"},
		{parameters: values{"LC_Time": "sv_SE.utf8", "lc_numeric": ""}, want: "sv_SE.utf8"},
		{parameters: values{"shared_preload_libraries": ` "auto_explain", $libdir/plpgsql.so,/opt/own`}},
		{parameters: values{"shared_preload_libraries": "auto_explain,a", "session_preload_libraries": "b"}, want: "b a"},
		{parameters: values{"shared_preload_libraries": "a,$libdir/b", "dynamic_library_path": "/opt"}, want: "b"},
	} {
		spec := model.ClusterSpec{Version: 15, InitDB: test.initdb, Parameters: test.parameters}
		host := equippedHost("a", "auto_explain")
		var names []string
		for _, r := range placement.Unmet(spec, &host) {
			names = append(names, r.Name)
		}
		if got := strings.Join(names, " "); got != test.want {
			t.Errorf("%v %v: unmet = %q, want %q", test.initdb, test.parameters, got, test.want)
		}
		if unmet := placement.Unmet(spec, &model.Host{}); len(unmet) > 0 {
			t.Errorf("a host without an inventory lacks %v", unmet)
		}
	}
}

func TestPlaceAvoidsHostsWithoutLibrary(t *testing.T) {
	spec := model.ClusterSpec{Version: 15, Instances: 2, Parameters: map[string]string{"shared_preload_libraries": "x"}}
	plan, err := placement.Place(placement.Request{
		Cluster: model.Cluster{Name: "shop", Spec: spec},
		Hosts:   []placement.Host{{Host: equippedHost("a"), Alive: true}, {Host: equippedHost("b", "x"), Alive: true}},
	})
	if len(plan.Add) != 1 || plan.Add[0].Host != "b" ||
		err == nil || !strings.Contains(err.Error(), "a: has no library x") {
		t.Errorf("Place() = %v, %v", plan, err)
	}
}
