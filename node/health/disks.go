package health

import (
	"cmp"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// DiskProblem returns the problem for a fault of a host's disk.
func DiskProblem(host string, fault model.DiskFault) api.Problem {
	code := codeDiskFailed
	if fault.State == model.DiskStalled {
		code = codeDiskStalled
	}
	return api.Problem{
		Code:      code,
		Level:     api.LevelDegraded,
		RootCause: true,
		Host:      host,
		Message:   fault.Describe(host),
		Reason:    fault.Reason(),
		Hint:      fault.Fix(host),
		Runbook:   problems.Runbook(code),
	}
}

// checkDisks reports the stalled and failed disks of the instances and of their daemons.
func (h *Check) checkDisks() {
	for _, i := range h.Instances {
		fault := h.diskFault(i)
		if fault.State == "" || i.Desired != model.DesiredRunning {
			continue
		}

		p := DiskProblem(i.Host, fault)
		p.Instance = i.Name
		p.WaitingFor = h.refs(i.Incarnation)
		p.Concern = api.ConcernRedundancy
		if outlook := h.Outlook[i.Name]; outlook != "" {
			p.Reason += "; " + outlook
		}
		if i.Incarnation == h.Leadership.Primary && h.Leadership.Serving && fault.Instance != "" {
			p.Level = api.LevelDown
			p.Concern = api.ConcernSpec
		}

		h.Problems = slices.DeleteFunc(h.Problems, func(other api.Problem) bool {
			return other.Instance == i.Name && slices.Contains(explainedByDisk, other.Code)
		})
		h.Add(p)
	}
}

// explainedByDisk lists the problems whose advice is wrong for an instance without a working disk.
var explainedByDisk = []model.ProblemCode{
	codePrimaryDaemonUnreachable, codeStandbyUnreachable, codeStandbyFailed, codeStandbyStarting, codeStandbyNotStreaming,
}

// diskFault returns the fault of an instance's disk, or else that of data_dir. A separate Raft disk counts only as the
// reason why the daemon is silent.
func (h *Check) diskFault(i *model.Instance) model.DiskFault {
	faults := h.DiskFaults[i.Host]
	if h.Unreachable(i.Incarnation) {
		return cmp.Or(faults.Of(i.Name), faults.OfDaemon())
	}
	return cmp.Or(faults.Of(i.Name), faults.Of(""))
}
