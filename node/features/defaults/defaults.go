// Package defaults completes the manifest of a new cluster with the installation's defaults, so that it is reachable,
// tuned and backed up. It does no I/O.
//
// The values become part of the stored spec, and the annotation [Annotation] names them. A later manifest that omits
// such a field leaves it as it is, so a change of the defaults affects no existing cluster. A manifest that has the
// annotation itself, as every export has, is complete: nothing is added to it.
package defaults

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/postgres/tuning"
)

const (
	// Annotation lists what a cluster has taken from the defaults, separated by commas, or is "none".
	Annotation = "pgctl/defaults"
	none       = "none"

	// defaultRanges becomes ownRanges while a manifest has other source ranges than the cluster was given.
	defaultRanges = "source-ranges"
	ownRanges     = "own-source-ranges"
)

// An item is a part of a spec that can have a default.
type item struct {
	name    string
	has     func(*model.ClusterSpec) bool
	omitted func(*model.Cluster) bool // it may rely on the items before it
	take    func(to, from *model.ClusterSpec)
}

var items = []item{
	{
		name: "repository",
		has:  func(s *model.ClusterSpec) bool { return s.Backup.Enabled() },
		omitted: func(c *model.Cluster) bool {
			return c.Spec.Backup.Repository == (model.Repository{})
		},
		take: func(to, from *model.ClusterSpec) { to.Backup.Repository = from.Backup.Repository },
	},
	{
		name:    "drills",
		has:     func(s *model.ClusterSpec) bool { return s.Backup.VerifySchedule != "" },
		omitted: func(c *model.Cluster) bool { return c.Spec.Backup.Enabled() && c.Spec.Backup.VerifySchedule == "" },
		take:    func(to, from *model.ClusterSpec) { to.Backup.VerifySchedule = from.Backup.VerifySchedule },
	},
	{
		name:    defaultRanges,
		has:     func(s *model.ClusterSpec) bool { return len(s.SourceRanges) > 0 },
		omitted: func(c *model.Cluster) bool { return len(c.Spec.SourceRanges) == 0 && !c.Declined.SourceRanges },
		take:    func(to, from *model.ClusterSpec) { to.SourceRanges = from.SourceRanges },
	},
	{
		name:    ownRanges,
		has:     func(s *model.ClusterSpec) bool { return len(s.SourceRanges) > 0 },
		omitted: func(*model.Cluster) bool { return false }, // see followRanges
	},
	{
		name:    "virtual-ip",
		has:     hasVirtualIP,
		omitted: func(c *model.Cluster) bool { return !hasVirtualIP(&c.Spec) && !c.Declined.VirtualIP },
		take:    takeVirtualIP,
	},
	{
		name:    "tuning",
		has:     func(s *model.ClusterSpec) bool { return s.TuningProfile != "" },
		omitted: func(c *model.Cluster) bool { return c.Spec.TuningProfile == "" },
		take:    takeTuning,
	},
}

func hasVirtualIP(s *model.ClusterSpec) bool {
	_, has := s.VirtualIPs[model.ServicePrimary]
	return has
}

func takeVirtualIP(to, from *model.ClusterSpec) {
	to.VirtualIPs = with(to.VirtualIPs, model.ServicePrimary, from.VirtualIPs[model.ServicePrimary])
}

func memoryOf(s *model.ClusterSpec) int64 {
	return cmp.Or(s.Resources.MemoryLimit, s.Resources.MemoryRequest)
}

// takeTuning adds a request and no limit, which could get an instance killed.
func takeTuning(to, from *model.ClusterSpec) {
	to.TuningProfile = from.TuningProfile
	if memoryOf(to) == 0 {
		to.Resources.MemoryRequest = memoryOf(from)
	}
}

// with returns a copy of m that has the entry.
func with[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	all := map[K]V{}
	maps.Copy(all, m)
	all[key] = value
	return all
}

// request is the plan of a cluster that may get defaults.
type request struct {
	*feature.Plan
	Repository model.Repository // the installation's default
}

