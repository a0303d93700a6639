package dsn

import (
	"errors"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

var (
	oneDatabase = model.ClusterSpec{
		Users:     map[string][]string{"shop_owner": nil, "analyst": nil},
		Databases: map[string]string{"shop": "shop_owner"},
	}
	threeDatabases = model.ClusterSpec{
		Users:             map[string][]string{"shop_owner": nil, "analyst": nil, "migrator": nil, "robot": nil},
		Databases:         map[string]string{"shop": "shop_owner", "reports": "analyst"},
		PreparedDatabases: map[string]model.PreparedDatabase{"billing": {DefaultUsers: true}},
		DatabaseOptions: map[string]model.DatabaseOptions{
			"shop": {Access: map[string]model.DatabaseAccess{"analyst": model.ReadAccess}},
		},
		RoleOptions: map[string]model.RoleOptions{"migrator": {MemberOf: []string{"shop_owner"}}},
	}
)

func TestResolve(t *testing.T) {
	for _, c := range []struct {
		spec                 model.ClusterSpec
		user, database, want string
	}{
		{model.ClusterSpec{}, "", "", "postgres on postgres"},
		{model.ClusterSpec{Users: map[string][]string{"app": nil, "group": {"NOLOGIN"}}}, "", "", "app on postgres"},
		{oneDatabase, "", "", "shop_owner on shop"},
		{oneDatabase, "analyst", "", "analyst on shop"},
		{oneDatabase, "", "postgres", "user: choose one of analyst, shop_owner"},
		{threeDatabases, "", "", "database: choose one of billing, reports, shop"},
		{threeDatabases, "shop_owner", "", "shop_owner on shop"},
		{threeDatabases, "migrator", "", "migrator on shop"},
		{threeDatabases, "billing_reader_user", "", "billing_reader_user on billing"},
		{threeDatabases, "analyst", "", "database: choose one of reports, shop"},
		{threeDatabases, "robot", "", "database: choose one of billing, reports, shop"},
		{threeDatabases, "postgres", "", "postgres on postgres"},
		{threeDatabases, "", "billing", "billing_owner_user on billing"},
	} {
		target, err := Resolve(api.Target{User: c.user, Database: c.database}, &c.spec)
		got := target.User + " on " + target.Database
		if errors.Is(err, model.ErrOpenChoice) {
			got, _, _ = strings.Cut(err.Error(), " (")
		}
		if got != c.want {
			t.Errorf("user %q, database %q: got %s, want %s", c.user, c.database, got, c.want)
		}
	}
}

func TestNoStringChangesSilently(t *testing.T) {
	for _, c := range []struct {
		warnings []string
		want     string
	}{
		{Doubts(api.Target{User: "analyst", Database: "shop"}, &oneDatabase), ""},
		{Doubts(api.Target{Database: "shpo"}, &oneDatabase), "did you mean shop?"},
		{Doubts(api.Target{User: "nobody"}, &oneDatabase), `the role "nobody"`},
		{Doubts(api.Target{User: "postgres"}, &threeDatabases), "this is the database postgres"},
		{ChangedDefaults("c", &threeDatabases, &threeDatabases), ""},
		{ChangedDefaults("c", &oneDatabase, &threeDatabases), "use pgctl dsn c --user shop_owner --database shop"},
		{ChangedDefaults("c", &model.ClusterSpec{}, &oneDatabase), "shop_owner on shop instead of postgres on postgres"},
	} {
		if got := strings.Join(c.warnings, "\n"); !strings.Contains(got, c.want) || (c.want == "") != (got == "") {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
