package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/backup/objectcopy"
	"github.com/pgctl/pgctl/model"
)

// Action is the kind of a Request.
type Action string

// Actions.
const (
	ActionCreate  Action = "create"
	ActionExpire  Action = "expire"
	ActionDelete  Action = "delete"
	ActionDump    Action = "dump" // creates a logical backup and expires old ones
	ActionList    Action = "list" // reports the backups and dumps
	ActionSurvey  Action = "survey"
	ActionRestore Action = "restore"
	ActionVerify  Action = "verify"  // a restore drill
	ActionCopy    Action = "copy"    // like a restore, from a running primary
	ActionStandby Action = "standby" // copies a running instance, and replays nothing
	ActionScrub   Action = "scrub"
)

// jobMemory is the limit for backups and restores, in which each worker has a pack and a part of the index.
const jobMemory = 192 << 20

// LimitMemory makes the garbage collector keep a process small that does nothing but use a repository.
func LimitMemory() { debug.SetMemoryLimit(80 << 20) }

// Request is the input of Run.
type Request struct {
	Action     Action `json:"action"`
	AccessFile string `json:"accessFile"` // see OpenFile
	// Path is the cluster's directory in the repository. For a restore it may lack the UID if there is only one.
	Path   string `json:"path"`
	Backup string `json:"backup,omitempty"` // ID of the backup to delete or verify; the default is the newest

	// To create a backup:
	Instance string `json:"instance,omitempty"`
	Conninfo string `json:"conninfo,omitempty"` // of a role with REPLICATION or, for a dump, of a superuser
	Manifest []byte `json:"manifest,omitempty"`
	DataDir  string `json:"dataDir,omitempty"` // also to scrub, with Bin and Policy.MaxReadRate, and to reflink
	Full     bool   `json:"full,omitempty"`    // use no block of a complete backup
	Keep     bool   `json:"keep,omitempty"`
	After    string `json:"after,omitempty"` // the last ID in the other repository, which the new one must follow
	// AcceptDamage lists the backup even if it has pages with invalid checksums.
	AcceptDamage bool `json:"acceptDamage,omitempty"`

	// To copy, besides Conninfo:
	Slot   string `json:"slot,omitempty"`   // see datacopy.Copy
	WALDir string `json:"walDir,omitempty"` // to which pg_wal links, if any
	// Seed is older data that spares transfers, also for a restore; see datacopy.Target.
	Seed string `json:"seed,omitempty"`
	Thin *Thin  `json:"thin,omitempty"`

	// To expire backups:
	Policy    model.Backup `json:"policy,omitzero"`
	KeepSince time.Time    `json:"keepSince,omitzero"` // logical backups that ended earlier expire
	Unusable  []string     `json:"unusable,omitempty"` // IDs of backups that do not count
	// KeepWAL, unless 0, is where the WAL begins that stays although no backup needs it. It applies to a deletion too.
	KeepWAL model.LSN `json:"keepWAL,omitempty"`

	Drain *Drain `json:"drain,omitempty"`

	Survey   *Survey   `json:"survey,omitempty"`   // for ActionSurvey
	Snapshot *Snapshot `json:"snapshot,omitempty"` // all that ActionSnapshot needs

	Deletion *Deletion `json:"deletion,omitempty"` // all that ActionExpireEarlier needs

	// To restore or verify:
	Target      model.Clone       `json:"target,omitzero"`
	Bin         string            `json:"bin,omitempty"` // directory of PostgreSQL's programs
	Incarnation model.Incarnation `json:"incarnation,omitempty"`
	Standby     bool              `json:"standby,omitempty"` // replay nothing, and leave the data directory of a standby

	// Object makes a restore end with the copy of a database or table, and leave files for the caller to delete.
	Object *objectcopy.Request `json:"object,omitempty"`

	// Of the cluster that gets the data, also to copy:
	Parameters   map[string]string `json:"parameters,omitempty"`   // see config.DataParameters
	Port         int               `json:"port,omitempty"`         // 0 if the data will not run
	CronDatabase string            `json:"cronDatabase,omitempty"` // cron.database_name
	MaskFile     string            `json:"maskFile,omitempty"`     // a psql script that runs after recovery
	MaskDatabase string            `json:"maskDatabase,omitempty"` // in which it begins

	// Archived is how far the repository is known to reach. Unflushed means that the source still has later WAL.
	Archived  model.RecoveryPoint `json:"archived,omitzero"`
	Unflushed bool                `json:"unflushed,omitempty"`
}

// Thin makes a copy share the blocks of its source, which is on the same host.
type Thin struct {
	Files   string `json:"files"`   // see control.OpenServed
	Primary string `json:"primary"` // like Request.Conninfo; the copy gets all that this has committed
}

// StepCopyObject is the only step of the restore of a database or table that changes the cluster.
const StepCopyObject = "copying into the cluster"

// The steps of a restore whose progress is in bytes of WAL.
const (
	StepVerifyWAL = "verifying WAL"
	StepReplay    = "replaying WAL"
)

