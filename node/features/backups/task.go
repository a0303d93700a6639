package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/backup/restore"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/jobqueue"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/process"
)

const (
	// settleTime is how long after a failure an agent has seen the shutdown or change of role that caused it.
	settleTime = time.Second
)

// WorkController returns the controller that carries out the operations which are assigned to local instances. It stops
// the work as soon as that assignment ends.
func (a *Agent) WorkController() service.Controller {
	return service.Controller{
		Name: "backups", Reconcile: a.work, Interrupt: true, MaxBackoff: maxErrorDelay,
		Topics: []fsm.Topic{fsm.HostTopic(a.Host), fsm.OperationsTopic},
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{}
			active := state.ActiveOperations()
			for i := range state.InstancesOf(a.Host) {
				keys[service.Key{Cluster: i.Cluster, Instance: i.Name}] = uint64(assignedTo(i.Name, active).ID)
			}
			return keys
		},
	}
}

// assignedTo returns the operation that an instance is to carry out, or the zero value.
func assignedTo(instance string, all []model.Operation) model.Operation {
	for _, op := range all {
		if isBackupWork(op.Kind) && op.Instance == instance && op.Active() && !op.Queued() {
			return op
		}
	}
	return model.Operation{}
}

// work asks to be called again after an attempt, because the operation may come back before its absence was noticed.
func (a *Agent) work(ctx context.Context, key service.Key) (time.Duration, error) {
	state := a.Store.State()
	i, exists := state.Instance(key.Instance)
	t := &attempt{Agent: a, op: assignedTo(i.Name, state.Operations(key.Cluster)), instance: i}
	t.cluster, t.path = locateData(state, key.Cluster)
	t.repository = t.cluster.Repository(t.op.Repository)
	switch {
	case !exists:
		return 0, nil
	case t.op.Phase == model.OpPending:
		return pollInterval, t.run(ctx)
	case t.op.Phase == model.OpRunning:
		op := interrupt(t.op, "the daemon on "+a.Host+" has lost track of it, usually by a restart")
		return pollInterval, record(ctx, a.Store, a.Host, op, t.repository.State)
	}

	pg, _, err := a.locate(i)
	if err != nil {
		return 0, err
	}
	if err := pg.RemoveWorkDir(ctx, control.ScratchDir); err != nil {
		return 0, err
	}

	for _, op := range slices.Backward(state.Operations(key.Cluster)) {
		if isBackupWork(op.Kind) && op.Phase == model.OpCanceled && op.Instance == i.Name && op.Attempts > 0 {
			t.repository = t.cluster.Repository(op.Repository)
			return 0, t.relist(ctx, op)
		}
	}
	return 0, nil
}

// relist reads the lists of backups again after an operation was canceled. It may have stored or expired some by then.
func (t *attempt) relist(ctx context.Context, canceled model.Operation) error {
	backups := t.repository.State
	if backups.Relisted >= canceled.ID || !t.repository.Spec.Enabled() || !isRunning(&t.cluster) ||
		isRestoring(t.Store.State(), &t.cluster) {
		return nil
	}

	result, err := t.execute(ctx)
	if err != nil {
		return err
	}

	backups.Dumps = nil
	backups.Relisted = canceled.ID
	if result.Catalog == nil {
		backups.Backups = nil
	}
	_, err = t.Store.Apply(ctx, setBackupsOf(canceled, withLists(backups, result.Lists)))
	return err
}

// withLists returns the backup state with the lists that a job has reported.
func withLists(s model.BackupState, result repository.Lists) model.BackupState {
	if all := result.Catalog; all != nil {
		s.Backups = s.Foreign.Without(keepDamage(all[max(0, len(all)-model.MaxListedBackups):], s.Backups))
	}
	if all := result.Dumps; all != nil {
		s.Dumps = all[max(0, len(all)-maxListedDumps):]
	}
	return s
}

// locateData returns a cluster and its directory in a repository.
func locateData(state *fsm.State, name string) (c model.Cluster, path string) {
	c, _ = state.Cluster(name)
	l, _ := state.Leadership(name)
	return c, c.RepositoryPath(l.SystemID)
}

// attempt is one run of an operation on this host. It ends with the daemon.
type attempt struct {
	*Agent
	// As they were when it began:
	op         model.Operation
	instance   model.Instance
	cluster    model.Cluster
	repository model.ClusterRepository
	path       string

	latest      atomic.Pointer[repository.CatalogUpdate]
	expiryError string // see model.BackupState
}

var errOtherData = errors.New("the data or the repository of the cluster is being replaced")

