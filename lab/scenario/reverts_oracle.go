package scenario

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/promise"
	"github.com/pgctl/pgctl/model"
)

// steadyAdvice is how long the status must give one command before the test runs it, as an operator would.
const steadyAdvice = 3 * time.Second

// rows are IDs from the writer's log, in ascending order.
type rows []int64

func (r rows) has(id int64) bool {
	_, found := slices.BinarySearch(r, id)
	return found
}

// evidence is what the test knows about where the acknowledged rows were at a revert.
type evidence struct {
	everywhere   rows // acknowledged before the snapshot
	archived     rows // in the repository
	beforeRevert rows // acknowledged before the last host lost power
	witnesses    []witness
}

// witness is an instance that was not reverted.
type witness struct {
	member
	rows rows
	late bool // clients wrote again before it answered
}

func (e *evidence) markLate(m member) {
	for n := range e.witnesses {
		if e.witnesses[n].name == m.name {
			e.witnesses[n].late = true
		}
	}
}

// judgeLoss fails if T1 forbids the loss of a row. Otherwise it returns the lost rows that a late witness has.
func (e *evidence) judgeLoss(lost rows) (recoverable rows, err error) {
	violations := map[string]int{}
	for _, id := range lost {
		has := func(w witness) bool { return w.rows.has(id) }
		timely := slices.IndexFunc(e.witnesses, func(w witness) bool { return has(w) && !w.late })

		switch {
		case e.everywhere.has(id):
			violations["were acknowledged before the snapshot"]++
		case !e.beforeRevert.has(id):
			violations["were acknowledged after the revert"]++
		case timely >= 0:
			violations["were on "+e.witnesses[timely].name+", which answered"]++
		case e.archived.has(id):
			violations["were in the repository"]++
		case slices.ContainsFunc(e.witnesses, has):
			recoverable = append(recoverable, id)
		}
	}

	for what, count := range violations {
		err = errors.Join(err, fmt.Errorf("T1: the primary lacks %d rows that %s", count, what))
	}
	return recoverable, err
}

// judge compares the primary with the writer's log. It excuses the rows that no copy had in time.
func (r *revertRound) judge(ctx context.Context) error {
	var lost rows
	err := r.poll(ctx, "the rows of the primary", func(ctx context.Context) (err error) {
		lost, err = r.client.Missing(ctx)
		return err
	})
	if err != nil {
		return err
	}

	recoverable, err := r.evidence.judgeLoss(lost)
	r.logf("the primary lacks %d rows, of which a late host has %d", len(lost), len(recoverable))
	if err != nil {
		return err
	}
	if len(recoverable) > 0 {
		if err := r.judgeLateEvidence(ctx, recoverable); err != nil {
			return fmt.Errorf("T2: %w", err)
		}
	}

	r.excused = append(r.excused, lost...)
	slices.Sort(r.excused)
	return nil
}

// judgeLateEvidence requires a problem that tells how to read the rows, and a history that admits their loss.
func (r *revertRound) judgeLateEvidence(ctx context.Context, recoverable rows) error {
	problem, err := r.waitForProblem(ctx, "commits-missing")
	if err != nil {
		return err
	}
	r.logf("%s: %s; %s", problem.Message, problem.Reason, problem.Hint)

	found, err := r.readInClone(ctx, problem.Hint)
	if err != nil {
		return err
	}
	if absent := slices.DeleteFunc(slices.Clone(recoverable), found.has); len(absent) > 0 {
		return fmt.Errorf("the clone lacks %d of the %d rows", len(absent), len(recoverable))
	}

	return r.poll(ctx, "the history to admit the loss", func(ctx context.Context) error {
		history, err := r.api.Incidents(ctx, r.cluster, client.Recent{Since: r.began.Format(time.RFC3339)})
		admits := func(i api.Incident) bool { return i.Loss != api.DataLossNone && i.Loss != api.DataLossUnknown }
		if err == nil && !slices.ContainsFunc(history.Incidents, admits) {
			err = fmt.Errorf("none of %d incidents does", len(history.Incidents))
		}
		return err
	})
}

