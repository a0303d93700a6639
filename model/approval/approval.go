// Package approval limits what a host declares about itself to what an admin has approved. It does no I/O.
package approval

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
)

// maxDescribedLabels bounds a description, whose input a compromised host chooses.
const maxDescribedLabels = 16

// Check returns model.CodeInvalid, with the field, unless an admin may approve traits.
func Check(traits model.HostTraits) error {
	switch policy := policyOf(traits); {
	case traits.DataCenter == "":
		return model.Invalid("dataCenter", "must not be empty")
	case !slices.Contains(voters.Policies, policy):
		return model.Invalid("mayServe", "must be auto, always or never, not %.80q", policy)
	}
	return nil
}

// Equal reports whether a and b mean the same.
func Equal(a, b model.HostTraits) bool {
	return a.DataCenter == b.DataCenter && maps.Equal(a.Labels, b.Labels) && policyOf(a) == policyOf(b) &&
		a.Witness == b.Witness
}

// Limit returns host with the traits that are in effect. The data center and labels are those of approved. The host
// may choose a lower server policy, and to be a witness. If approved is nil, it gets neither a vote nor instances.
func Limit(host model.Host, approved *model.HostTraits) model.Host {
	declared := host.DeclaredTraits()
	effective := model.HostTraits{MayServe: string(voters.Never), Witness: true}
	if approved != nil {
		effective = *approved
		effective.MayServe = string(policies[min(rank(declared), rank(*approved))])
		effective.Witness = approved.Witness || declared.Witness
	}

	host.DataCenter = effective.DataCenter
	host.Labels = effective.Labels
	host.MayServe = effective.MayServe
	host.Witness = effective.Witness
	host.Unapproved = approved == nil
	host.Declared = nil
	if !Equal(declared, effective) {
		host.Declared = &declared
	}
	return host
}

// Excess describes what a host from Limit declares in vain, such as `server policy always, label "disk=nvme"`. It
// returns "" if there is nothing.
func Excess(host model.Host) string {
	declared := host.DeclaredTraits()
	var claims []string
	if rank(declared) > rank(host.Traits()) {
		claims = append(claims, "server policy "+string(policies[rank(declared)]))
	}
	if host.Witness && !declared.Witness {
		claims = append(claims, "that it is no witness")
	}
	if declared.DataCenter != host.DataCenter {
		claims = append(claims, fmt.Sprintf("data center %.80q", declared.DataCenter))
	}

	labels := maps.Clone(declared.Labels)
	maps.DeleteFunc(labels, func(key, value string) bool {
		approved, ok := host.Labels[key]
		return ok && approved == value
	})
	described := describeLabels(labels)
	if len(described) > maxDescribedLabels {
		described = append(described[:maxDescribedLabels], "more labels")
	}
	return strings.Join(append(claims, described...), ", ")
}

// Describe lists all of traits, such as `data center "a", server policy auto`.
func Describe(traits model.HostTraits) string {
	parts := []string{
		fmt.Sprintf("data center %.80q", traits.DataCenter),
		"server policy " + string(policies[rank(traits)]),
	}
	if traits.Witness {
		parts = append(parts, "witness")
	}
	return strings.Join(append(parts, describeLabels(traits.Labels)...), ", ")
}

func describeLabels(labels map[string]string) (all []string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		all = append(all, fmt.Sprintf("label %.160q", key+"="+labels[key]))
	}
	return all
}

// policies are ordered by the rights that they give.
var policies = []voters.Policy{voters.Never, voters.Auto, voters.Always}

func policyOf(traits model.HostTraits) voters.Policy {
	return cmp.Or(voters.Policy(traits.MayServe), voters.Auto)
}

// rank returns an index of policies. An unknown policy gives no rights.
func rank(traits model.HostTraits) int { return max(slices.Index(policies, policyOf(traits)), 0) }