// current returns the stored operation and backup state, and whether the attempt still concerns the cluster's data.
func (t *attempt) current() (op model.Operation, backups model.BackupState, sameData bool) {
	state := t.Store.State()
	op, _ = state.Operation(t.op.ID)
	i, _ := state.Instance(t.instance.Name)
	c, path := locateData(state, t.op.Cluster)
	r := c.Repository(t.repository.Name)
	sameData = i.Incarnation == t.instance.Incarnation && path == t.path && !c.Status.Upgrade.Exclusive() &&
		r.Spec.Repository.SameLocation(t.repository.Spec.Repository)
	return op, r.State, sameData
}

// isMine reports whether op, as stored, is still assigned to the instance.
func (t *attempt) isMine(op model.Operation) bool {
	return op.Active() && op.Instance == t.instance.Name
}

func (t *attempt) run(ctx context.Context) error {
	admitted := make(chan struct{})
	ticket := t.Node.Jobs.Add(jobqueue.Job{
		Priority: jobqueue.Routine, Owner: t.cluster.Team, OnAdmit: func() { close(admitted) },
	})
	defer ticket.Done()
	if why := ticket.Waiting(); why != "" {
		op := t.op
		op.Step = "queued on " + t.Host + ": " + why
		_ = operations.Update(ctx, t.Store, op) // only informs
	}
	select {
	case <-admitted:
	case <-ctx.Done():
		return nil
	}

	if begun, err := t.begin(ctx); !begun {
		return err
	}

	var result repository.CatalogUpdate
	var err error
	before := t.observe()
	working, stop := context.WithCancelCause(ctx)
	service.Each([]func(){
		func() { result, err = t.execute(working) },
		func() { stop(t.publishProgress(working)) },
	}, func(_ int, do func()) {
		defer stop(nil)
		do()
	})
	ticket.Done()

	interrupted := errors.Is(err, process.ErrInterrupted) || (err != nil && result.Repeat)
	readsInstance := t.op.Kind == model.OpBackup || t.op.Kind == model.OpDump
	if err != nil && readsInstance {
		_ = clock.Sleep(ctx, settleTime) // finish notices the end of ctx
		interrupted = interrupted || !before.Open || t.observe() != before
	}
	return t.finish(ctx, result, err, interrupted)
}

// begin records that the operation is running, or that it has become pointless or unsafe while it was waiting.
func (t *attempt) begin(ctx context.Context) (begun bool, err error) {
	op, backups, _ := t.current()
	if !t.isMine(op) {
		return false, nil
	}
	c, _ := t.Store.State().Cluster(op.Cluster)
	if err := checkListed(t.Store.State(), &c, op); err != nil {
		return false, operations.Update(ctx, t.Store, op.Cancel("%s", model.AsError(err).Message))
	}

	var commands []fsm.Command
	if op.Kind == model.OpDeleteBackup { // however it ends, the list must not promise the backup
		isBackup := func(b model.BaseBackup) bool { return b.ID == op.Target }
		isDump := func(d model.Dump) bool { return d.ID == op.Target }
		backups.Backups = slices.DeleteFunc(slices.Clone(backups.Backups), isBackup)
		backups.Dumps = slices.DeleteFunc(slices.Clone(backups.Dumps), isDump)
		commands = append(commands, setBackupsOf(op, backups))
	}
	err = operations.Update(ctx, t.Store, op.Run("starting on %s", op.Instance), commands...)
	return err == nil, err
}

// postgresRun identifies a period in which an instance has neither restarted nor changed its role.
type postgresRun struct {
	node.Role
	pid    int
	status string // in postmaster.pid
}

func (t *attempt) observe() (r postgresRun) {
	local, _ := t.Node.Local(t.instance.Name)
	if pg, _, err := t.locate(t.instance); err == nil {
		r.pid, _, r.status, _ = pg.Processes.Find(pg.PGData())
	}
	r.Role = local.Role
	r.Open = r.Open && r.pid != 0 && r.status != "stopping"
	return r
}

// publishProgress copies the progress to the store until ctx is done, or returns errOtherData.
func (t *attempt) publishProgress(ctx context.Context) error {
	askedForWAL := false
	for clock.Sleep(ctx, 100*time.Millisecond) == nil {
		op, backups, sameData := t.current()
		u := t.latest.Load()
		if !sameData {
			return errOtherData
		}
		if u == nil || !t.isMine(op) {
			continue
		}

		var commands []fsm.Command
		if u.NeedsWAL && !askedForWAL {
			backups.FlushWanted = t.Store.State().Index() + 1
			commands = append(commands, setBackupsOf(op, backups))
		}

		op.Progress = model.Progress{Done: u.Done, Total: u.Total}
		if n := len(backups.Dumps); op.Kind == model.OpDump && n > 0 {
			op.Progress.Total = backups.Dumps[n-1].Size
		}
		err := operations.Update(ctx, t.Store, op.Run("%s", cmp.Or(u.Step, op.Step)), commands...)
		askedForWAL = askedForWAL || (u.NeedsWAL && err == nil)
	}
	return nil
}

