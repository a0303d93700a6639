package names

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func scheme(pairs ...string) Scheme {
	values := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		values[pairs[i]] = strconv.Quote(pairs[i+1])
	}
	return FromSettings(func(key string) string { return values[key] })
}

func TestFormats(t *testing.T) {
	shop := &model.Cluster{Name: "shop", Team: "Big_Data.eu"}
	for _, c := range []struct {
		scheme           Scheme
		primary, replica string
		configured       bool
	}{
		{scheme(), "shop.big-data-eu.db.internal", "shop-repl.big-data-eu.db.internal", false},
		{scheme(SettingZone, ""), "shop.big-data-eu.db.internal", "shop-repl.big-data-eu.db.internal", false},
		{scheme(SettingZone, "Example.org."), "shop.big-data-eu.example.org", "shop-repl.big-data-eu.example.org", true},
		{scheme(SettingOldFormat, "pg-{cluster}.{hostedzone}"), "pg-shop.db.internal", "pg-shop-repl.db.internal", false},
		{
			scheme(SettingOldFormat, "pg-{cluster}.{hostedzone}", SettingPrimaryFormat, "{cluster}.{namespace}.{hostedzone}",
				SettingReplicaFormat, "ro.{cluster}.{hostedzone}"),
			"shop.default.db.internal", "ro.shop.db.internal", false,
		},
	} {
		got := c.scheme.For(shop)
		if got.Primary != c.primary || got.Replica != c.replica || c.scheme.Configured != c.configured {
			t.Errorf("%+v: got %+v, want %s and %s", c.scheme, got, c.primary, c.replica)
		}
	}
}

func TestOverlongNameIsOmitted(t *testing.T) {
	n := scheme().For(&model.Cluster{Name: strings.Repeat("a", 58)})
	if n.Replica == "" || n.Pooler != "" || len(n.All()) != 2 || (Names{}).Instance("shop-1") != "" {
		t.Errorf("got %+v", n)
	}
}

func TestInvalidSettings(t *testing.T) {
	for _, c := range [][2]string{
		{SettingZone, `5`},
		{SettingZone, `"a..b"`},
		{SettingZone, `"*.example.org"`},
		{SettingPrimaryFormat, `"db.{hostedzone}"`},
		{SettingPrimaryFormat, `"{cluster}.example.org"`},
		{SettingReplicaFormat, `"{cluster}.{region}.{hostedzone}"`},
	} {
		if err := CheckSetting(c[0], c[1]); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%s = %s: got %v", c[0], c[1], err)
		}
	}
	if scheme(SettingReplicaFormat, defaultFormat).Check(nil) == nil {
		t.Error("equal formats for the primary and the replicas were accepted")
	}
}

func TestConflicts(t *testing.T) {
	shop := model.Cluster{Name: "shop", Status: model.Status{Created: time.Unix(1, 0)}}
	repl := model.Cluster{Name: "shop-repl", Status: model.Status{Created: time.Unix(2, 0)}}
	both := []model.Cluster{repl, shop}
	s := scheme()
	if s.CheckCluster(&repl, []model.Cluster{shop}) == nil || s.CheckCluster(&shop, []model.Cluster{repl}) == nil ||
		s.Check(both) == nil {
		t.Error("a conflict was accepted")
	}
	if err := s.CheckCluster(&repl, both); err != nil {
		t.Errorf("an existing conflict blocks other changes: %v", err)
	}
	assigned, conflicts := s.Assign(both)
	if assigned["shop"] != s.For(&shop) || assigned["shop-repl"].Primary != "" || len(conflicts) != 1 {
		t.Errorf("got %+v and %+v, want the older cluster to keep its names", assigned, conflicts)
	}
}

func FuzzFormat(f *testing.F) {
	f.Add(defaultFormat, "example.org", "acme")
	f.Fuzz(func(t *testing.T, format, zone, team string) {
		s := scheme(SettingPrimaryFormat, format, SettingZone, zone)
		for _, name := range s.For(&model.Cluster{Name: "shop", Team: team}).All() {
			if !strings.HasSuffix(name, "."+s.Zone) || len(Service(name)) > maxName {
				t.Errorf("%q is not a name in %s", name, s.Zone)
			}
		}
	})
}