// complete adds the defaults to the wanted cluster and sets its annotation. The warnings name the defaults that a new
// cluster cannot have. It fails with model.CodeInvalid if the annotation is malformed.
func complete(p *feature.Plan) (warnings []string, err error) {
	wanted := p.Wanted

	r := request{Plan: p, Repository: backups.DefaultRepository(p.State)}
	var taken []string
	listed, isComplete := wanted.Annotations[Annotation]
	switch {
	case isComplete:
		taken, err = parse(listed)
		if err != nil {
			return nil, err
		}
	case r.Current != nil:
		listed, isComplete = r.Current.Annotations[Annotation]
		if !isComplete {
			return nil, nil
		}
		taken, _ = parse(listed) // it was checked when it was stored
		fill(wanted, &r.Current.Spec, taken)
		r.followRanges(wanted, taken)
	case wanted.Spec.Clone.Cluster != "" || wanted.Spec.Standby.Enabled() || wanted.Spec.Import.Enabled():
		return nil, nil // a copy must not be open to more clients than its source, nor have other limits
	default:
		var offer model.ClusterSpec
		offer, warnings = r.offer(wanted)
		if len(present(&offer, names()[1:])) == 0 {
			return warnings, nil // the repository alone is left to package backups
		}
		taken = fill(wanted, &offer, names())
		if len(taken) == 0 {
			return warnings, nil
		}
	}

	value := cmp.Or(strings.Join(present(&wanted.Spec, taken), ", "), none)
	wanted.Annotations = with(wanted.Annotations, Annotation, value)
	return warnings, nil
}

// followRanges notes in taken that a manifest overrides the default source ranges, and returns to the default when it
// no longer does. Otherwise, reverting a commit that has admitted more clients would leave them admitted.
func (r request) followRanges(wanted *model.Cluster, taken []string) {
	at := slices.IndexFunc(taken, func(name string) bool { return name == defaultRanges || name == ownRanges })
	switch ranges := wanted.Spec.SourceRanges; {
	case at < 0:
	case len(ranges) > 0 && !slices.Equal(ranges, r.Current.Spec.SourceRanges):
		taken[at] = ownRanges
	case taken[at] == ownRanges && len(wanted.Spec.HBA) == 0:
		if offer := Offered(r.State.SettingValue); len(fill(wanted, &offer, []string{defaultRanges})) > 0 {
			taken[at] = defaultRanges
		}
	}
}

func names() (all []string) {
	for _, i := range items {
		all = append(all, i.name)
	}
	return all
}

func parse(annotation string) ([]string, error) {
	listed := strings.Fields(strings.ReplaceAll(annotation, ",", " "))
	for _, name := range listed {
		if name != none && !slices.Contains(names(), name) {
			return nil, model.Invalid("metadata.annotations."+Annotation, "%.40q is not the name of a default", name).
				WithHint("use %s, or some of %s", none, strings.Join(names(), ", "))
		}
	}
	return listed, nil
}

// present returns those of the named items that spec has.
func present(spec *model.ClusterSpec, named []string) (found []string) {
	for _, i := range items {
		if slices.Contains(named, i.name) && i.has(spec) {
			found = append(found, i.name)
		}
	}
	return found
}

// fill copies those of the named items that wanted omits, and returns their names.
func fill(wanted *model.Cluster, from *model.ClusterSpec, named []string) (taken []string) {
	for _, i := range items {
		if slices.Contains(named, i.name) && i.has(from) && i.omitted(wanted) {
			i.take(&wanted.Spec, from)
			taken = append(taken, i.name)
		}
	}
	return taken
}

// offer returns the defaults that suit a new cluster.
func (r request) offer(c *model.Cluster) (offer model.ClusterSpec, warnings []string) {
	offer = Offered(r.State.SettingValue)
	offer.Backup.Repository = r.Repository
	if c.Status.FormerOwner != nil { // an adoption changes neither its addresses nor its parameters
		if offer.Backup.Enabled() && c.Spec.Backup.Repository == (model.Repository{}) {
			warnings = append(warnings, "pgctl will back the cluster up to the default repository right away; "+
				"spec.pgctl.backup.repository: none declines that")
		}
		return model.ClusterSpec{Backup: offer.Backup}, warnings
	}
	if len(c.Spec.HBA) > 0 { // its owner has decided who may connect
		offer.SourceRanges = nil
	}

	tuned := c.Spec
	takeTuning(&tuned, &offer)
	// The default memory says nothing about a cluster that is sized by hand.
	if _, sized := c.Spec.Parameters["shared_buffers"]; (sized && memoryOf(&c.Spec) == 0) || tuning.Check(&tuned) != nil {
		offer.TuningProfile = ""
	}

	if hasVirtualIP(&offer) && !hasVirtualIP(&c.Spec) && !c.Declined.VirtualIP {
		if reason := r.whyNoVirtualIP(c); reason != "" {
			offer.VirtualIPs = nil
			warnings = append(warnings, fmt.Sprintf("the cluster gets no virtual IP by default, because %s; "+
				"pgctl dsn names its hosts or its DNS name instead", reason))
		}
	}
	return offer, warnings
}

// explain gives the reason for a change of the annotation.
func explain(p *feature.Plan) (warnings []string) {
	for i, c := range p.Changes {
		if c.Path == "metadata.annotations."+Annotation {
			p.Changes[i].Reason = "from the installation's defaults; a later manifest that omits these leaves them as they are"
		}
	}
	return nil
}
