package backups

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/provision/backup"
	"github.com/pgctl/pgctl/provision/postgres/control"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	// flushTimeout is how long the primary may take to archive its current segment.
	flushTimeout = 2 * time.Minute
	// errorDelay is the pause after a failure to provide access to the repository or to flush WAL.
	errorDelay = 5 * time.Second
)

// Agent is the host service that does the backup work of local instances.
type Agent struct {
	Host        string
	Address     string // on which PostgreSQL listens
	Store       *raftstore.Store
	Node        *node.Node
	Secrets     *secrets.Reader
	Passwords   func(ctx context.Context, cluster string) (map[string]string, error)
	Locate      func(model.Instance, model.Cluster) (*control.Instance, error)
	Versions    func() []model.PostgresVersion
	RecordEvent func(model.Event)
	Log         *slog.Logger
}

// Run works until ctx is done. Every kind of work of every instance has a goroutine, so that none waits for another.
func (a *Agent) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var busy sync.Map
	start := func(i model.Instance, kind string, work func(context.Context, model.Instance) error) {
		key := kind + " " + string(i.Incarnation)
		if _, running := busy.LoadOrStore(key, true); running {
			return
		}
		wg.Go(func() {
			defer busy.Delete(key)
			if err := work(ctx, i); err != nil && ctx.Err() == nil {
				a.Log.Warn("failed to "+kind+"; will retry", "instance", i.Name, "error", err)
				_ = clock.Sleep(ctx, errorDelay) // ends with ctx
			}
		})
	}
	for clock.Sleep(ctx, pollInterval) == nil {
		state := a.Store.State()
		for i := range state.InstancesOf(a.Host) {
			c, _ := state.Cluster(i.Cluster)
			if !c.Spec.Backup.Enabled() {
				continue
			}
			start(i, "provide access to the backup repository", a.provideAccess)
			if task := c.BackupState().Task; task != nil && task.Instance == i.Name {
				start(i, "report on a backup task", a.runTask)
			}
			if local, ok := a.Node.Local(i.Name); ok && local.ServesWrites() && needsFlush(state, &c) {
				start(i, "archive the current WAL segment", a.flush)
			}
		}
	}
}

// locate returns the handle of an instance, with the programs of its PostgreSQL version.
func (a *Agent) locate(i model.Instance) (*control.Instance, model.Cluster, error) {
	c, _ := a.Store.State().Cluster(i.Cluster)
	pg, err := a.Locate(i, c)
	if err != nil {
		return nil, c, err
	}
	for _, v := range a.Versions() {
		if v.Major == c.Spec.Version {
			pg.Version = v
			break
		}
	}
	return pg, c, nil
}

// provideAccess writes the file with which archive_command opens the repository. It returns once that is out of date.
func (a *Agent) provideAccess(ctx context.Context, i model.Instance) error {
	version := func() [2]uint64 {
		state := a.Store.State()
		if current, _ := state.Instance(i.Name); current.Incarnation != i.Incarnation {
			return [2]uint64{}
		}
		c, _ := state.Cluster(i.Cluster)
		return [2]uint64{c.Revision, state.Changed(raftstore.SecretsTopic)}
	}
	written := version()
	pg, err := a.writeAccess(ctx, i)
	for err == nil && version() == written && clock.Sleep(ctx, pollInterval) == nil {
		_, err = os.Stat(pg.RepositoryFile())
	}
	if errors.Is(err, os.ErrNotExist) { // the instance has no directory yet, or no longer
		return nil
	}
	return err
}

func (a *Agent) writeAccess(ctx context.Context, i model.Instance) (*control.Instance, error) {
	pg, c, err := a.locate(i)
	if err != nil {
		return nil, err
	}
	access, err := a.access(ctx, c.Spec.Backup.Repository, c.Team)
	if err != nil {
		return nil, err
	}
	return pg, pg.WriteRepositoryFile(access)
}

// access returns the JSON of a backup.Access.
func (a *Agent) access(ctx context.Context, r model.Repository, team string) ([]byte, error) {
	var errs error
	value := func(secret, key string) string {
		if secret == "" {
			return ""
		}
		text, err := a.Secrets.Value(ctx, secrets.Ref{Team: team, Name: secret}, key)
		if text = strings.TrimSpace(text); err == nil && text == "" { // would silently turn encryption off
			err = model.Errorf(model.CodeInvalid, "%s in secret %s is empty", key, secret)
		}
		errs = errors.Join(errs, err)
		return text
	}
	text, err := json.Marshal(backup.Access{ //nolint:gosec // the file exists to carry the secrets
		URL: r.URL, Endpoint: r.Endpoint, Region: r.Region, Identities: value(r.EncryptionSecret, keyIdentity),
		AccessID: value(r.CredentialsSecret, keyAccessID), AccessKey: value(r.CredentialsSecret, keyAccessKey),
	})
	return text, errors.Join(errs, err)
}

