package vip

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

const runbookClients = "docs/runbooks.md#clients-cannot-connect"

var problems health.Catalog

var (
	codeVIPUnallocated = problems.Declare("vip-unallocated", runbookClients,
		"A virtual IP could not be allocated.")
	codeVIPUnassigned = problems.Declare("vip-unassigned", runbookClients,
		"No host holds a declared virtual IP.")
)

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "vip",
		Problems: problems,
		Passing:  []model.ProblemCode{codeVIPUnassigned},
		Checks:   health.Checks{health.StageClients: checkVirtualIPs},
	}
}

// checkVirtualIPs reports the virtual IPs that the spec asks for and that are missing or have no holder.
func checkVirtualIPs(h *health.Check) {
	c := h.Cluster
	if c.Status.VirtualIPError != "" {
		h.Add(api.Problem{
			Code:    codeVIPUnallocated,
			Level:   api.LevelDegraded,
			Message: "a virtual IP is missing",
			Reason:  c.Status.VirtualIPError,
			Hint:    "see pgctl vip pool list; allocation is retried automatically",
		})
		return
	}

	for _, service := range model.Services {
		_, wanted := c.Spec.VirtualIPs[service]
		held := func(v model.VirtualIP) bool {
			return v.Service == service && (v.Host != "" || service == model.ServicePrimary)
		}
		if wanted && !slices.ContainsFunc(c.Status.VirtualIPs, held) {
			h.Add(api.Problem{
				Code:    codeVIPUnassigned,
				Level:   api.LevelDegraded,
				Message: fmt.Sprintf("no host has a virtual IP of the %s yet", service),
			})
		}
	}
}
