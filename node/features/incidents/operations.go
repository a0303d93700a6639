package incidents

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// requestDelay is how long after its audit entry a request that goes to the Raft leader may take effect.
const requestDelay = time.Minute

// openings are the kinds of events with which a cluster has a primary again.
var openings = []model.EventKind{
	model.EventPrimarySteady, model.EventPrimaryResumed, model.EventPrimaryVerified, model.EventClusterCreated,
	model.EventUpgradeOpened, model.EventUpgradeRolledBack, model.EventUpgradeFailed,
}

// plannedStops returns a period for each stop by a restore or a major upgrade, until the cluster has a primary again.
// What elections and the outage meter report of it overlaps, and is then no incident of its own.
func (f *facts) plannedStops() (all []period) {
	for _, stop := range f.events.of(model.EventRestoreReplaced, model.EventUpgradeStarted) {
		p := period{from: stop.At.Add(-reportDelay), to: stop.At, evidence: log{stop}}
		if opened := f.events.between(stop.At, f.now).of(openings...); len(opened) > 0 {
			p.to = opened[0].At
		}
		all = append(all, p)
	}
	return all
}

// plannedStop is a restore in place, its undoing, or a major upgrade.
type plannedStop struct {
	title, by, cause string
	loss             api.DataLoss
	lossReason       string
	actions          []string
}

// plannedStop returns the operation that has stopped the cluster in this incident. It returns false if there was none,
// or if the log no longer has the request for a restore.
func (a *account) plannedStop() (plannedStop, bool) {
	if upgrade := a.evidence.of(model.EventUpgradeStarted); len(upgrade) > 0 {
		return a.upgrade(upgrade.first()), true
	}
	replaced := a.evidence.of(model.EventRestoreReplaced).last()
	requests := a.events.between(time.Time{}, replaced.At).of(model.EventRestoreRequested, model.EventUpgradeRequested)
	if len(requests) == 0 {
		return plannedStop{}, false
	}

	request := requests.last()
	during := a.events.between(request.At, a.to.Add(reportDelay))
	restored := during.of(model.EventBackupRestored).last()
	kept := replaced.Message
	if a.events.of(model.EventRestoreReplaced).last().At.After(replaced.At) { // --revert no longer leads to that data
		kept = ""
	}
	stop := plannedStop{
		title: "restore in place", by: a.callerAt(request.Index), cause: request.Message,
		loss: api.DataLossPossible, actions: []string{restored.Message, kept},
	}

	refresh, isRefresh := a.refreshOf(request)
	switch isRestore := request.Details.BackupOf != ""; {
	case isRefresh: // its events name the temporary cluster
		stop.title = "refresh"
		stop.by = a.callerAt(refresh.Index)
		stop.cause = fmt.Sprint("operation ", refresh.ID)
		stop.actions = []string{refresh.Result, kept}
		stop.lossReason = "the data of the source has replaced all that was written to the copy"
	case !isRestore && !during.has(model.EventBackupRestored):
		stop.title = "return to the data from before a restore or upgrade"
		stop.lossReason = "the commits since then have left the live database"
		stop.actions = []string{"exchanged the data directories", kept}
	case isRestore && request.Details.Reached == "" && !during.has(model.EventRestoreIncomplete):
		stop.loss = api.DataLossNone
		stop.lossReason = "the restore had no target, and has replayed all WAL"
	default:
		stop.lossReason = "any commits after " + cmp.Or(restored.Details.Reached, "its target") +
			" have left the live database"
	}
	stop.actions = slices.DeleteFunc(stop.actions, func(text string) bool { return text == "" })
	return stop, true
}

// refreshOf returns the refresh that has requested a restore.
func (f *facts) refreshOf(request model.Event) (model.Operation, bool) {
	for _, op := range f.operations {
		if op.Kind == model.OpRefresh && op.Target == request.Details.BackupOf {
			return op, true
		}
	}
	return model.Operation{}, false
}

// failedRestores returns an entry for each restore in place that was given up before it replaced the data.
func (f *facts) failedRestores() (all []api.Incident) {
	for _, failure := range f.events.of(model.EventRestoreCanceled) {
		request := f.events.between(time.Time{}, failure.At).of(model.EventRestoreRequested).last()
		all = append(all, api.Incident{
			Kind: api.IncidentOperation, Title: "failed restore in place", Began: failure.At.Round(time.Millisecond),
			RequestedBy: f.callerAt(request.Index), Cause: request.Message, Wait: "wait not measured",
			Loss: api.DataLossNone, LossReason: "the data was not replaced", Actions: []string{failure.Message},
		})
	}
	return all
}

