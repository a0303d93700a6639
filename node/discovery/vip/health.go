package vip

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var problems health.Catalog

var (
	codeVIPUnallocated = problems.Declare("vip-unallocated",
		"A virtual IP could not be allocated.")
	codeVIPUnassigned = problems.Declare("vip-unassigned",
		"No host holds a declared virtual IP.")
	codeVIPConflict = problems.Declare("vip-conflict",
		"Another machine also answers for a virtual IP.")
)

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "vip",
		Problems: problems,
		Passing:  []model.ProblemCode{codeVIPUnassigned},
		Checks:   health.Checks{health.StageClients: checkVirtualIPs},
	}
}

// checkVirtualIPs reports the virtual IPs that the spec asks for and that are missing, have no holder or two.
func checkVirtualIPs(h *health.Check) {
	for _, i := range h.Instances {
		if !h.Unreachable(i.Incarnation) {
			checkHolder(h, i.Host, h.LiveOf(i.Incarnation).VirtualIPs)
		}
	}

	c := h.Cluster
	if c.Status.VirtualIPError != "" {
		h.Add(api.Problem{
			Code:    codeVIPUnallocated,
			Level:   api.LevelDegraded,
			Message: "a virtual IP is missing",
			Reason:  c.Status.VirtualIPError,
			Hint:    "see pgctl system vip list; allocation is retried automatically",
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

func checkHolder(h *health.Check, host string, faults model.VirtualIPFaults) {
	if faults.Missing != "" {
		p := api.Problem{
			Code:      codeVIPUnassigned,
			Level:     api.LevelDegraded,
			RootCause: true,
			Host:      host,
			Message:   fmt.Sprintf("host %s cannot add the virtual IP of the %s", host, faults.Missing),
			Reason:    faults.Error,
			Hint:      "check its interfaces with ip address; pgctl keeps trying",
		}
		if faults.Missing == model.ServicePrimary {
			p.Level = api.LevelDown
		}
		h.Add(p)
	}

	if faults.Conflict != "" {
		h.Add(api.Problem{
			Code:    codeVIPConflict,
			Level:   api.LevelDegraded,
			Concern: api.ConcernOther,
			Host:    host,
			Message: "clients of a virtual IP on host " + host + " may reach another machine",
			Reason:  faults.Conflict,
			Hint:    "remove the address from that machine with ip address delete, or power it off",
		})
	}
}
