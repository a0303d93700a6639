package host

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/system/volume"
)

func TestPoolsAreCheckedAndGetXFS(t *testing.T) {
	facts := &Facts{Packager: Apt, PostgresDirs: []string{"/bin"}, LacksXFS: true}
	d := &DesiredState{Pools: map[string]volume.Pool{"plain": {Path: t.TempDir()}}}
	if steps := d.Plan(facts); len(steps) > 0 {
		t.Errorf("steps for a plain directory: %v", steps)
	}
	d.Pools["fast"] = volume.Pool{Type: volume.LVM, VolumeGroup: "pgctl-absent"}
	if steps := d.Plan(facts); len(steps) != 1 || steps[0].Kind != InstallXFS {
		t.Errorf("steps = %v", steps)
	}
	problems := checkPools(t.Context(), d.Query())
	if len(problems) != 1 || !strings.Contains(problems[0].Message, "volume group pgctl-absent is not usable") {
		t.Errorf("problems = %v", problems)
	}
}
