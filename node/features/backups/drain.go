package backups

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	stopPollInterval = 50 * time.Millisecond // an upgrade waits for the last WAL while the cluster is down
	maxDrainDelay    = 10 * time.Second      // after a failure
	// An attempt times out after drainTimeout, plus the time for one segment at slowestRate bytes per second.
	drainTimeout    = 20 * time.Second
	slowestRate     = 1 << 20
	outboxScanEvery = time.Minute // besides Drainer.Wake
)

// Drainer archives the WAL that stopped and former primaries have left on this host, and records the end of a stopped
// cluster's archive. PostgreSQL's shutdown therefore never waits for the archive, and neither does a change of primary.
type Drainer struct {
	agent    *Agent
	outboxes func(instance string) ([]control.Outbox, error)
	push     pushFunc
	wake     chan struct{}
	wakes    atomic.Uint64
}

// A pushFunc archives an outbox for a limited time.
type pushFunc func(
	*drainPass, context.Context, control.Outbox, model.ClusterSpec, archive.Outbox,
) (timedOut bool, err error)

// NewDrainer returns a Drainer. outboxes finds those of the instances whose names match a glob pattern.
func NewDrainer(a *Agent, outboxes func(instance string) ([]control.Outbox, error)) *Drainer {
	return &Drainer{agent: a, outboxes: outboxes, push: (*drainPass).push, wake: make(chan struct{}, 1)}
}

