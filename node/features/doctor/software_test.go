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
	checks := lackingSoftware(&host)
	if len(checks) != 2 || !strings.Contains(checks[0].Message, "16 on db-1 lacks amcheck") ||
		!strings.Contains(checks[1].Message, "PgBouncer 1.9.0") {
		t.Errorf("got %+v", checks)
	}
	if checks := lackingSoftware(&model.Host{PgBouncer: "1.18.0"}); checks != nil {
		t.Errorf("a sufficient PgBouncer: %+v", checks)
	}
}

func TestProgramsAreTried(t *testing.T) {
	var reasons []string
	request := trialRequest{Programs: []string{"true", "false", "/missing"}}
	err := tryPrograms(t.Context(), request, func(r []string) { reasons = r })
	if err != nil || len(reasons) != 2 || !strings.HasPrefix(reasons[1], "/missing does not run") {
		t.Fatalf("got %q, %v", reasons, err)
	}

	v := ready()
	v.failedTrials = append(v.failedTrials, fail(reasons[0], "repair it"))
	if v.review().Ready {
		t.Error("the installation is ready despite a failed trial")
	}
}