// finish records how the attempt has ended. It insists, since the alternative is to repeat the work.
func (t *attempt) finish(ctx context.Context, result repository.CatalogUpdate, failure error, interrupted bool) error {
	for err := ctx.Err(); err == nil; err = clock.Sleep(ctx, pollInterval) {
		op, backups, sameData := t.current()
		if sameData {
			backups = t.withResult(backups, result, failure)
		}
		switch {
		case !t.isMine(op):
			return nil
		case !sameData:
			op = interrupt(op, errOtherData.Error())
		case interrupted:
			op = interrupt(op, model.Message(failure))
		case op.Kind == model.OpDrill && errors.Is(failure, model.ErrNoSpace):
			op = withoutRoom(op, t.cluster.Spec.Instances, failure)
		case failure != nil:
			op = op.WithFindings(result.Findings).Fail(failure)
		default:
			op = succeed(op, result)
		}

		if err = record(ctx, t.Store, t.Host, op, backups); err == nil || ctx.Err() != nil {
			break
		}
		t.Log.Warn("failed to record the end of "+op.String()+"; will retry", "cluster", op.Cluster, "error", err)
	}
	return nil
}

// withResult returns the backup state with what the job has listed and found.
func (t *attempt) withResult(s model.BackupState, result repository.CatalogUpdate, failure error) model.BackupState {
	r := t.repository
	r.State = withLists(s, result.Lists)
	if t.op.Kind == model.OpDrill {
		r.State.Backups, _ = withFindings(r.State.Backups, drillFindings(result, failure))
	}
	if t.op.Kind == model.OpBackup && failure == nil {
		r.State.ExpiryError = t.expiryError
	}
	if result.Timing.Size > 0 {
		r.State.Timing = r.State.Timing.With(result.Timing)
	}
	r.State.Holds = holdsOf(t.Store.State(), &t.cluster, r)
	return r.State
}

func succeed(op model.Operation, result repository.CatalogUpdate) model.Operation {
	op.Target = cmp.Or(result.Backup, op.Target)
	took := time.Since(op.Started).Abs().Round(100 * time.Millisecond)
	switch op.Kind {
	case model.OpDrill:
		return op.Succeed("restored backup %s up to %s, and checked it, in %s", op.Target, result.Reached, took)
	case model.OpDeleteBackup:
		return op.Succeed("deleted backup %s", op.Target)
	default:
		details := describeReading(result.Catalog, op.Target)
		if op.Mode == model.ModeExtra {
			details = ", to keep maxRestoreTime" + details
		}
		return op.Succeed("created backup %s in %s%s", op.Target, took, details)
	}
}

// execute runs the job of the operation. Without an operation, it only lists the backups.
func (t *attempt) execute(ctx context.Context) (repository.CatalogUpdate, error) {
	pg, err := t.writeAccess(ctx, t.instance, t.repository.Name)
	if err != nil {
		return repository.CatalogUpdate{}, err
	}

	at := repository.Location{AccessFile: pg.RepositoryFile(t.repository.Name), Path: t.path}
	stored, _ := t.Store.State().Cluster(t.cluster.Name)
	keepWAL := neededByOther(&stored, t.repository.Name, time.Now())

	switch t.op.Kind {
	case model.OpBackup:
		return t.create(ctx, pg, at, keepWAL)
	case model.OpDump:
		return t.dump(ctx, pg, at)
	case model.OpDeleteBackup:
		return t.runChild(ctx, pg, repository.Delete{Location: at, Backup: t.op.Target, KeepWAL: keepWAL})
	case model.OpDrill:
		goal := restore.Goal{
			Location: at, Target: model.Clone{Cluster: t.cluster.Name}, Archived: t.repository.State.Archived,
		}
		goal.Backups.Suspicions = repository.Suspicions(stored.Repository(t.repository.Name).State.Backups)
		return t.runChild(ctx, pg, restore.Drill{
			Goal: goal, Postgres: replayServer(&t.cluster, pg), BesideClones: t.besideThinClones(), Peers: t.drillPeers(pg),
			Backup: cmp.Or(t.op.Target, drillTarget(stored.Repository(t.repository.Name).Series())),
		})
	default:
		return t.runChild(ctx, pg, repository.List{Location: at})
	}
}