// Update is a report of a running job. Fields that have not changed are empty, except for Done and Total.
type Update struct {
	Progress string `json:"progress,omitempty"` // the step, such as "replaying WAL"
	Done     int64  `json:"done"`               // bytes of that step; 0 if it is not measured
	Total    int64  `json:"total"`              // an estimate; 0 if unknown
	NeedsWAL bool   `json:"needsWAL,omitempty"` // the job waits for the primary to archive its current segment

	// The result:
	Backup      string             `json:"backup,omitempty"`      // ID of the backup that was created or restored
	Reached     string             `json:"reached,omitempty"`     // describes the point at which recovery ended
	Result      string             `json:"result,omitempty"`      // describes the database or table that was restored
	Size        int64              `json:"size,omitempty"`        // bytes of data that were restored, copied or scrubbed
	Fetched     int64              `json:"fetched,omitempty"`     // those of them that were not there already
	Damage      string             `json:"damage,omitempty"`      // describes the damaged pages that were read
	NoChecksums bool               `json:"noChecksums,omitempty"` // a scrub could only find read errors
	Catalog     []model.BaseBackup `json:"catalog,omitempty"`
	Dumps       []model.Dump       `json:"dumps,omitzero"`  // empty, but not nil, after the last one was deleted
	Found       *model.Series      `json:"found,omitempty"` // by a survey
	InUse       bool               `json:"inUse,omitempty"` // see Deletion.Later
}

// Describe returns the step with its progress, such as "restoring 40% of 2048 MiB".
func (u Update) Describe() string {
	if u.Total <= 0 {
		return u.Progress
	}
	total := max(u.Done, u.Total)
	return fmt.Sprintf("%s %d%% of %s", u.Progress, 100*u.Done/total, model.FormatBytes(total))
}

type job struct {
	Request
	repository  *Repository
	other       *Repository // the cluster's other repository, or nil
	binary, dir string
	report      func(Update)

	omits     func(path string) bool // if not nil, the files for which extract leaves holes
	recovered bool                   // what can still fail has nothing to do with the repository
}

// Command returns the arguments with which pgctl serves Run as a child job.
func Command() []string { return []string{"backup", "job"} }

// Run carries out a request. It restores into the working directory, and keeps what is of use there. It is the work of
// a child job: it limits the memory of the process, and I/O on the repository may outlast ctx. It fails like RunIn.
func Run(ctx context.Context, request Request, report func(Update)) error {
	LimitMemory()
	if request.Action == ActionCreate || request.Action == ActionRestore || request.Action == ActionVerify {
		debug.SetMemoryLimit(jobMemory)
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	return RunIn(ctx, dir, request, report)
}

// RunIn is like Run with another directory. It fails like OpenCluster if the action needs a repository, and with
// CodeInvalid for an unknown action. An action that fails still reports the result that it has so far.
func RunIn(ctx context.Context, dir string, request Request, report func(Update)) error {
	binary, err := os.Executable() // for restore_command
	if err != nil {
		return err
	}

	switch request.Action {
	case ActionSnapshot:
		return request.Snapshot.save(time.Now())
	case ActionExpireEarlier:
		left, err := request.Deletion.run()
		report(left)
		return err
	case ActionDrain:
		return request.drain()
	}

	j := &job{Request: request, binary: binary, dir: dir, report: report}
	if work := j.withoutRepository(); work != nil {
		result, err := work(ctx)
		report(result)
		return err
	}

	j.repository, err = OpenCluster(j.AccessFile, &j.Path)
	if err != nil {
		return err
	}
	j.repository.keepWAL = j.KeepWAL
	j.other = openOther(j.AccessFile, j.Path)
	if j.other != nil && j.Action != ActionRestore {
		if err := within(j.repository.checkReachable); err != nil { // work on the other one may be waiting
			return err
		}
	}
	return j.run(ctx)
}

// run carries out an action on the repository.
func (j *job) run(ctx context.Context) (err error) {
	if j.Action == ActionDump || j.Action == ActionDelete && model.IsDumpID(j.Backup) {
		return j.runDump(ctx)
	}

	var result Update
	switch j.Action {
	case ActionSurvey:
		result.Found, err = j.repository.survey(*j.Survey, j.other)
		j.report(result)
		return err
	case ActionCreate:
		result, err = j.create(ctx)
	case ActionDelete:
		err = j.repository.remove(j.Backup)
	case ActionList:
		result.Dumps, err = j.repository.dumps()
	case ActionExpire:
		err = j.repository.expire(j.Policy, time.Now(), j.Unusable...)
	case ActionRestore:
		if j.Object != nil {
			err = j.Object.Check(ctx)
		}
		if err == nil {
			result, err = j.restoreFromEither(ctx)
		}
	case ActionVerify:
		result, err = j.restore(ctx)
	default:
		return model.Errorf(model.CodeInvalid, "unknown action %.40q", j.Action)
	}

	if j.Action != ActionRestore { // even a failed action may have changed the catalog
		all, listErr := j.repository.catalog()
		result.Catalog = summaries(all)
		if err == nil {
			err = listErr
		}
	}
	j.report(result)
	return err
}

// withoutRepository returns the work of an action that needs no repository, or nil.
func (j *job) withoutRepository() func(context.Context) (Update, error) {
	switch j.Action {
	case ActionCopy:
		return j.copyLive
	case ActionStandby:
		return j.copyFiles
	case ActionScrub:
		return j.scrub
	default:
		return nil
	}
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
