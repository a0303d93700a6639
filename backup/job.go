package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
)

// Job is the request of a child job that reports values of type Update; see process.RunChild. A job writes data into
// its working directory, and its I/O on a repository may outlast its context. One that fails still reports the result
// that it has so far.
type Job[Update any] interface {
	name() string
	run(ctx context.Context, report func(Update)) error
}

// Handlers returns the child's side of each Job.
func Handlers() []process.Handler {
	return []process.Handler{
		handler[Create](), handler[Expire](), handler[Delete](), handler[List](), handler[Dump](), handler[Drill](),
		handler[Restore](), handler[RestoreObject](), handler[LiveClone](), handler[CopyStandby](), handler[RebuildStandby](),
		handler[RestoreUnpromoted](), handler[LinkStandby](),
		handler[Survey](), handler[Scrub](), handler[Drain](), handler[Deletion](), handler[Snapshot](), handler[Mark](),
		handler[ReadBack](),
	}
}

func handler[Request Job[Update], Update any]() process.Handler {
	var zero Request
	return process.Handle(Command(zero), func(ctx context.Context, job Request, report func(Update)) error {
		LimitMemory()
		return job.run(ctx, report)
	})
}

// Command returns the arguments with which pgctl serves a job.
func Command[Update any](job Job[Update]) []string { return process.JobCommand(job.name()) }

// Run carries out a job in a child process, as the OS user of an instance. It reports and fails like control.RunChild.
func Run[Update any](
	ctx context.Context, pg *control.Instance, dir control.WorkDir, job Job[Update], onUpdate func(Update),
) (Update, error) {
	return control.RunChild(ctx, pg, dir, Command(job), job, onUpdate)
}

// RunAs is like Run for a job that belongs to no instance. It sets child.Args, and fails like process.RunChild.
func RunAs[Update any](ctx context.Context, child process.Child, job Job[Update]) (Update, error) {
	child.Args = Command(job)
	return process.RunChild(ctx, child, job, func(Update) {})
}

// LimitMemory makes the garbage collector keep a process small that does nothing but use a repository.
func LimitMemory() { debug.SetMemoryLimit(80 << 20) }

// jobMemory is the limit for backups and restores, in which each worker has a pack and a part of the index.
const jobMemory = 192 << 20

func raiseMemoryLimit() { debug.SetMemoryLimit(jobMemory) }

// StepCopyObject is the only step of the restore of a database or table that changes the cluster.
const StepCopyObject = "copying into the cluster"

// The steps of a restore whose progress is in bytes of WAL.
const (
	StepVerifyWAL = "verifying WAL"
	StepReplay    = "replaying WAL"
)

// Progress tells what a running job is doing.
type Progress struct {
	Step  string `json:"step,omitempty"` // such as "replaying WAL"
	Done  int64  `json:"done"`           // bytes of that step; 0 if it is not measured
	Total int64  `json:"total"`          // an estimate; 0 if unknown
}

// Describe returns the step with its progress, such as "restoring 40% of 2048 MiB".
func (p Progress) Describe() string {
	if p.Total <= 0 {
		return p.Step
	}
	total := max(p.Done, p.Total)
	return fmt.Sprintf("%s %d%% of %s", p.Step, 100*p.Done/total, model.FormatBytes(total))
}

// Location names the backups of a cluster in one repository.
type Location struct {
	AccessFile string `json:"accessFile"` // see OpenFile
	Path       string `json:"path"`       // NAME/UID; see OpenCluster
}

// repositories are those of one cluster.
type repositories struct {
	repository *Repository // on which the job works
	other      *Repository // or nil
}

// open opens the repositories, and completes l.Path.
func (l *Location) open() (repositories, error) {
	repository, err := OpenCluster(l.AccessFile, &l.Path)
	if err != nil {
		return repositories{}, err
	}
	return repositories{repository: repository, other: openOther(l.AccessFile, l.Path)}, nil
}

// openReachable is like open, but fails without the marker. It gives up on a repository that hangs if work on the other
// one may be waiting.
func (l *Location) openReachable() (repositories, error) {
	both, err := l.open()
	if err != nil {
		return both, err
	}
	if both.other == nil {
		return both, both.repository.marker.check()
	}
	return both, within(both.repository.checkReachable)
}

// OpenCluster is like OpenFile. If path lacks the UID and the repository has only one, it is added. With none it
// returns CodeNotFound, and with several CodeConflict.
func OpenCluster(accessFile string, path *string) (*Repository, error) {
	access, err := readAccess(accessFile)
	if err != nil {
		return nil, err
	}
	return openCluster(access, path, "", "set spec.clone.uid to")
}

// openCluster also tells series apart by the ID of a backup, if that is not empty. advice begins the hint otherwise.
func openCluster(access Access, path *string, backup, advice string) (*Repository, error) {
	repository, err := Open(access, *path)
	if err != nil || strings.Contains(*path, "/") {
		return repository, err
	}

	uids, err := repository.List("")
	var described []string
	if len(uids) > 1 { // a versioned bucket may go on listing a directory whose files are all deleted
		uids = slices.DeleteFunc(uids, func(uid string) bool {
			records, err := repository.List(uid + "/" + catalogDir)
			if err == nil && (len(records) == 0 || backup != "" && !slices.Contains(records, backup+".json")) {
				return true
			}
			described = append(described, fmt.Sprintf("%s (last backup %s)", uid, newestID(records)))
			return false
		})
	}

	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case len(uids) == 0:
		return nil, model.Errorf(model.CodeNotFound, "the repository has no cluster %s", *path)
	case len(uids) > 1:
		return nil, model.Errorf(model.CodeConflict, "the repository has several clusters named %s", *path).
			WithHint("%s one of %s", advice, strings.Join(described, ", "))
	}

	*path += "/" + uids[0]
	return Open(access, *path)
}
