package e2e

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/pgctl/pgctl/api"
)

func TestUseOfATeamIsMeasured(t *testing.T) {
	rareCase(t, "access")

	_, repository := newSingleStory(t, "meter")
	commit(t, dsn(t, "meter"), "select count(*) from generate_series(1, 5000000)")
	var stored int64
	if out, err := exec.Command("du", "-sb", repository).Output(); err != nil {
		t.Fatal(err)
	} else if _, err := fmt.Sscan(string(out), &stored); err != nil {
		t.Fatal(err)
	}

	eventually(t, "the use is measured", func() (bool, string) {
		teams := getJSON[api.TeamUsages](t, "access", "team", "usage").Teams
		if len(teams) != 1 {
			return false, fmt.Sprint(teams)
		}
		use := teams[0]
		isComplete := use.Unmeasured == 0 && use.UnmeasuredSeries == 0
		return isComplete && use.UsedCPU > 0 && use.UsedMemoryBytes > 16<<20 &&
			use.BackupBytes > stored*8/10 && use.BackupBytes < stored*12/10, fmt.Sprintf("%+v; %d stored", use, stored)
	})
}