// Wake tells d that an instance has filled its outbox. It does not block.
func (d *Drainer) Wake() {
	d.wakes.Add(1)
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// Controller returns the host controller, which has a key for each instance name with work to do.
func (d *Drainer) Controller() service.Controller {
	var found []control.Outbox
	var wakes uint64
	var nextScan time.Duration

	return service.Controller{
		Name: "wal-drain", Reconcile: d.reconcile, MaxBackoff: maxDrainDelay, Resync: outboxScanEvery,
		Topics: []fsm.Topic{fsm.HostTopic(d.agent.Host), fsm.ClustersTopic, fsm.BackupsTopic},
		Wake:   func() <-chan struct{} { return d.wake }, Pause: stopPollInterval,
		Keys: func(state *fsm.State) service.Keys {
			if now, n := d.agent.Clock.Now(), d.wakes.Load(); n != wakes || now >= nextScan {
				wakes = n
				nextScan = now + outboxScanEvery
				found, _ = d.outboxes("*") // a missing disk has its own event
			}

			keys := service.Keys{}
			for _, o := range found {
				keys[service.Key{Cluster: state.ClusterOf(o.Name), Instance: o.Name}] = wakes
			}
			for c := range state.Clusters() {
				for _, w := range c.Status.Data.Unarchived {
					if w.Host == d.agent.Host {
						keys[service.Key{Cluster: c.Name, Instance: w.Instance}] = wakes
					}
				}
			}
			for i := range state.InstancesOf(d.agent.Host) {
				if wanted := lastWALWanted(state, i); wanted != 0 {
					keys[service.Key{Cluster: i.Cluster, Instance: i.Name}] = service.Version(i.Revision, wanted)
				}
			}
			return keys
		},
	}
}

// lastWALWanted returns a store index if i is a primary that was told to stop, and the end of its archive has yet to be
// recorded, either for that stop or for a later restore. Otherwise it returns 0.
func lastWALWanted(state *fsm.State, i model.Instance) uint64 {
	if i.Desired != model.DesiredStopped {
		return 0
	}
	c, _ := state.Cluster(i.Cluster)
	l, _ := state.Leadership(i.Cluster)
	if l.Phase != model.Steady || l.Primary != i.Incarnation || !l.Serving || !c.HasBackups() {
		return 0
	}

	wanted := flushWanted(state, c.Name, c.Repository(model.FirstRepository))
	if c.LacksLastWAL(&l, i) || wanted > c.Flushed() {
		return max(wanted, i.Revision)
	}
	return 0
}

// drainPass is one attempt for an instance name.
type drainPass struct {
	*Agent
	state   *fsm.State
	cluster model.Cluster
	name    string

	left       []model.UnarchivedWAL
	unfinished bool // an outbox is not empty, even if the archive does not need it yet
	held       bool // an outbox is kept until a revert of the store is dismissed
}

func (d *Drainer) reconcile(ctx context.Context, key service.Key) (time.Duration, error) {
	a := d.agent
	now := time.Now().UTC()
	if i, _ := a.Store.State().Instance(key.Instance); i.Host == a.Host && i.Desired == model.DesiredStopped {
		if stopped, err := a.ServeStopped(ctx, "", i); err != nil || !stopped {
			return stopPollInterval, err
		}
	}

	// A host that is cut off could take a deposed primary for the current one, and archive WAL beyond the fork.
	if err := a.Store.Linearize(ctx); err != nil {
		return 0, err
	}

	p := &drainPass{Agent: a, state: a.Store.State(), name: key.Instance}
	l, _ := p.state.Leadership(key.Cluster)
	p.cluster, _ = p.state.Cluster(key.Cluster)
	if p.cluster.Name == "" {
		return 0, nil // the purge removes the outbox
	}
	if l.Phase == model.Recruiting || l.Phase == model.Promoting || l.Phase == model.Unknown {
		if !isRunning(&p.cluster) { // no election takes place
			return outboxScanEvery, nil
		}
		return pollInterval, nil // the history is not settled
	}

	var stop *model.RecoveryPoint
	i, _ := p.state.Instance(key.Instance)
	if i.Host == a.Host && lastWALWanted(p.state, i) != 0 {
		var err error
		stop, err = p.setLastWALAside(ctx, i, &l, now)
		if errors.Is(err, errStillRunning) {
			return stopPollInterval, nil
		}
		if err != nil {
			p.left = append(p.left, p.entry(p.cluster.UID(l.SystemID), err))
		}
	}

	outboxes, err := d.outboxes(key.Instance)
	if err != nil {
		return 0, err
	}
	for _, o := range outboxes {
		err = errors.Join(err, p.drain(ctx, o, d.push))
	}

	var commands []fsm.Command
	if stop != nil && len(p.left) == 0 {
		var err error
		commands, err = p.endWindows(ctx, i, &l, *stop)
		if err != nil {
			p.left = append(p.left, p.entry(p.cluster.UID(l.SystemID), err))
		}
	}

	err = errors.Join(err, p.record(ctx, p.left, commands...))
	if p.unfinished {
		return stopPollInterval, err
	}
	if len(p.left) > 0 {
		return maxDrainDelay, err
	}
	if p.held {
		return outboxScanEvery, err
	}
	return 0, err
}

var errStillRunning = errors.New("PostgreSQL is still running")

// setLastWALAside fills the outbox of a stopped primary. It returns where the archive will end, or an error if the last
// segment is incomplete. Archiving that would collide with what PostgreSQL makes of it after the next start.
func (p *drainPass) setLastWALAside(
	ctx context.Context, i model.Instance, l *model.Leadership, now time.Time,
) (*model.RecoveryPoint, error) {
	pg, _, err := p.locate(i)
	if err != nil {
		return nil, err
	}

	data, err := pg.ControlData(ctx)
	if _, _, _, running := pg.Processes.Find(pg.PGData()); running {
		return nil, errStillRunning
	}
	if err != nil {
		return nil, err
	}

	if _, err := pg.SetWALAside(p.cluster.UID(l.SystemID), steadyTimeline(l)); err != nil {
		return nil, err
	}

	end, complete := data.SwitchedAt()
	if !complete {
		return nil, errors.New("PostgreSQL has not completed its last segment with a clean shutdown")
	}
	return &model.RecoveryPoint{Time: now, Timeline: data.Timeline, LSN: end}, nil
}

// steadyTimeline returns the timeline of the last primary that could acknowledge commits.
func steadyTimeline(l *model.Leadership) model.Timeline {
	for _, r := range slices.Backward(l.History) {
		if r.State == model.TimelineSteady {
			return r.Timeline
		}
	}
	return 1
}

func (p *drainPass) entry(uid string, err error) model.UnarchivedWAL {
	w := model.UnarchivedWAL{Instance: p.name, Host: p.Host, UID: uid}
	if err != nil {
		w.Error = fmt.Sprintf("%.400s", model.Message(err))
	}
	return w
}

// destination returns the leadership of the data with a UID, and the spec that says where its WAL goes. It returns
// false if the cluster has no such data.
func (p *drainPass) destination(uid string) (l model.Leadership, spec model.ClusterSpec, known bool) {
	l, _ = p.state.Leadership(p.cluster.Name)
	if p.cluster.UID(l.SystemID) == uid {
		spec = p.cluster.Spec
		spec.Backup.Repository = p.cluster.Repository(model.FirstRepository).Spec.Repository // with the former keys
		spec.Backup.Second.Repository = p.cluster.Repository(model.SecondRepository).Spec.Repository
		return l, spec, true
	}

	at := slices.IndexFunc(p.cluster.Status.Replaced, func(g model.Generation) bool { return g.UID() == uid })
	spec = p.cluster.Spec
	if at < 0 {
		return l, spec, false
	}

	history := p.state.History(model.BaseName(p.cluster.Name), p.cluster.Team)
	if n := slices.IndexFunc(history, func(e model.SeriesEntry) bool { return e.UID == uid }); n >= 0 {
		spec.Backup = model.Backup{Repository: history[n].Repository}
		if both := withMirror(history, history[n]); len(both) > 1 {
			spec.Backup.Second.Repository = both[1].Repository
		}
	}
	return p.cluster.Status.Replaced[at].Leadership, spec, true
}

// drain works on an outbox for a limited time, and notes what is left. Progress counts as success.
func (p *drainPass) drain(ctx context.Context, o control.Outbox, push pushFunc) error {
	l, spec, known := p.destination(o.UID)
	if !known {
		return nil
	}
	if p.state.Stands(model.DeclaredIf(!spec.ArchivesWAL())) { // the plan that removed the archive has said so
		return userfs.Own.RemoveAll(o.Path)
	}
	if !spec.ArchivesWAL() { // a lost change may have added an archive
		p.held = true
		return nil
	}

	outbox := archive.Outbox{
		Dir: o.Path, WAL: filepath.Join(o.PGData(), "pg_wal"), Timeline: steadyTimeline(&l),
		Primary: l.Primary != "" && strings.HasPrefix(string(o.Incarnation), string(l.Primary)),
		Shared:  spec.ArchiveCommand != "",
	}
	needed := p.cluster.HasBackups() || p.cluster.WasReplaced(l.Primary)
	before, _ := outbox.Segments(o.Files()) // the job reports an error
	w := p.entry(o.UID, nil)
	w.Files = len(before)
	w.Dir = o.Path
	if needed && w.Files > 0 && len(p.stored()) == 0 {
		_ = p.record(ctx, []model.UnarchivedWAL{w}) // so that nothing removes it meanwhile; archiving matters more
	}

	timedOut, err := push(p, ctx, o, spec, outbox)
	after, listErr := outbox.Segments(o.Files())
	if timedOut && len(after) < len(before) {
		err = nil
	}
	if len(after) == 0 && listErr == nil {
		_ = userfs.Own.Remove(o.Path) // fails if the instance is filling it again
		return err
	}

	w = p.entry(o.UID, errors.Join(err, listErr))
	if needed {
		w.Files = len(after)
		w.Dir = o.Path
		p.left = append(p.left, w)
	}
	p.unfinished = true
	return err
}

func (p *drainPass) push(
	ctx context.Context, o control.Outbox, spec model.ClusterSpec, outbox archive.Outbox,
) (timedOut bool, err error) {
	limit := errors.New("timed out waiting for the archive")
	timeout := drainTimeout + time.Duration(o.SegmentSize(o.Path)/slowestRate)*time.Second
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, limit)
	defer cancel()

	request := repository.Drain{
		Location: repository.Location{
			AccessFile: o.RepositoryFile(model.FirstRepository),
			Path:       model.BaseName(p.cluster.Name) + "/" + o.UID,
		},
		Outbox: outbox,
	}
	// A host that may no longer read the cluster's secrets uses the access that it has.
	loans := p.loansFor(o.Credential(), repository.Scope{Path: request.Path, Writable: true})
	defer loans.end()
	request.Access = loans.addForWriting(ctx, UseBy(&p.cluster, spec.Backup.Repository))
	request.Second = loans.addForWriting(ctx, UseBy(&p.cluster, spec.Backup.Second.Repository))

	_, err = backup.Run(ctx, o.Handle, control.DrainDir, request, nil)
	return errors.Is(err, limit), err
}

