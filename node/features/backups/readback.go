package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

var (
	readBackInterval = settings.Key[settings.Duration]{
		Name: "read_back.interval", Default: settings.Duration(30 * 24 * time.Hour),
		Doc: "Time within which every file in a backup repository is read again, or off",
	}
	readBackRate = settings.Key[string]{
		Name: "read_back.rate", Default: "20Mi",
		Doc: "Bytes per second at which the backups of a cluster are read back",
		Check: func(text string) error {
			if size, _ := model.ParseSize(text); size < 1e6 {
				return errors.New("must be a size of at least 1M, such as 50Mi")
			}
			return nil
		},
	}
)

const (
	// readBackTurn is how long one series is read before the next has its turn. A restart loses at most that much.
	readBackTurn = 2 * time.Minute
	// readBackTimeout allows for a repair that has to read all indexes of a large cluster.
	readBackTimeout = 2 * time.Hour
	// quickRepairTimeout is how long a check waits for a repair before it calls the backups with the pack bad.
	quickRepairTimeout = 20 * time.Second
)

// ReadBackController returns the controller that reads back and repairs the current series of local primaries.
func (a *Agent) ReadBackController() service.Controller {
	return service.Controller{
		Name: "read-back", Workers: 2, Pause: pollInterval, Reconcile: a.readBackCurrent,
		Topics: []fsm.Topic{
			fsm.HostTopic(a.Host), fsm.ClustersTopic, fsm.BackupsTopic, fsm.SettingsTopic,
		},
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{}
			for i := range state.InstancesOf(a.Host) {
				c, _ := state.Cluster(i.Cluster)
				l, _ := state.Leadership(i.Cluster)
				for _, r := range c.Repositories() {
					if all := r.State.Backups; l.Primary == i.Incarnation && c.Deleted == nil && len(all) > 0 {
						keys[keyFor(i, r.Name)] = service.Version(lastBackupTime(&c).UnixMicro(), checkTimes(all),
							badFiles(all), len(r.State.Dumps), readBackInterval.Get(state.SettingValue))
					}
				}
			}
			return keys
		},
	}
}

// lastBackupTime returns when the last backup in either repository ended.
func lastBackupTime(c *model.Cluster) (last time.Time) {
	for _, r := range c.Repositories() {
		if n := len(r.State.Backups); n > 0 {
			last = clock.Later(last, r.State.Backups[n-1].Finished)
		}
	}
	return last
}

func badFiles(backups []model.BaseBackup) (names []string) {
	for _, b := range backups {
		names = append(names, b.BadFile)
	}
	return names
}

// newReadBack returns a job with the settings of the installation.
func newReadBack(state *fsm.State, s model.Series) repository.ReadBack {
	rate, _ := model.ParseSize(readBackRate.Get(state.SettingValue)) // it was checked
	interval := time.Duration(readBackInterval.Get(state.SettingValue))
	return repository.ReadBack{Series: s, Interval: interval, Limit: readBackTurn, Rate: rate}
}

// readBackDelay returns the time from a job with the given result to the next.
func readBackDelay(last model.FileChecks, interval time.Duration) time.Duration {
	delay := time.Hour
	if last.Error != "" || last.Packs.Bad > 0 {
		delay = time.Minute
	}

	switch {
	case interval == 0:
		return delay
	case last.Unread > 0 && last.Error == "":
		return time.Second
	}
	return max(min(delay, interval/10), time.Second)
}

// nextChecks returns the summary after a job has reported found, or has failed.
func nextChecks(last, found model.FileChecks, failure error, interval time.Duration, now time.Time) model.FileChecks {
	next := found
	if failure != nil {
		next = last
		next.Error = untrusted.Shorten(model.Message(failure), maxReason)
	}

	next.At = now
	next.Since = cmp.Or(next.Since, last.Since, now)
	next.Due = time.Time{}
	if interval > 0 {
		next.Due = next.Since.Add(interval)
	}
	return next
}

// checkEvents describes the change from one summary to the next.
func (a *Agent) checkEvents(
	cluster string, name model.RepositoryName, last, next model.FileChecks,
) (commands []fsm.Command) {
	add := func(severity model.Severity, kind model.EventKind, text string) {
		e := model.Event{Severity: severity, Cluster: cluster, Host: a.Host, Kind: kind, Message: name.Qualify(text)}
		commands = append(commands, fsm.RecordEvents{Events: []model.Event{e}})
	}

	if n := next.Packs.Repaired - last.Packs.Repaired; n > 0 {
		add(model.SeverityWarning, model.EventBackupRepaired,
			fmt.Sprintf("repaired %d damaged or missing packs; check the storage of the repository", n))
	}
	if i := slices.IndexFunc(next.Flaws, func(flaw string) bool { return !slices.Contains(last.Flaws, flaw) }); i >= 0 {
		add(model.SeverityError, model.EventBackupDamaged,
			fmt.Sprintf("%s; no repair is possible at present (damaged files: %d)",
				untrusted.Shorten(next.Flaws[i], maxReason), next.Damaged))
	}
	return commands
}

func (a *Agent) readBackCurrent(ctx context.Context, key service.Key) (time.Duration, error) {
	state := a.Store.State()
	i, _ := state.Instance(key.Instance)
	name := model.RepositoryName(key.Name)
	job := newReadBack(state, storedRepository(state, key.Cluster, name).Series())

	working, cancel := context.WithTimeout(ctx, readBackTimeout)
	defer cancel()
	found, failure := a.runReadBack(working, i, control.ReadBackDir, job)
	next, err := a.recordChecks(ctx, state, i, name, found, failure)
	return readBackDelay(next, job.Interval), err
}