var cloneCommand = regexp.MustCompile(`pgctl clone \S+ (\S+) --\w+ [\w-]+`)

// readInClone runs the command for a clone that advice has, returns the writer's rows there, and deletes the clone.
func (r *run) readInClone(ctx context.Context, advice string) (rows, error) {
	match := cloneCommand.FindStringSubmatch(advice)
	if match == nil {
		return nil, errors.New("the hint has no command for a clone")
	}
	if err := r.runAdvice(ctx, match[0]); err != nil {
		return nil, err
	}

	clone := &run{Env: &Env{Lab: r.Lab, api: r.api, cluster: match[1]}}
	var err error
	clone.before, err = clone.observe(ctx)
	if err != nil {
		return nil, err
	}
	found, err := clone.rowsOn(ctx, clone.before.primary)
	return found, errors.Join(err, clone.deleteCluster(ctx))
}

// rowsOn returns the writer's rows on an instance, which need not admit clients.
func (r *run) rowsOn(ctx context.Context, m member) (found rows, err error) {
	const query = "select id from pgctl_writer order by id"
	var text string
	err = r.poll(ctx, "the rows of "+m.name, func(ctx context.Context) (err error) {
		text, err = r.sql(ctx, m, query)
		return err
	})

	for field := range strings.FieldsSeq(text) {
		id, parseErr := strconv.ParseInt(field, 10, 64)
		err = errors.Join(err, parseErr)
		found = append(found, id)
	}
	return found, err
}

// restoreService waits until a new client can commit. If the first problem keeps giving a command meanwhile, it runs
// that one, and returns it.
func (r *run) restoreService(ctx context.Context) (command string, err error) {
	var advice string
	var since time.Time
	err = harness.Poll(ctx, waitTimeout, "service or a command", func(ctx context.Context) error {
		if r.commitAsNewClient(ctx) == nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		status, err := r.status(ctx)
		if err != nil {
			return err
		}

		if first := nextStep(status); first != advice {
			advice = first
			since = time.Now()
		}
		if advice == "" || time.Since(since) < steadyAdvice {
			return fmt.Errorf("%s: %s", status.Health, status.Summary)
		}
		command = advice
		return nil
	})
	if err != nil || command == "" {
		return "", err
	}

	if command == startInstance {
		return "", errAwaitsInstance
	}
	if err := r.runAdvice(ctx, command); err != nil {
		return command, err
	}
	return command, harness.Poll(ctx, waitTimeout, "service after "+command, r.commitAsNewClient)
}

// startInstance is the nextStep while no restore is offered, because an absent instance may have more than the archive.
const startInstance = "start the absent instance"

var errAwaitsInstance = errors.New("the status asks to " + startInstance)

func nextStep(status api.ClusterStatus) string {
	if len(status.Problems) > 0 {
		if p := status.Problems[0]; p.Code == "repository-ahead" && len(p.WaitingFor) > 0 {
			return startInstance
		}
	}
	return firstCommand(status)
}

func firstCommand(status api.ClusterStatus) string {
	if len(status.Problems) == 0 {
		return ""
	}
	return status.Problems[0].Command
}

// uncertainEnd is how a restore after a revert ends; see docs/guides/virtual-machines.md.
const uncertainEnd = "pgctl: the result is incomplete: the data may lack its last commits"

// runAdvice runs a command that the status has given. A restore must admit that the revert may have cost commits.
func (r *run) runAdvice(ctx context.Context, command string) error {
	r.logf("running %s", command)
	ctx, cancel := context.WithTimeout(ctx, 2*waitTimeout)
	defer cancel()
	_, err := workstation{r.Lab}.runConfirming(ctx, "sh", "-ec", command)
	switch {
	case !strings.HasPrefix(command, "pgctl restore "):
		return err
	case err == nil:
		return errors.New(command + " has called its result complete")
	case strings.Contains(err.Error(), uncertainEnd):
		return nil
	}
	return err
}

