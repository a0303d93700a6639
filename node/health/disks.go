package health

import (
	"cmp"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// checkDisks reports the stalled and failed disks of the instances and of their daemons.
func (h *Check) checkDisks() {
	for _, i := range h.Instances {
		fault := h.diskFault(i)
		if fault.State == "" || i.Desired != model.DesiredRunning {
			continue
		}

		p := api.Problem{
			Code:       codeDiskFailed,
			Level:      api.LevelDegraded,
			RootCause:  true,
			Instance:   i.Name,
			Host:       i.Host,
			WaitingFor: h.refs(i.Incarnation),
			Message:    fault.Describe(i.Host),
			Reason:     fault.Reason(),
			Hint:       fault.Fix(i.Host),
			Concern:    api.ConcernRedundancy,
		}
		if fault.State == model.DiskStalled {
			p.Code = codeDiskStalled
		}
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

// diskFault returns the fault of an instance's disk, or else that of its daemon's.
func (h *Check) diskFault(i *model.Instance) model.DiskFault {
	faults := h.DiskFaults[i.Host]
	return cmp.Or(faults.Of(i.Name), faults.Of(""))
}
