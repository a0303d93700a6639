// Package member carries out the steps of an adoption or release on the host of one member. It runs as a child job
// outside the daemon's sandbox. Each step can be repeated, also after a power loss in its middle.
//
// The member's OS user controls its paths and processes. So files, connections and programs go through Request.User.
// Root only keeps the record, renames the directories, and manages units and addresses.
package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/adoption/outcome"
	"github.com/pgctl/pgctl/node/features/adoption/plain"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

// Command returns the arguments that make pgctl call [Run].
func Command() []string { return process.JobCommand("owner-change") }

// A Request asks for the current step of Cluster.Status.OwnerChange.
type Request struct {
	Cluster    model.Cluster
	Host       string
	RecordFile string // where the host keeps what it needs to give the member back
	DataLink   string // by which the team's backup tool finds the data, or ""
	Bin        string // the programs of the cluster's PostgreSQL version
	Units      bool   // the daemon runs under systemd

	User foreign.User // the host's postgres_user

	// These are set in the first step of the way back, since the instance leaves the store later.
	PGData   string
	WALDir   string           // empty unless pg_wal leads to a directory of pgctl
	Baseline outcome.Baseline // only in a release
	Plain    *plain.Request   // nil for a release to Patroni
}

// A Result has the fields of that name in fsm.ReportOwnerChange.
type Result struct {
	Checkpoint model.LSN
	HasPrimary bool
}

// A record is the content of Request.RecordFile. It has Patroni's credentials, and so never leaves the host.
type record struct {
	Patroni    *foreign.Patroni  `json:"patroni,omitempty"`
	Files      map[string][]byte `json:"files,omitempty"`      // the configuration before the adoption, by path
	Parameters map[string]string `json:"parameters,omitempty"` // of the spec at that time
	Arguments  []string          `json:"arguments,omitempty"`  // of the postmaster
	Active     []string          `json:"active,omitempty"`     // those of the member's OtherUnits that were running
	Dependents []string          `json:"dependents,omitempty"` // running units that systemd stops with the member's
	HadRoles   bool              `json:"hadRoles,omitempty"`   // of pgctl, from an earlier release
	Before     *Before           `json:"before,omitempty"`

	PGData   string         `json:"pgdata,omitempty"`
	WALDir   string         `json:"walDir,omitempty"`
	Plain    *plain.Request `json:"plain,omitempty"`
	MovedOut bool           `json:"movedOut,omitempty"`
}

// job is one run of a step.
type job struct {
	Request
	change    *model.OwnerChange
	self      model.Member
	isPrimary bool
	record    record
	result    Result
}

// timeoutOf bounds one attempt at a step.
func timeoutOf(step model.OwnerChangeStep) time.Duration {
	switch step {
	case model.StepDisable: // a checkpoint, while the cluster serves
		return 10 * time.Minute
	case model.StepStopPrimary, model.StepStopStandbys: // clients are waiting
		return time.Minute
	default:
		return 2 * time.Minute
	}
}

// Run carries out a step. Its error says what is wrong with the member, in words for the operator.
func Run(ctx context.Context, request Request, report func(Result)) error {
	j := &job{Request: request, change: request.Cluster.Status.OwnerChange}
	j.self, _ = model.MemberOn(j.change.Members, request.Host)
	j.isPrimary = j.change.Members[0].Host == request.Host
	if err := errors.Join(j.User.CheckUnprivileged(), j.load()); err != nil {
		return err
	}

	step := j.steps()[j.change.Step]
	if step == nil {
		return fmt.Errorf("unknown step %q", j.change.Step)
	}
	ctx, cancel := context.WithTimeout(ctx, timeoutOf(j.change.Step))
	defer cancel()
	if err := step(ctx); err != nil {
		return err
	}

	report(j.result)
	return nil
}

type steps map[model.OwnerChangeStep]func(context.Context) error