// settle runs the commands of the problems that a revert leaves, until all servers call the cluster healthy.
func (r *run) settle(ctx context.Context) error {
	err := harness.Poll(ctx, 2*waitTimeout, "the problems of the revert to end", func(ctx context.Context) error {
		status, err := r.status(ctx)
		if err != nil || (status.Settled() && len(status.Problems) == 0) {
			return err
		}

		for _, p := range status.Problems {
			switch {
			case p.Code == "commits-missing":
				err = errors.Join(err, r.runAdvice(ctx, "pgctl instance reinit "+p.Instance+" --yes"))
			case p.Command != "" && slices.Contains(promise.RevertCodes, p.Code):
				err = errors.Join(err, r.runAdvice(ctx, p.Command))
			}
		}
		return errors.Join(err, fmt.Errorf("%s: %s", status.Health, status.Summary))
	})
	if err != nil {
		return err
	}

	for _, wait := range []func(context.Context) error{r.waitForHosts, r.WaitHealthy, r.waitForAgreement} {
		if err := wait(ctx); err != nil {
			return err
		}
	}

	_, err = r.pgctl(ctx, "system", "raft", "dismiss", "--yes") // a problem of the installation
	return err
}

// waitForRedundancy waits until both standbys stream and count for commits, and updates r.before. Unlike WaitHealthy,
// it accepts a pause.
func (r *run) waitForRedundancy(ctx context.Context) error {
	return r.poll(ctx, "all standbys to be synchronous", func(ctx context.Context) (err error) {
		now, err := r.observe(ctx)
		if err != nil {
			return err
		}
		l := now.detail.Leadership
		if l == nil || l.Phase != model.Steady || l.NextRule != nil || len(l.Rule.Standbys) != r.size-1 {
			return fmt.Errorf("the leadership is %+v", l)
		}

		r.before = now
		streaming, err := r.sql(ctx, now.primary, "select count(*) from pg_stat_replication where sync_state = 'quorum'")
		if err == nil && streaming != strconv.Itoa(r.size-1) {
			err = fmt.Errorf("%s standbys stream", streaming)
		}
		return err
	})
}

// archiveWAL waits until the repository has all that r.before.primary has written so far.
func (r *run) archiveWAL(ctx context.Context) error {
	segment, err := r.sql(ctx, r.before.primary, "select pg_walfile_name(pg_switch_wal())")
	if err != nil {
		return err
	}

	query := fmt.Sprintf("select count(*) from pg_ls_archive_statusdir() where name = '%s.ready'", segment)
	return r.poll(ctx, segment+" to be archived", func(ctx context.Context) error {
		waiting, err := r.sql(ctx, r.before.primary, query)
		if err == nil && waiting != "0" {
			err = errors.New("it is still waiting")
		}
		return err
	})
}

// createBackup takes a base backup and returns its ID.
func (r *run) createBackup(ctx context.Context) (id string, err error) {
	if _, err := r.pgctl(ctx, "backup", "create", r.cluster, "--wait"); err != nil {
		return "", err
	}

	backups, err := r.api.Backups(ctx, r.cluster, client.ReadOptions{Consistent: true})
	for known := range backups.Verdicts {
		id = max(id, known)
	}
	return id, err
}

// checkBackupIsKept requires that a backup from before a revert is listed and not bad, also beside a new one.
func (r *run) checkBackupIsKept(ctx context.Context, id string) error {
	if _, err := r.createBackup(ctx); err != nil {
		return err
	}

	return r.poll(ctx, "backup "+id+" to be listed as restorable", func(ctx context.Context) error {
		backups, err := r.api.Backups(ctx, r.cluster, client.ReadOptions{})
		if verdict, listed := backups.Verdicts[id]; err == nil && (!listed || verdict.Bad()) {
			err = fmt.Errorf("the verdicts are %v", backups.Verdicts)
		}
		return err
	})
}