// repairPacks makes a short attempt to repair the packs that a check has found bad. The read-back controller takes
// over if that fails.
func (w *watcher) repairPacks(ctx context.Context, checked model.Series) {
	ctx, cancel := context.WithTimeout(ctx, quickRepairTimeout)
	defer cancel()

	state := w.Store.State()
	found, err := w.runReadBack(ctx, w.instance, control.CheckDir, repository.ReadBack{Series: checked})
	if err == nil {
		_, err = w.recordChecks(ctx, state, w.instance, w.repository.Name, found, nil)
	}
	if err != nil {
		w.Log.Warn("failed to repair the packs of a backup; will retry", "cluster", w.cluster.Name, "error", err)
	}
}

// runReadBack completes a job for a current series, and runs it beside an instance.
func (a *Agent) runReadBack(
	ctx context.Context, i model.Instance, dir control.WorkDir, job repository.ReadBack,
) (model.FileChecks, error) {
	state := a.Store.State()
	pg, c, err := a.locate(i)
	if err != nil {
		return model.FileChecks{}, err
	}
	name := job.Series.RepositoryName
	_, job.Path = locateData(state, c.Name)
	loans := a.loansFor(pg.Credential(), repository.Scope{Path: job.Path, Writable: true})
	defer loans.end()
	job.Other = loans.addIfPossible(ctx, c.OtherRepository(name).Spec.Repository, c.Owner())
	job.Access, err = loans.add(ctx, job.Series.Repository, c.Owner())
	if err != nil {
		return model.FileChecks{}, err
	}

	job.BackedUp = lastBackupTime(&c)
	job.DataDir = pg.PGData()
	for other := range state.Instances(c.Name) {
		if host, known := state.Host(other.Host); known && other.Name != i.Name && other.Desired == model.DesiredRunning {
			job.Peers = append(job.Peers, backup.PeerOf(pg, other.Name, host.Address, c.Status.Port))
		}
	}

	found, err := backup.Run(ctx, pg, dir.For(name), job, nil)
	if err == nil {
		a.Sizes.set(job.Series.Repository, job.Path, found.StoredBytes)
	}
	return found.Files, err
}

// recordChecks stores the result of a job that began at the state before, if that is news about the same series.
func (a *Agent) recordChecks(
	ctx context.Context, before *fsm.State, i model.Instance, name model.RepositoryName,
	found model.FileChecks, failure error,
) (model.FileChecks, error) {
	state := a.Store.State()
	stored := storedRepository(state, i.Cluster, name).State
	last := stored.Files
	interval := time.Duration(readBackInterval.Get(state.SettingValue))
	stored.Files = nextChecks(last, found, failure, interval, time.Now().UTC())

	last.At = stored.Files.At
	if reflect.DeepEqual(last, stored.Files) || seriesVersion(before, i, name) != seriesVersion(state, i, name) ||
		ctx.Err() != nil {
		return stored.Files, nil
	}
	set := fsm.SetBackups{Cluster: i.Cluster, Repository: name, State: stored}
	_, err := server.Commit(ctx, a.Store, append(a.checkEvents(i.Cluster, name, last, stored.Files), set)...)
	return stored.Files, err
}

// readBackEarlier takes a turn at an earlier series, if one is due. It is a step of the expiry, so that it never writes
// to a directory that is being deleted.
func (a *Agent) readBackEarlier(
	ctx context.Context, state *fsm.State, e model.SeriesEntry,
) (again time.Duration, err error) {
	job := newReadBack(state, e.Series)
	job.Path = e.Path()
	job.Ended = true
	last := clock.Later(e.Files.At, clock.Later(e.Ended, e.Added))
	delay := readBackDelay(model.FileChecks{}, job.Interval)
	if e.Files.At.Equal(last) && e.Files.Error == "" { // otherwise its last WAL may be on the way
		delay = readBackDelay(model.FileChecks{Unread: e.Files.Unread}, job.Interval)
	}
	suspected := slices.ContainsFunc(e.Backups, func(b model.BaseBackup) bool {
		return b.LacksBlocks() && b.RestoreFailed.After(e.Files.At) && b.RestoreFailed.Before(time.Now())
	})
	if wait := time.Until(last.Add(delay)); wait > 0 && !suspected {
		return min(wait, expiryInterval), nil
	}

	var other model.Repository
	if both := withMirror(state.History(e.Cluster, e.Team), e); len(both) > 1 {
		other = both[1].Repository
	}
	prepare := func(loans *jobLoans) (_ backup.Job[repository.ReadBackResult], err error) {
		job.Other = loans.addIfPossible(ctx, other, e.Owner())
		job.Access, err = loans.add(ctx, job.Series.Repository, e.Owner())
		return job, err
	}
	found, failure := runOnSeries(ctx, a, state, e, prepare)

	next := e
	next.Files = nextChecks(e.Files, found.Files, failure, job.Interval, time.Now().UTC())
	if failure == nil {
		next.Backups = found.Backups
		next.Gaps = found.Gaps
		a.Sizes.set(e.Repository, job.Path, found.StoredBytes)
	}
	commands := []fsm.Command{fsm.UpdateSeries{Entry: next}}
	if !isPurged(state, e) { // otherwise the name may have passed to another team
		commands = append(commands, a.checkEvents(e.Cluster, e.RepositoryName, e.Files, next.Files)...)
	}
	_, err = server.Commit(ctx, a.Store, commands...)
	return pollInterval, err
}
