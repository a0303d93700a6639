package instance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/restore"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// restartpointTimeout is how long after the stop of the primary a standby may still be writing its pages.
const restartpointTimeout = 2 * time.Minute

// isFlushingForLink reports whether old is the standby that is to link its files, and needs more time to replay the
// primary's shutdown and write its pages. Stopping it now would cost a full copy. It waits only briefly, because a host
// opens its instances one after the other.
func isFlushingForLink(cluster *model.Cluster, old *control.Instance) bool {
	plan, err := cluster.PlanLink()
	if err != nil || plan.Standby.Incarnation != old.Incarnation || !isRunning(old.Dir()) {
		return false
	}
	old.Version.Major = cluster.Status.Upgrade.From
	defer func() { _ = old.Close() }() // only its session

	overall, cancel := context.WithDeadline(context.Background(), cluster.Status.Upgrade.Stopped.Add(restartpointTimeout))
	defer cancel()
	attempt, cancel := context.WithTimeout(overall, time.Second)
	defer cancel()
	return old.FlushReplay(attempt) != nil && attempt.Err() != nil && overall.Err() == nil
}

// link creates the data directory of a standby after pg_upgrade from its own old files, if it may. Otherwise, or if
// that fails, an event says why it is to be copied.
func (s *bootstrapSteps) link(ctx context.Context, task *node.Task) (done bool, err error) {
	if s.linkRefused || !task.Cluster.AwaitsUpgradedStandbys() || s.pg.HasBegunCopy() {
		return false, nil
	}

	severity := model.SeverityInfo
	plan, err := task.Cluster.PlanLink()
	switch {
	case err != nil:
	case plan.Standby.Name != s.self.Name || plan.Standby.Host != s.self.Host:
		err = fmt.Errorf("only %s may link its files, and the others keep theirs for a rollback", plan.Standby.Name)
	default:
		severity = model.SeverityWarning
		err = s.linkOwnFiles(ctx, task, plan)
	}

	if err == nil {
		return true, s.register(ctx, task.View.Source.Timeline, task.Epoch)
	}
	if ctx.Err() != nil {
		return true, err
	}
	s.linkRefused = true
	s.eventf(severity, model.EventUpgradeCopying,
		"%s is copied in full after the upgrade: %.600s", s.self.Name, err)
	return false, nil
}

func (s *bootstrapSteps) linkOwnFiles(ctx context.Context, task *node.Task, plan model.LinkPlan) error {
	if !plan.Released {
		if err := s.leaveSavedRule(ctx, plan); err != nil {
			return err
		}
	}

	source := task.View.Source
	s.secrets.prepareLogin(ctx, source.StreamAddress(), source.Port)
	request := restore.LinkStandby(s.copyRequest(source.StreamAddress(), source.Port))
	request.Seed.Dir = filepath.Join(s.replacedDir(plan.Standby), "pgdata")
	argument, err := json.Marshal(request)
	if err != nil {
		return err
	}

	defer s.dataDir.setRestoreStep("")
	s.dataDir.setRestoreStep("linking its files from before the upgrade")
	var result restore.RestoreUpdate
	onLine := func(line []byte) { _ = json.Unmarshal(line, &result) } // others are errors
	if err := s.pg.Link(ctx, append(backup.Command(request), string(argument)), onLine); err != nil {
		return err
	}

	s.eventf(model.SeverityInfo, model.EventUpgradeLinked, "%s has linked %s of its own files and fetched %s; a rollback "+
		"starts from %s", s.self.Name, model.FormatBytes(result.Size-result.Fetched), model.FormatBytes(result.Fetched),
		model.ReplacedDirs(plan.Keepers))
	return nil
}

// leaveSavedRule makes a rollback independent of this standby, provided that another one is there to take its part.
func (s *bootstrapSteps) leaveSavedRule(ctx context.Context, plan model.LinkPlan) error {
	ctx, cancel := context.WithTimeout(ctx, ha.HangTimeout)
	defer cancel()

	for !anyReports(plan.Keepers, s.liveStatus(s.self.Cluster)) { // it may still be stopping its old incarnation
		if clock.Sleep(ctx, 50*time.Millisecond) != nil {
			return errors.New("no other standby with the old data is reachable, so it keeps its own for a rollback")
		}
	}
	return s.apply(ctx, fsm.ReleaseStandby{
		Cluster: s.self.Cluster, Instance: s.self.Name, Incarnation: plan.Standby.Incarnation,
	})
}

// anyReports reports whether any of the instances is still heard from its host, in whichever incarnation.
func anyReports(instances []model.Instance, live []api.LiveStatus) bool {
	for _, l := range live {
		same := func(i model.Instance) bool { return i.Name == l.Instance && i.Host == l.Host }
		if slices.ContainsFunc(instances, same) && l.Current().State != api.StateUnreachable && l.Problem == "" {
			return true
		}
	}
	return false
}