// endWindows returns the commands that store the results of endWindow. One repository that reaches the stop suffices,
// and the other then gets only a moment more.
func (p *drainPass) endWindows(
	ctx context.Context, primary model.Instance, l *model.Leadership, stop model.RecoveryPoint,
) (commands []fsm.Command, err error) {
	repositories := p.cluster.Repositories()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	states := make([]model.BackupState, len(repositories))
	errs := make([]error, len(repositories))
	service.Each(repositories, func(n int, r model.ClusterRepository) {
		states[n], errs[n] = p.endWindow(ctx, r, primary, l, stop)
		s := model.Series{Backups: states[n].Backups, Gaps: states[n].Gaps}
		if errs[n] == nil && len(s.Backups) > 0 && s.Broken() == "" {
			time.AfterFunc(tolerance, cancel)
		}
	})

	for n, state := range states {
		if errs[n] == nil && (len(state.Backups) > 0 || errors.Join(errs...) == nil) {
			commands = append(commands,
				fsm.SetBackups{Cluster: p.cluster.Name, Repository: repositories[n].Name, State: state})
		}
	}
	if len(commands) == 0 {
		return nil, errors.Join(errs...)
	}
	return commands, nil
}

// endWindow returns the backup state with which the recovery window in r reaches the stop, or a gap before it. It fails
// while another host holds WAL that may close that gap.
func (p *drainPass) endWindow(
	ctx context.Context, r model.ClusterRepository, primary model.Instance, l *model.Leadership, stop model.RecoveryPoint,
) (model.BackupState, error) {
	next := r.State
	if r.Spec.Enabled() && next.Stopped != primary.Revision {
		found, err := p.checkUpTo(ctx, r, primary, l, stop)
		if err != nil {
			return next, fmt.Errorf("failed to check the repository: %w", err)
		}

		at := slices.IndexFunc(p.cluster.Status.Data.Unarchived, func(w model.UnarchivedWAL) bool {
			return w.Instance != p.name && w.Files > 0 && w.UID == found.UID
		})
		if at >= 0 && found.Broken() != "" {
			return next, fmt.Errorf("%s; waiting for %s", found.Broken(), p.cluster.Status.Data.Unarchived[at])
		}
		next.Backups = found.Backups
		next.Gaps = found.Gaps
	}

	next.Stopped = primary.Revision
	next.Flushed = max(next.Flushed, p.state.Index())
	next.Archived = stop
	return next, nil
}

