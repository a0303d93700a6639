package manifest

import (
	"strings"

	"github.com/pgctl/pgctl/model"
)

// placementSection covers the constraints on hosts.
var placementSection = section{
	fields: []field{
		{path: "spec.pgctl.placement", treatment: object},
		{path: "spec.pgctl.placement.dataCenters", treatment: used, read: (*reader).dataCenters},
		{path: "spec.pgctl.placement.hostLabels", treatment: used, read: (*reader).hostLabels},
	},
	encode: encodePlacement,
	diff:   diffPlacement,
}

func (r *reader) dataCenters(p *element) {
	for _, c := range r.list(p) {
		if s, ok := r.text(c); ok && r.matches(c, s, plainNames) {
			list := &r.cluster.Spec.Placement.DataCenters
			*list = append(*list, s)
		}
	}
}

func (r *reader) hostLabels(p *element) {
	for _, c := range r.mapping(p) {
		if s, ok := r.scalar(c); ok && r.matches(c, c.name, labelNames) {
			put(&r.cluster.Spec.Placement.HostLabels, c.name, s)
		}
	}
}

func encodePlacement(e *encoder, c *model.Cluster) {
	e.setOptional("spec.pgctl.placement.dataCenters", c.Spec.Placement.DataCenters)
	e.setOptional("spec.pgctl.placement.hostLabels", c.Spec.Placement.HostLabels)
}

func diffPlacement(d *differ, old, new *model.Cluster) {
	const reason = "existing instances are not moved"
	from, to := old.Spec.Placement, new.Spec.Placement
	d.value("spec.pgctl.placement.dataCenters",
		strings.Join(from.DataCenters, ", "), strings.Join(to.DataCenters, ", "), EffectNone, reason)
	d.entries("spec.pgctl.placement.hostLabels", from.HostLabels, to.HostLabels, fixedEffect(EffectNone, reason))
}
