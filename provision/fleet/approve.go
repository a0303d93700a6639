package fleet

import (
	"context"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model/approval"
)

// planApprovals reports the registered hosts whose traits Up will change, and returns their number.
func (in *installer) planApprovals(ctx context.Context, isNew bool) (steps int) {
	if isNew || in.isRenumbering() {
		return 0
	}
	if _, err := in.connectAPI(ctx); err != nil { // no daemon runs, so the plan has other steps
		return 0
	}
	known, err := in.api.Hosts(ctx, client.ReadOptions{})
	if err != nil {
		return 0
	}

	for _, t := range in.targets {
		registered := slices.ContainsFunc(known.Hosts, func(h api.HostDetail) bool { return h.Name == t.entry.Name })
		if registered && !t.isApprovedIn(known.Hosts) {
			in.Progress("%s: approve %s", t.entry.Name, approval.Describe(t.entry.Traits()))
			steps++
		}
	}
	return steps
}

// approveHosts stores the traits that the host list gives to the hosts.
func (in *installer) approveHosts(ctx context.Context) error {
	known, err := in.api.Hosts(ctx, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}

	for _, t := range in.targets {
		if t.isApprovedIn(known.Hosts) {
			continue
		}
		in.Changed()
		if _, err := in.api.ApproveHost(ctx, t.entry.Name, t.entry.Traits()); err != nil {
			return t.wrapError(err)
		}
	}
	return nil
}

func (t *target) isApprovedIn(hosts []api.HostDetail) bool {
	return slices.ContainsFunc(hosts, func(h api.HostDetail) bool {
		return h.Name == t.entry.Name && h.Approved != nil && approval.Equal(*h.Approved, t.entry.Traits())
	})
}
