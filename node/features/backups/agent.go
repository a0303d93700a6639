package backups

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/backup/restore"
	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	// flushTimeout is how long the primary may take to archive its current segment.
	flushTimeout = 2 * time.Minute
	// maxErrorDelay is the longest pause after a failure. Archiving or a restore may be waiting.
	maxErrorDelay = 5 * time.Second
)

// Agent does the backup work of local instances. Each kind of work has its own controller, so that none waits for
// another.
type Agent struct {
	Host        string
	Address     string // on which PostgreSQL listens
	Store       fsm.Store
	Node        *node.Node
	Secrets     *secrets.Reader
	Lender      *Lender
	Markers     *Markers
	Sizes       *Sizes
	Passwords   func(ctx context.Context, cluster string) (map[string]string, error)
	Locate      func(model.Instance, model.Cluster) (*control.Handle, error) // with the programs of its version
	Credential  func(model.OSUser) (*syscall.Credential, error)              // of a cluster's processes on this host
	RecordEvent func(model.Event)
	Log         *slog.Logger
	Clock       clock.Clock
}

// locate returns the handle of an instance, with the programs of its PostgreSQL version.
func (a *Agent) locate(i model.Instance) (*control.Handle, model.Cluster, error) {
	c, _ := a.Store.State().Cluster(i.Cluster)
	pg, err := a.Locate(i, c)
	return pg, c, err
}

// AccessController returns the controller that writes the file with which archive_command opens the repository.
func (a *Agent) AccessController() service.Controller {
	return service.Controller{
		Name: "repository-access", New: a.accessProvider, MaxBackoff: maxErrorDelay,
		Topics: []fsm.Topic{
			fsm.HostTopic(a.Host), fsm.SecretsTopic, fsm.RepositoriesTopic, fsm.SettingsTopic,
		},
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{}
			for i := range state.InstancesOf(a.Host) {
				c, path := locateData(state, i.Cluster)
				for _, r := range c.Repositories() {
					keys[keyFor(i, r.Name)] = service.Version(i.Incarnation, c.Revision, path, r.State.FormerKeys,
						state.Changed(fsm.SecretsTopic), state.RepositoryIdentity(r.Spec.Repository.Location()).ID,
						mustIdentify(state, i, r.Spec.Repository), state.SettingValue(S3Role.Name))
				}
			}
			return keys
		},
	}
}

func (a *Agent) accessProvider(key service.Key) service.Step {
	name := model.RepositoryName(key.Name)
	failedMarkings := 0
	return func(ctx context.Context) (time.Duration, error) {
		i, _ := a.Store.State().Instance(key.Instance)
		_, err := a.writeAccess(ctx, i, name)
		if errors.Is(err, os.ErrNotExist) {
			return pollInterval, nil // the instance has no directory yet
		}

		state := a.Store.State()
		if c, _ := state.Cluster(i.Cluster); mustIdentify(state, i, c.Repository(name).Spec.Repository) {
			failedMarkings++ // archiving and backups report the cause
			return backoff.Delay(failedMarkings, time.Second, time.Minute), err
		}
		return service.Aligned(time.Minute), err // in case the file is lost
	}
}

// writeAccess writes the file for one repository. It also removes that of a second one which the cluster has given up.
func (a *Agent) writeAccess(
	ctx context.Context, i model.Instance, name model.RepositoryName,
) (*control.Handle, error) {
	pg, c, err := a.locate(i)
	if err != nil {
		return nil, err
	}

	if !c.Repository(model.SecondRepository).Spec.Enabled() {
		if err := pg.WriteRepositoryFile(model.SecondRepository, nil); err != nil || name == model.SecondRepository {
			return pg, err
		}
	}

	u := UseBy(&c, c.Repository(name).Spec.Repository)
	unmarked := a.prepareWriting(ctx, i, u)
	scope := repository.Scope{Path: seriesPath(a.Store.State(), i.Cluster), Writable: true}
	access, err := a.accessFile(ctx, u.Repository, u.Owner,
		borrower{user: pg.Credential(), scope: scope, file: pg.RepositoryFile(name), unmarked: unmarked})
	if err != nil {
		return nil, err
	}
	return pg, pg.WriteRepositoryFile(name, access)
}

