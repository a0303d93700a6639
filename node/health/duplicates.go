package health

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// DuplicateProblem returns the problem of a host that has a model.Host.Duplicate.
func DuplicateProblem(host *model.Host) api.Problem {
	p := api.Problem{
		Code:    codeDuplicateHost,
		Level:   api.LevelDegraded,
		Concern: api.ConcernOther,
		Host:    host.Name,
		Message: host.DescribeDuplicate(),
		Reason:  "the servers ignore the one that came second, which is probably a clone",
		Hint:    "power off the machine at " + host.Duplicate,
		Runbook: problems.Runbook(codeDuplicateHost),
	}
	if host.Duplicate == host.Address {
		p.RootCause = true // it takes packets from the other
		p.Hint = "power off the machine on which systemctl status pgctl says that it is the second"
	}
	return p
}

// checkDuplicates reports the hosts of the instances that two machines report as.
func (h *Check) checkDuplicates() {
	for _, host := range h.Duplicated {
		h.Add(DuplicateProblem(&host))
	}
}
