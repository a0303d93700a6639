package backups

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/jobqueue"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/backup"
	"github.com/pgctl/pgctl/provision/manifest"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// progressInterval limits the Raft writes that a running task causes.
const progressInterval = 3 * time.Second

// run is one attempt at a task. If the daemon stops, the attempt ends with it and the next daemon starts over.
type run struct {
	*Agent
	instance model.Instance
	task     model.BackupTask
	ticket   *jobqueue.Ticket

	mu     sync.Mutex
	latest backup.Update // all updates so far, merged
}

// runTask carries out the task that is assigned to an instance, and records its outcome.
func (a *Agent) runTask(ctx context.Context, i model.Instance) error {
	c, _ := a.Store.State().Cluster(i.Cluster)
	task := c.BackupState().Task
	if task == nil || task.Instance != i.Name {
		return nil
	}
	admitted := make(chan struct{})
	r := &run{Agent: a, instance: i, task: *task}
	r.ticket = a.Node.Jobs.Add(jobqueue.Job{Priority: jobqueue.Routine, OnAdmit: func() { close(admitted) }})
	defer r.ticket.Done()

	working, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { r.publishProgress(working); cancel() })
	select {
	case <-admitted:
	case <-working.Done():
	}
	began := time.Now()
	err := r.work(working)
	r.ticket.Done()
	abandoned := working.Err() != nil
	cancel()
	if wg.Wait(); abandoned {
		return nil
	}
	r.task.Backup, r.task.Seconds = cmp.Or(r.latest.Backup, r.task.Backup), time.Since(began).Seconds()
	if err != nil {
		r.task.Error = fmt.Sprintf("%.1000s", model.Message(err))
	}
	a.RecordEvent(r.event())
	return a.update(ctx, i.Cluster, func(s *model.BackupState) {
		if !r.isCurrent(*s) {
			return
		}
		if *s = endTask(*s, r.task, time.Now()); r.latest.Catalog != nil {
			s.Backups = r.latest.Catalog[max(0, len(r.latest.Catalog)-maxListed):]
		}
		if dumps := r.latest.Dumps; dumps != nil {
			s.Dumps = dumps[max(0, len(dumps)-maxListedDumps):]
		}
	})
}

// maxListed keeps the backup state well below the size of a Raft entry. Older backups remain in the repository.
const maxListed = 2000

func (r *run) isCurrent(s model.BackupState) bool { return s.Task != nil && s.Task.ID == r.task.ID }

// publishProgress copies the progress to the store. It returns when the task is no longer current.
func (r *run) publishProgress(ctx context.Context) {
	var publishedAt time.Time
	askedForWAL := false
	for clock.Sleep(ctx, 100*time.Millisecond) == nil {
		c, _ := r.Store.State().Cluster(r.instance.Cluster)
		if !r.isCurrent(c.BackupState()) {
			return
		}
		r.mu.Lock()
		progress, askForWAL := r.latest.Progress, r.latest.NeedsWAL && !askedForWAL
		r.mu.Unlock()
		if waiting := r.ticket.Waiting(); waiting != "" {
			progress = "queued: " + waiting
		}
		if !askForWAL && (progress == c.Backups.Task.Progress || time.Since(publishedAt) < progressInterval) {
			continue
		}
		err := r.update(ctx, c.Name, func(s *model.BackupState) {
			if r.isCurrent(*s) {
				task := *s.Task
				task.Progress, s.Task = progress, &task
			}
			if askForWAL {
				s.FlushWanted = r.Store.State().Index() + 1
			}
		})
		publishedAt, askedForWAL = time.Now(), askedForWAL || askForWAL && err == nil
	}
}

func (r *run) work(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	pg, err := r.writeAccess(ctx, r.instance)
	if err != nil {
		return err
	}
	c, _ := r.Store.State().Cluster(r.instance.Cluster)
	l, _ := r.Store.State().Leadership(c.Name)
	request := backup.Request{
		Action: r.task.Action, Backup: r.task.Backup, AccessFile: pg.RepositoryFile(), Bin: pg.Version.Bin,
		Path: c.RepositoryPath(l.SystemID), Target: model.Clone{Cluster: c.Name}, Policy: c.Spec.Backup,
	}
	switch r.task.Action {
	case model.BackupCreate:
		return r.create(ctx, pg, &c, request)
	case model.BackupDump:
		return r.dump(ctx, pg, &c, request)
	case model.BackupDelete:
		if err := checkNoRestore(r.Store.State(), c.Name); err != nil && !model.IsDumpID(r.task.Backup) {
			return err
		}
	}
	return r.execute(ctx, pg, request)
}

// create takes a backup and then expires old ones, unless a restore may need them.
func (r *run) create(ctx context.Context, pg *control.Instance, c *model.Cluster, request backup.Request) (err error) {
	self := pg.Upstream(r.Address, c.Port, "pgctl-backup")
	self.Bulk = true
	request.Instance, request.Conninfo = r.instance.Name, config.GoConninfo(self)
	if request.Manifest, err = manifest.Encode(c); err != nil {
		return err
	}
	if err := r.execute(ctx, pg, request); err != nil || checkNoRestore(r.Store.State(), c.Name) != nil {
		return err
	}
	request.Action = backup.ActionExpire
	if err := r.execute(ctx, pg, request); err != nil && ctx.Err() == nil {
		r.RecordEvent(model.Event{
			Severity: model.SeverityWarning, Cluster: c.Name, Instance: r.instance.Name, Host: r.Host,
			Kind: "backup.expiry_failed", Message: "failed to delete expired backups: " + model.Message(err),
		})
	}
	return nil
}

// execute runs a request in a child process.
func (r *run) execute(ctx context.Context, pg *control.Instance, request backup.Request) error {
	result, err := control.RunChild(ctx, pg, control.ScratchDir, backup.Command(), request, func(u backup.Update) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.latest.Progress, r.latest.NeedsWAL = u.Describe(), u.NeedsWAL
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	result.Backup = cmp.Or(result.Backup, r.latest.Backup)
	r.latest = result
	return err
}

func (r *run) event() model.Event {
	t := r.task
	e := model.Event{Severity: model.SeverityInfo, Cluster: r.instance.Cluster, Instance: t.Instance, Host: r.Host}
	took := time.Duration(t.Seconds * float64(time.Second)).Round(100 * time.Millisecond)
	switch {
	case t.Error != "":
		e.Severity, e.Kind = model.SeverityError, "backup.failed"
		e.Message = fmt.Sprintf("failed to %s: %s", t.Action.Describe(), t.Error)
	case t.Action == model.BackupCreate, t.Action == model.BackupDump:
		e.Kind, e.Message = "backup.created", fmt.Sprintf("created backup %s in %s", t.Backup, took)
	case t.Action == model.BackupVerify:
		e.Kind = "backup.verified"
		e.Message = fmt.Sprintf("restored backup %s up to %s, and checked it, in %s", t.Backup, r.latest.Reached, took)
	default:
		e.Kind, e.Message = "backup.deleted", "deleted backup "+t.Backup
	}
	return e
}