// ReadAccess returns the JSON of a repository.Access. It fails if a secret that r names is missing, empty or
// unreadable. A former team's key that is gone is left out, unless it would be the first.
func ReadAccess(ctx context.Context, reader *secrets.Reader, r model.Repository, owner model.Owner) ([]byte, error) {
	var errs error
	value := func(secret model.SecretRef, key string) string {
		text, err := reader.Value(ctx, secrets.Ref(secret), key)
		text = strings.TrimSpace(text)
		isSpare := key == repository.SecretIdentity && secret != r.KeySecrets(owner)[0]
		if isSpare && (err == nil || model.CodeOf(err) == model.CodeNotFound) {
			return text
		}
		if err == nil && text == "" { // would silently turn encryption off
			err = model.Errorf(model.CodeInvalid, "%s in secret %s is empty", key, secret.Name)
		}
		if err != nil && key == repository.SecretIdentity {
			err = model.AsError(err).WithReasons(model.ErrEncryptionKey)
		}
		errs = errors.Join(errs, err)
		return text
	}

	state := reader.Store.State()
	access := accessFromHere(state, r, owner, value)
	access.ID = state.RepositoryIdentity(r.Location()).ID
	text, err := json.Marshal(access) //nolint:gosec // the file exists to carry the secrets
	return text, errors.Join(errs, err)
}

// flushWanted returns the store index before which all commits of a cluster are wanted in r.
func flushWanted(state *fsm.State, cluster string, r model.ClusterRepository) uint64 {
	wanted := r.State.FlushWanted
	for _, clone := range restoringFrom(state, cluster) {
		wanted = max(wanted, clone.Revision)
	}
	return wanted
}

// Restore returns what the first instance of a clone needs to restore its data directory. It first waits until a
// running source has archived everything that was committed before the clone was requested.
//
// It returns CodeUnavailable if that WAL does not arrive and the clone has no target, or if the source of a live copy
// has no primary; both may be retried. It returns CodeNotFound if that source or a secret of the repository is gone.
// Once an attempt has proved the restore impossible, it returns that failure again.
func (a *Agent) Restore(ctx context.Context, c model.Cluster, pg *control.Handle) (control.Restore, error) {
	if err := finalFailure(a.Store.State(), c.Name); err != nil {
		return control.Restore{}, err
	}
	if c.Status.Data.Origin.Live {
		return a.copyJob(ctx, c, pg)
	}

	request, job, err := a.restoreRequest(ctx, c, pg)
	if err != nil {
		return job, err
	}

	if len(c.Status.Replaced) > 0 { // the standbys of a restore in place may have their builds, although this one has not
		for i := range a.Store.State().Instances(c.Name) {
			if i.Incarnation != pg.Incarnation {
				request.Standbys = append(request.Standbys, i.Incarnation)
			}
		}
	}
	return withRequest(job, &c, request)
}

// restoreRequest returns the request that restores the origin of c for pg, and a job with the access to that.
func (a *Agent) restoreRequest(
	ctx context.Context, c model.Cluster, pg *control.Handle,
) (restore.Restore, control.Restore, error) {
	goal, job, err := a.prepareRestore(ctx, c, pg)
	return restore.Restore{
		Goal:        goal,
		Postgres:    replayServer(&c, pg),
		Layout:      restore.Layout{Incarnation: pg.Incarnation, Seed: restore.Seed{Dir: pg.Seed()}},
		PostRestore: postRestoreFor(&c, pg),
		Standby:     c.Spec.Standby.Enabled(),
	}, job, err
}

