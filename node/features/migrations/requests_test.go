package migrations

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestRepeatedRequests(t *testing.T) {
	actions := []api.MigrationAction{api.MigrationCutover, api.MigrationRollback, api.MigrationRetry, api.MigrationEnd}
	for _, test := range []struct {
		migration *model.Migration
		want      string // the actions that change nothing
	}{
		{&model.Migration{Phase: model.MigrationFollowing}, "rollback"},
		{&model.Migration{Phase: model.MigrationFenced}, "cutover"},
		{&model.Migration{Phase: model.MigrationFollowing, Reversed: true}, "cutover"},
		{&model.Migration{Phase: model.MigrationFenced, Reversed: true}, "rollback"},
		{&model.Migration{Phase: model.MigrationFailed, Reversed: true}, ""},
		{&model.Migration{Phase: model.MigrationEnding, Reversed: true}, "cutover end"},
		{nil, "cutover end"},
	} {
		c := &model.Cluster{Name: "shop"}
		c.Spec.Import.Hosts = "old"
		c.Status.Migration = test.migration

		var got []string
		for _, action := range actions {
			if _, ok := planRepeat(c, model.Operation{}, api.MigrationRequest{Action: action}); ok {
				got = append(got, string(action))
			}
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%+v: got %q, want %q", test.migration, got, test.want)
		}
	}
}

func TestOtherKindNamesItsCommand(t *testing.T) {
	c := &model.Cluster{Name: "shop"}
	c.Status.Migration = &model.Migration{Kind: model.MigrationUpgrade}

	err := checkKind(c, api.MigrationRequest{Action: api.MigrationEnd, Kind: model.MigrationImport})
	if err == nil || model.AsError(err).Hint != "use pgctl upgrade discard shop" {
		t.Errorf("got %v", err)
	}
}