// checkUpTo returns the current series with the gaps that it has before stop. Unless there are any, it looks only at
// the WAL that the store does not know to be archived.
func (p *drainPass) checkUpTo(
	ctx context.Context, r model.ClusterRepository, primary model.Instance, l *model.Leadership, stop model.RecoveryPoint,
) (model.Series, error) {
	series := p.cluster.Series(r, l.SystemID)
	pg, err := p.writeAccess(ctx, primary, r.Name)
	if err != nil {
		return series, err
	}

	history, err := pg.History(stop.Timeline)
	if err != nil {
		return series, err
	}
	size := pg.SegmentSize(filepath.Join(pg.PGData(), "pg_wal"))
	if size == 0 {
		return series, errors.New("pg_wal has no segment")
	}
	history = append(history, model.TimelineSwitch{Timeline: stop.Timeline, End: archive.OpenEnded})
	series.Archived = onHistory(series.Archived, history)

	check := func(from model.LSN) (model.Series, error) {
		ctx, cancel := context.WithTimeout(ctx, flushTimeout)
		defer cancel()
		request := repository.Check{
			Location: repository.Location{
				AccessFile: pg.RepositoryFile(r.Name),
				Path:       p.cluster.RepositoryPath(l.SystemID),
			},
			Series: series, History: history, SegmentSize: size, From: from, Through: stop.LSN,
		}
		dir := control.DrainDir.For(r.Name)
		found, err := backup.Run(ctx, pg, dir, request, nil)
		if err != nil {
			return series, err
		}
		if found == nil {
			return series, errors.New("the check has reported nothing")
		}
		return *found, nil
	}

	if series.Archived.LSN != 0 && series.Broken() == "" {
		if found, err := check(series.Archived.LSN); err != nil || len(found.Gaps) == 0 {
			return series, err
		}
	}
	return check(0)
}

var digits = regexp.MustCompile(`[0-9A-F]+`)

// stored returns what the store says about the instance on this host.
func (p *drainPass) stored() []model.UnarchivedWAL {
	c, _ := p.Store.State().Cluster(p.cluster.Name)
	return slices.DeleteFunc(slices.Clone(c.Status.Data.Unarchived), func(w model.UnarchivedWAL) bool {
		return w.Host != p.Host || w.Instance != p.name
	})
}

// record commits what is left, if that has changed, together with commands. Errors that differ only in their digits,
// as in the name of a temporary file, count as the same.
func (p *drainPass) record(ctx context.Context, left []model.UnarchivedWAL, commands ...fsm.Command) error {
	same := func(a, b model.UnarchivedWAL) bool {
		a.Error = digits.ReplaceAllString(a.Error, "")
		b.Error = digits.ReplaceAllString(b.Error, "")
		return a == b
	}
	if !slices.EqualFunc(left, p.stored(), same) {
		commands = append(commands,
			fsm.SetUnarchived{Cluster: p.cluster.Name, Instance: p.name, Host: p.Host, WAL: left})
	}

	if len(commands) == 0 {
		return nil
	}
	_, err := server.Commit(ctx, p.Store, commands...)
	return err
}
