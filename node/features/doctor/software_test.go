package doctor

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestSoftwareOfAHost(t *testing.T) {
	host := model.Host{Name: "db-1", PgBouncer: "1.9.0", Postgres: []model.PostgresVersion{
		{Major: 15}, {Major: 16, Extensions: []string{"plpgsql"}}, {Major: 17, Extensions: []string{"amcheck"}},
	}}
	checks := reviewSoftware(&host)
	if len(checks) != 2 || !strings.Contains(checks[0].Message, "16 on db-1 lacks amcheck") ||
		!strings.Contains(checks[1].Message, "PgBouncer 1.9.0") {
		t.Errorf("got %+v", checks)
	}
	if checks := reviewSoftware(&model.Host{PgBouncer: "1.18.0"}); checks != nil {
		t.Errorf("a sufficient PgBouncer: %+v", checks)
	}
}