// prepareRestore returns the goal of a restore of the origin of c, and a job with the access to that.
func (a *Agent) prepareRestore(
	ctx context.Context, c model.Cluster, pg *control.Handle,
) (goal restore.Goal, job control.Restore, err error) {
	origin := c.Status.Data.Origin
	flushErr := a.awaitFlush(ctx, c)
	if flushErr != nil && !origin.Clone.HasTarget() { // the job notices by itself if it does not reach a target
		return goal, job, flushErr
	}

	state := a.Store.State()
	sources := sourcesOf(state, origin)
	known, covered := knownEnd(sources, origin)
	path := filepath.Join(origin.Clone.Cluster, origin.Clone.UID)
	job.Access, err = a.accessFile(ctx, origin.Repository, origin.Owner(), readerOf(path, pg, pg.OriginFile()))
	if err != nil {
		return goal, job, err
	}
	job.Groups = sourceGroups(origin, pg.OSUser)

	if origin.Fallback.URL != "" {
		file := control.OtherAccessFile(pg.OriginFile())
		job.Other, err = a.accessFile(ctx, origin.Fallback, origin.Owner(), readerOf(path, pg, file))
		if err != nil {
			a.Log.Warn("failed to open the other repository; restoring without it", "cluster", c.Name, "error", err)
		}
	}

	goal = restore.Goal{
		Location:  repository.Location{AccessFile: pg.OriginFile(), Path: path},
		Target:    origin.Clone,
		Archived:  known,
		Unflushed: flushErr != nil,
		Trusted:   trustedIn(sources),

		Settled:     covered || (flushErr == nil && lastWALOf(state, origin).running),
		OtherForWAL: origin.FallbackBackup == "",
	}
	goal.Backups.Suspicions = map[string]model.Suspicion{}
	for _, e := range sources {
		maps.Copy(goal.Backups.Suspicions, repository.Suspicions(e.Backups))
		goal.Backups.Bad = append(goal.Backups.Bad, failedChecks(e.Backups)...)
		if id := neededBackup(e.Series, origin); id != "" {
			goal.Backups.Planned = append(goal.Backups.Planned, id)
		}
	}
	goal.Target.Mask = "" // see withRequest
	return goal, job, nil
}

// replayServer describes the server that replays WAL for c.
func replayServer(c *model.Cluster, pg *control.Handle) restore.Postgres {
	parameters := config.DataParameters(c.Spec.Parameters)
	parameters["shared_buffers"] = config.Value(c.Spec.Parameters, "shared_buffers")
	return restore.Postgres{Bin: pg.Version.Bin, Parameters: parameters}
}

// postRestoreFor returns what makes recovered data that of c.
func postRestoreFor(c *model.Cluster, pg *control.Handle) restore.PostRestore {
	h := restore.PostRestore{Port: c.Status.Port, CronDatabase: config.Value(c.Spec.Parameters, "cron.database_name")}
	if c.Status.Data.Origin.Clone.Mask == "" {
		return h
	}

	h.Mask = restore.Mask{File: pg.MaskFile(), Database: c.Spec.MaskDatabase(), User: c.Spec.MaskUser()}
	h.Mask.KeepOldRows = c.Status.Data.Origin.Clone.KeepOldRows
	return h
}

// withRequest completes the job that gives c its data. The mask goes into a file, and not on the command line.
func withRequest(
	job control.Restore, c *model.Cluster, request backup.Job[restore.RestoreUpdate],
) (control.Restore, error) {
	if mask := c.Status.Data.Origin.Clone.Mask; mask != "" {
		job.Mask = []byte(mask)
	}

	text, err := json.Marshal(request)
	job.Args = append(backup.Command(request), string(text))
	return job, err
}

func (a *Agent) awaitFlush(ctx context.Context, clone model.Cluster) error {
	name := clone.Status.Data.Origin.Clone.Cluster
	timeout := flushTimeout
	if source, _ := a.Store.State().Cluster(name); !clone.Status.Data.Origin.Clone.HasTarget() {
		timeout = flushPatience(&source, nil) // the plan has tested the repository
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	began := a.Clock.Now()
	for {
		state := a.Store.State()
		source, _ := state.Cluster(name)
		series := sourcesOf(state, clone.Status.Data.Origin)
		_, covered := knownEnd(series, clone.Status.Data.Origin)
		last := lastWALOf(state, clone.Status.Data.Origin)
		flushed := !last.running || source.Flushed() >= clone.Revision
		// A flush includes a check.
		whole := last.running && slices.ContainsFunc(series, func(e model.SeriesEntry) bool { return e.Broken() == "" })
		if covered || (flushed && (whole || !last.coming(a.Clock.Now()-began))) {
			return checkLastWAL(state, clone.Status.Data.Origin)
		}

		if clock.Sleep(ctx, 100*time.Millisecond) != nil {
			return model.Errorf(model.CodeUnavailable, "%s has not archived its latest WAL; see pgctl status %[1]s, "+
				"or restore only what is archived with a target from pgctl backup list %[1]s", name)
		}
	}
}