func (a *account) upgrade(started model.Event) plannedStop {
	stop := plannedStop{
		title: "major upgrade", cause: started.Message,
		loss: api.DataLossUnknown, lossReason: "it is not recorded how the upgrade ended",
	}
	for _, op := range a.operations {
		if op.Kind == model.OpUpgrade && op.Index <= started.Index {
			stop.by = a.callerAt(op.Index)
		}
	}

	ends := []model.EventKind{model.EventUpgradeOpened, model.EventUpgradeRolledBack, model.EventUpgradeFailed}
	if end := a.events.between(started.At, a.now).of(ends...); len(end) > 0 {
		stop.actions = []string{end[0].Message}
		stop.loss = api.DataLossNone
		stop.lossReason = "the primary was shut down in order, and its data was carried over or kept"
	}
	return stop
}

// retell makes i the account of the stop. The verdict of a failure during the stop still stands.
func (s plannedStop) retell(i *api.Incident, hasFailure bool) {
	i.Kind = api.IncidentOperation
	i.Title = s.title
	i.RequestedBy = s.by
	if hasFailure {
		i.Cause += "; then " + s.cause
		i.Actions = append(i.Actions, s.actions...)
	} else {
		i.Cause = s.cause
		i.Code = ""
		i.Actions = s.actions
	}
	if !i.Ongoing && (!hasFailure || s.loss == api.DataLossPossible) {
		i.Loss = s.loss
		i.LossReason = s.lossReason
	}
}

// callerAt returns who has made the change with a store index, or "" if the audit log does not say.
func (f *facts) callerAt(index uint64) string {
	for _, e := range f.audit {
		if e.Index == index && !e.Failed() {
			return e.Caller.Name
		}
	}
	return ""
}

// callerBefore is like callerAt for a request that the Raft leader has carried out at t. path is the end of its route.
func (f *facts) callerBefore(t time.Time, path string) string {
	for _, e := range slices.Backward(f.audit) {
		route, _, _ := strings.Cut(e.Request, "?")
		if strings.HasSuffix(route, path) && !e.At.After(t) {
			usedUp := f.events.between(e.At, t.Add(-time.Nanosecond)).has(openings...)
			if e.Outcome == model.AuditRequested && t.Sub(e.At) < requestDelay && !usedUp {
				return e.Caller.Name
			}
			break
		}
	}
	return ""
}

// requester returns who has asked for the failover, switchover, restart or cutover of this incident, or "".
func (a *account) requester() string {
	if manual := a.evidence.of(model.EventFailoverManual); len(manual) > 0 {
		return a.callerBefore(manual.last().At, "/failover")
	}
	if first := a.evidence.first(); first.Kind == model.EventSwitchoverStarted || a.isRestartOfPrimary(first) {
		for _, op := range slices.Backward(a.operations) {
			if op.Kind == model.OpRestart && isDuring(op, first.At) {
				return cmp.Or(a.callerAt(op.Index), a.callerBefore(op.Created, "/maintenance"))
			}
		}
		return cmp.Or(a.callerBefore(first.At, "/switchover"), a.callerBefore(first.At, "/failover"))
	}
	return ""
}

func isDuring(op model.Operation, t time.Time) bool {
	return !t.Before(op.Created) && (op.Active() || !t.After(op.Finished))
}

// changeTitles names the operations that change the data or the owner of a cluster, and have no period of their own.
var changeTitles = map[model.OperationKind]string{
	model.OpRestoreObject: "restore",
	model.OpCutover:       "cutover",
	model.OpAdopt:         "adoption",
	model.OpRelease:       "release",
	model.OpDelete:        "deletion",
}

// changes returns an entry for each of those that has taken effect, and for each request to stop the cluster.
func (f *facts) changes() (all []api.Incident) {
	for _, op := range f.operations {
		title, isChange := changeTitles[op.Kind]
		if !isChange || !op.TookEffect() {
			continue
		}
		if op.Object != nil {
			title += " of " + op.Object.String()
		}
		all = append(all, api.Incident{
			Kind: api.IncidentOperation, Title: title, Began: op.Created.Round(time.Millisecond),
			RequestedBy: f.callerAt(op.Index), Cause: fmt.Sprint("operation ", op.ID), Wait: "wait not measured",
			Loss: api.DataLossUnknown, LossReason: "see the result of the operation", Actions: []string{op.Result},
		})
	}

	for _, e := range f.audit {
		if at := slices.IndexFunc(e.Changes, isStop); at >= 0 && !e.Failed() {
			all = append(all, api.Incident{
				Kind: api.IncidentOperation, Title: "stop", Began: e.At.Round(time.Millisecond), RequestedBy: e.Caller.Name,
				Cause: e.Changes[at], Wait: "cannot connect until the cluster is started",
				Loss: api.DataLossNone, LossReason: "a stop keeps the data",
			})
		}
	}
	return all
}

// isStop takes one of model.AuditEntry.Changes.
func isStop(change string) bool {
	return strings.HasPrefix(change, "spec.numberOfInstances: ") && strings.HasSuffix(change, " -> 0") &&
		!strings.Contains(change, "(none)")
}