// drillPeers returns the instances with which a drill can compare its result. The primary comes first. A
// standby cluster has no role with which to read them.
func (t *attempt) drillPeers(pg *control.Handle) (peers []datacopy.Peer) {
	state := t.Store.State()
	l, _ := state.Leadership(t.cluster.Name)
	if l.Phase == model.Following {
		return nil
	}

	for i := range state.Instances(t.cluster.Name) {
		host, known := state.Host(i.Host)
		if !known || i.Desired != model.DesiredRunning || t.cluster.Spec.Tags[i.Name].Delay > 0 {
			continue
		}

		at := len(peers)
		if i.Incarnation == l.Primary {
			at = 0
		}
		peers = slices.Insert(peers, at, backup.PeerOf(pg, i.Name, host.Address, t.cluster.Status.Port))
	}
	return peers
}

// besideThinClones reports whether the instance shares its storage pool with a thin clone.
func (t *attempt) besideThinClones() bool {
	state := t.Store.State()
	for i := range state.InstancesOf(t.instance.Host) {
		c, _ := state.Cluster(i.Cluster)
		if c.Spec.Pool == t.cluster.Spec.Pool && c.IsThin(slices.Collect(state.Instances(c.Name))) {
			return true
		}
	}
	return false
}

// create takes a backup and then expires old ones.
func (t *attempt) create(
	ctx context.Context, pg *control.Handle, at repository.Location, keepWAL model.LSN,
) (result repository.CatalogUpdate, err error) {
	superuser, stop, err := pg.ServeDumpSessions(ctx)
	if err != nil {
		return result, err
	}
	defer stop()

	self := pg.Upstream(t.Address, t.cluster.Status.Port, "pgctl-backup")
	self.Bulk = true
	policy := t.repository.Spec
	keep := t.op.Mode == model.ModeKeep // which must not inherit damage that no sample has met yet
	request := repository.Create{
		Location:      at,
		Instance:      t.instance.Name,
		Incarnation:   t.instance.Incarnation,
		Conninfo:      config.GoConninfo(self),
		Superuser:     superuser,
		DataDir:       pg.PGData(),
		Full:          t.op.Mode == model.ModeFull || keep || hasDamagedPacks(t.repository.State),
		Keep:          keep,
		Extra:         t.op.Mode == model.ModeExtra,
		KnownDamage:   t.instance.LastScrub().Damage, // the scheduler has found no other
		MaxReadRate:   policy.MaxReadRate,
		MaxUploadRate: policy.MaxUploadRate,
		KeepWAL:       keepWAL,
		Lifetimes:     lifetimes(policy, time.Now()),
	}

	stored, _ := t.Store.State().Cluster(t.cluster.Name)
	instances := slices.Collect(t.Store.State().Instances(t.cluster.Name))
	request = withLineage(request, stored.Repository(t.repository.Name), instances)
	if others := stored.OtherRepository(t.repository.Name).State.Backups; len(others) > 0 {
		request.After = others[len(others)-1].ID
	}
	stored.Status.Inherited = nil // the repository has no classes, so the manifest needs their values
	request.Manifest, err = manifest.Encode(&stored)
	if err != nil {
		return result, err
	}

	result, err = t.runChild(ctx, pg, request)
	if result.Damage != "" && request.KnownDamage == "" {
		_, recordErr := t.Store.Apply(ctx, fsm.RecordScrub{
			Instance: t.instance.Name, Incarnation: t.instance.Incarnation, Damage: fmt.Sprintf("%.300s", result.Damage),
			NoRoom: !pg.HasRoomForCopy(result.Size),
		})
		return result, cmp.Or(recordErr, fmt.Errorf("%w: %s is damaged", process.ErrInterrupted, t.instance.Name))
	}
	if err != nil {
		return result, err
	}

	if catalog := t.expire(ctx, pg, at, keepWAL, result); catalog != nil {
		result.Catalog = catalog
	}
	return result, nil
}

// hasDamagedPacks reports whether a check or drill has found damage among the blocks that a new backup would share.
// They read only some, so none can be trusted.
func hasDamagedPacks(s model.BackupState) bool {
	if len(s.Backups) == 0 {
		return false
	}
	return repository.IsPack(s.Backups[len(s.Backups)-1].BadFile) || drillFoundDamage(s)
}

// drillFoundDamage reports whether that has happened since the newest backup, which must exist. A check may not have
// located the damage yet.
func drillFoundDamage(s model.BackupState) bool {
	drill := s.Last[model.OpDrill]
	return drill.Finished.After(s.Backups[len(s.Backups)-1].Finished) && slices.Contains(drill.Reasons, model.ErrDamaged)
}

func (t *attempt) runChild(
	ctx context.Context, pg *control.Handle, job backup.Job[repository.CatalogUpdate],
) (repository.CatalogUpdate, error) {
	publish := func(u repository.CatalogUpdate) { t.latest.Store(&u) }
	return backup.Run(ctx, pg, control.ScratchDir, job, publish)
}
