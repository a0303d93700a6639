package model

import (
	"testing"
	"time"
)

func TestProgress(t *testing.T) {
	var p Progress
	for _, step := range []struct {
		second, mebibytes int64
		want              string
	}{
		{1, 100, "100 MiB of 1000 MiB"},
		{3, 200, "200 MiB of 1000 MiB, 50 MiB/s, 17s left"},
		{13, 300, "300 MiB of 1000 MiB, 30 MiB/s, 24s left"}, // halfway from 50 to 10
		{12, 400, "400 MiB of 1000 MiB"},                     // the clock was set back
		{14, 20, "20 MiB of 1000 MiB"},                       // the work began again
		{24, 1020, "1020 MiB, 100 MiB/s"},                    // the total was an estimate
	} {
		p = p.Next(step.mebibytes<<20, 1000<<20, time.Unix(step.second, 0))
		if p.String() != step.want {
			t.Errorf("%+v: got %q", step, p)
		}
	}
}

func TestWaitingOperationsExcludeNoRepair(t *testing.T) {
	for _, kind := range OperationKinds() {
		waiting := []Operation{{Kind: kind, Phase: OpRunning, Wait: &Wait{For: WaitCluster}}}
		for _, repair := range []OperationKind{OpMove, OpSwitchover, OpReinit, OpScrub} {
			err := Operation{Kind: repair, Mode: ModeRepair}.Admit(&Cluster{}, &Leadership{Phase: Steady}, waiting)
			if (err != nil) != (kind == OpDelete) {
				t.Errorf("%s during %s: %v", repair, kind, err)
			}
		}
	}
}

func TestRunningOperationsThatExcludeARebuild(t *testing.T) {
	for name, c := range map[string]struct {
		active   Operation
		status   Status
		excludes bool
	}{
		"rehearsal":       {Operation{Kind: OpUpgrade}, Status{Upgrade: &Upgrade{Phase: UpgradeRehearsing}}, false},
		"conversion":      {Operation{Kind: OpUpgrade}, Status{Upgrade: &Upgrade{Phase: UpgradeConverting}}, true},
		"restore":         {Operation{Kind: OpRestore}, Status{Restore: &PendingRestore{}}, false},
		"its stop":        {Operation{Kind: OpRestore}, Status{Restore: &PendingRestore{Stopping: true}}, true},
		"move":            {Operation{Kind: OpMove}, Status{}, false},
		"another rebuild": {Operation{Kind: OpMove, Mode: ModeRepair}, Status{}, true},
		"cutover":         {Operation{Kind: OpCutover}, Status{}, true},
	} {
		rebuild := Operation{Kind: OpMove, Mode: ModeRepair}
		err := rebuild.Admit(&Cluster{Status: c.status}, &Leadership{Phase: Steady}, []Operation{c.active.Run("working")})
		if (err != nil) != c.excludes {
			t.Errorf("%s: %v", name, err)
		}
	}
}