func (j *job) steps() steps {
	switch {
	case j.change.Kind == model.OpAdopt && !j.change.Withdrawn:
		return steps{
			model.StepPrepare:      j.prepare,
			model.StepPause:        j.pause,
			model.StepDisable:      j.disable,
			model.StepStopPrimary:  j.stopPrimary,
			model.StepStopStandbys: j.stopStandby,
			model.StepRevert:       j.revert,
			model.StepResume:       j.resumeReverted,
			model.StepConfirm:      j.confirm,
		}
	case j.change.Scope != "":
		return steps{
			model.StepCheck:         j.checkReturn,
			model.StepShutDown:      j.prepareWithdrawal,
			model.StepMoveOut:       j.moveOut,
			model.StepStartPrimary:  j.startUnderPatroni,
			model.StepStartStandbys: j.startUnderPatroni,
			model.StepResume:        j.resumeReleased,
			model.StepConfirm:       j.confirm,
		}
	case j.change.Withdrawn:
		return steps{
			model.StepShutDown:     j.prepareWithdrawal,
			model.StepMoveOut:      j.moveOut,
			model.StepStartPrimary: j.startWithdrawn,
			model.StepResume:       j.resumeWithdrawn,
			model.StepConfirm:      j.confirm,
		}
	default:
		return steps{
			model.StepCheck:         j.checkPlain,
			model.StepMoveOut:       j.moveOutPlain,
			model.StepStartPrimary:  j.startPlain,
			model.StepStartStandbys: j.startPlain,
			model.StepResume:        j.startPlain,
			model.StepConfirm:       j.confirm,
		}
	}
}

func (j *job) load() error {
	text, err := userfs.Own.ReadFile(j.RecordFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && json.Unmarshal(text, &j.record) != nil {
		return fmt.Errorf("%s is damaged", j.RecordFile)
	}

	if j.record.Patroni != nil {
		j.record.Patroni.User = j.User
	}
	return err
}

func (j *job) save() error {
	text, err := json.Marshal(j.record)
	if err != nil {
		return err
	}

	dir := filepath.Dir(j.RecordFile)
	if err := userfs.Own.Mkdir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(userfs.Own.WriteFile(j.RecordFile, text, durable.Options{}), userfs.Own.SyncDirs(filepath.Dir(dir)))
}

// files returns the file system as the member's OS user may access it.
func (j *job) files() userfs.Files { return j.User.Files() }

// withSession calls do with a superuser's session whose commits wait for no standby.
func (j *job) withSession(ctx context.Context, do func(*pgx.Conn) error) error {
	return j.withSessionIn(ctx, "postgres", do)
}

func (j *job) withSessionIn(ctx context.Context, database string, do func(*pgx.Conn) error) error {
	conn, err := j.User.Connect(ctx, j.self.DataDir, j.record.Patroni, database)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)

	const settings = "set synchronous_commit = local; set statement_timeout = 0; set default_transaction_read_only = off"
	if _, err := conn.Exec(ctx, settings); err != nil {
		return err
	}
	return do(conn)
}

// await is like Await, but says what it has waited for.
func await(ctx context.Context, what string, check func() error) error {
	if err := Await(ctx, check); err != nil {
		return model.Errorf(model.CodeUnavailable, "timed out waiting for %s: %w", what, err)
	}
	return nil
}

// Await calls check until that succeeds. When ctx is done, it returns the last error that was not due to that.
func Await(ctx context.Context, check func() error) error {
	var last error
	for delay := 5 * time.Millisecond; ; delay = min(delay*5/4, 500*time.Millisecond) {
		err := check()
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if clock.Sleep(ctx, delay) != nil {
			return last
		}
	}
}

var errNotYet = errors.New("it has not happened")

// awaitTrue waits until a query returns true.
func awaitTrue(ctx context.Context, conn *pgx.Conn, what, sql string, args ...any) error {
	return await(ctx, what, func() error {
		var holds bool
		if err := conn.QueryRow(ctx, sql, args...).Scan(&holds); err != nil || holds {
			return err
		}
		return errNotYet
	})
}
