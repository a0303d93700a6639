package refresh

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/server"
)

const (
	scheduleField = "spec.clone.refresh"
	// draftInfix is in the name of every draft, before a random part that nobody can take first.
	draftInfix = "-refresh-"
)

func newOperation(c *model.Cluster) model.Operation {
	draft := strings.TrimRight(fmt.Sprintf("%.30s", c.Name), "-") + draftInfix + strings.ToLower(rand.Text()[:6])
	return model.Operation{Cluster: c.Name, Kind: model.OpRefresh, Target: draft}
}

// copyOrigin returns from where c has got data as a copy of the source in its spec, or nil. Adding spec.clone to a
// cluster does not make it a copy, and neither a standby cluster nor a recovered one is one.
func copyOrigin(c *model.Cluster) *model.Origin {
	origins := []*model.Origin{c.Status.Data.Origin}
	for _, g := range slices.Backward(c.Status.Replaced) {
		origins = append(origins, g.Data.Origin)
	}

	source := c.Spec.Clone.Cluster
	for _, o := range origins {
		if o == nil || source == "" || source == c.Name || o.Passwords != "" || o.SourcePort != 0 {
			continue
		}
		if o.Clone.Cluster == source || (o.Live && strings.Contains(o.Clone.Cluster, draftInfix)) {
			return o
		}
	}
	return nil
}

// checkRefresh returns why c cannot be refreshed now. source is nil if it is gone, or hidden from the caller.
func checkRefresh(c, source *model.Cluster) error {
	refuse := func(format string, args ...any) *model.Error {
		return model.Errorf(model.CodeRefused, "cannot refresh %s: %s", c.Name, fmt.Sprintf(format, args...))
	}

	switch origin := copyOrigin(c); {
	case origin == nil || c.Spec.Standby.Enabled():
		return refuse("it was not created as a copy, or its manifest no longer has spec.clone").
			WithHint("make a copy with pgctl clone SOURCE NEW-CLUSTER --mask FILE")
	case source == nil || source.Deleted != nil:
		return refuse("its source %s does not exist, or you have no access to it", c.Spec.Clone.Cluster)
	case source.Team != c.Team && source.Team != origin.Team:
		return refuse("the name %s has passed to another team since the copy was made", source.Name)
	case c.Deleted != nil || c.Spec.Instances == 0:
		return refuse("it is stopped")
	case source.Spec.Version != c.Spec.Version:
		return refuse("it has PostgreSQL %d, and %s has %d", c.Spec.Version, source.Name, source.Spec.Version).
			WithHint("upgrade it, or delete it and make a new copy")
	}
	return c.CheckUnprotected("refresh")
}

// stepsOf returns the plan of a refresh.
func stepsOf(c *model.Cluster) []string {
	mask := "run no mask, so " + c.Name + " gets all real rows and password hashes"
	if c.Spec.Clone.Mask != "" {
		mask = fmt.Sprintf("run the mask of %d bytes there, as %s in database %s; if that fails, nothing has changed",
			len(c.Spec.Clone.Mask), c.Spec.MaskUser(), c.Spec.MaskDatabase())
	}
	return []string{
		"restore the latest data of " + c.Spec.Clone.Cluster + " into a temporary cluster, while " + c.Name +
			" keeps serving",
		mask,
		"copy the result beside the data of " + c.Name + ", stop that for a few seconds, and start it with the same " +
			"addresses and passwords",
		"keep the present data for pgctl restore " + c.Name + " --revert, and delete any that was replaced earlier",
	}
}

// masking is the part of a spec that decides what a refresh reveals.
type masking struct{ source, script, user, database, schedule string }

// maskingOf counts the declared databases only with a schedule. Otherwise a person reads the plan.
func maskingOf(spec *model.ClusterSpec) masking {
	clone := spec.Clone
	if clone.Refresh == "" {
		return masking{source: clone.Cluster, script: clone.Mask, user: clone.MaskUser}
	}
	return masking{clone.Cluster, clone.Mask, spec.MaskUser(), spec.MaskDatabase(), clone.Refresh}
}

// checkManifest refuses a schedule that could never run, and lets only those change the mask who may see the source.
func checkManifest(p *feature.Plan) (warnings []string, err error) {
	wanted := &p.Wanted.Spec
	if wanted.Clone.Refresh != "" {
		switch {
		case wanted.DeletionProtection || wanted.Standby.Enabled() || wanted.Clone.Cluster == p.Wanted.Name:
			return nil, model.Invalid(scheduleField, "is only for a copy without deletion protection")
		case p.Current != nil && (copyOrigin(p.Current) == nil || p.Current.Spec.Clone.Cluster != wanted.Clone.Cluster):
			return nil, model.Invalid(scheduleField, "%s was not created as a copy of %s", p.Current.Name, wanted.Clone.Cluster)
		}
	}
	if p.Current == nil || wanted.Clone.Cluster == "" || maskingOf(wanted) == maskingOf(&p.Current.Spec) {
		return nil, nil
	}

	if source, exists := p.State.Cluster(wanted.Clone.Cluster); exists && !server.MayAccess(p.Caller, source.Team) {
		return nil, server.Forbidden("permission denied: the mask and the refreshes of %s, and with a schedule its "+
			"databases, can be changed only with access to its source", p.Current.Name)
	}
	return nil, nil
}