// needsFlush reports whether a backup or a restore is waiting for the cluster's latest WAL.
func needsFlush(state *raftstore.State, c *model.Cluster) bool {
	wanted := c.BackupState().FlushWanted
	for _, clone := range restoringFrom(state, c.Name) {
		wanted = max(wanted, clone.Revision)
	}
	return wanted > c.BackupState().Flushed
}

// flush makes a primary commit a transaction and archive the segment with it. Recovery to a time must find a later
// commit; a checkpoint or a restore point will not do.
func (a *Agent) flush(ctx context.Context, i model.Instance) error {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	index := a.Store.State().Index()
	pg, _, err := a.locate(i)
	if err != nil {
		return err
	}
	conn, err := pg.Connect(ctx, "postgres")
	if err != nil {
		return err
	}
	var segment string
	_, err = conn.Exec(ctx, "set synchronous_commit = local; select pg_current_xact_id()")
	if err == nil {
		err = conn.QueryRow(ctx, "select pg_walfile_name(pg_switch_wal() - 1)").Scan(&segment)
	}
	for err = errors.Join(err, conn.Close(ctx)); err == nil; err = clock.Sleep(ctx, 50*time.Millisecond) {
		if _, err := os.Lstat(filepath.Join(pg.PGData(), "pg_wal", "archive_status", segment+".ready")); err != nil {
			return a.update(ctx, i.Cluster, func(s *model.BackupState) { s.Flushed = max(s.Flushed, index) })
		}
	}
	return err
}

// update changes the backup state of a cluster, and waits until the local state has the change.
func (a *Agent) update(ctx context.Context, cluster string, change func(*model.BackupState)) error {
	for {
		c, _ := a.Store.State().Cluster(cluster)
		next := c.BackupState()
		change(&next)
		result, err := a.Store.Apply(ctx, raftstore.SetBackups{Cluster: cluster, State: next})
		for err == nil && a.Store.State().Index() < result.Index {
			err = clock.Sleep(ctx, 10*time.Millisecond)
		}
		if model.CodeOf(err) != model.CodeConflict {
			return err
		}
		if err := clock.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// Restore returns what the first instance of a clone needs to restore its data directory. It first waits until a
// running source has archived everything that was committed before the clone was requested.
func (a *Agent) Restore(ctx context.Context, c model.Cluster, pg *control.Instance) (control.Restore, error) {
	origin := c.Origin
	if origin.Live {
		return a.copyJob(ctx, c, pg)
	}
	// Recovery notices by itself if it does not reach a target.
	if err := a.awaitFlush(ctx, c); err != nil && !origin.Clone.HasTarget() {
		return control.Restore{}, err
	}
	access, err := a.access(ctx, origin.Repository, origin.Team)
	if err != nil {
		return control.Restore{}, err
	}
	request, err := json.Marshal(backup.Request{
		Action: backup.ActionRestore, AccessFile: pg.OriginFile(), Target: origin.Clone,
		Path: filepath.Join(origin.Clone.Cluster, origin.Clone.UID), Bin: pg.Version.Bin, Incarnation: pg.Incarnation,
		Standby: c.Spec.Standby.Enabled(),
	})
	return control.Restore{
		Access: access, Args: append(backup.Command(), string(request)), Groups: sourceGroups(origin, pg.OSUser),
	}, err
}

func (a *Agent) awaitFlush(ctx context.Context, clone model.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	name := clone.Origin.Clone.Cluster
	for {
		state := a.Store.State()
		source, _ := state.Cluster(name)
		l, _ := state.Leadership(name)
		isSource := source.UID(l.SystemID) == clone.Origin.Clone.UID && source.Spec.Backup.Enabled()
		if !isSource || !isRunning(&source) || source.BackupState().Flushed >= clone.Revision {
			return nil
		}
		if clock.Sleep(ctx, 100*time.Millisecond) != nil {
			return model.Errorf(model.CodeUnavailable, "%s has not archived its latest WAL; see pgctl status %[1]s, "+
				"or set its numberOfInstances to 0 to restore only what is archived", name)
		}
	}
}
