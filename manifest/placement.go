package manifest

const primaryDataCenterPath = "spec.pgctl.placement.primaryDataCenter"

// placementSection covers the constraints on hosts.
var placementSection = section{
	fields: []field{
		{path: "spec.pgctl.placement", treatment: object},
		bind("spec.pgctl.placement.dataCenters", func(s *spec) *[]string { return &s.Placement.DataCenters },
			plainNames.readList, listOf(text(""), "Data centers in which instances may run")).
			causes(EffectNone, "existing instances are not moved"),
		bind(primaryDataCenterPath, func(s *spec) *string { return &s.Placement.PrimaryDataCenter },
			plainNames.read, text("Data center in which the primary should run")).
			causes(EffectNone, "the primary moves with the next rebalancing"),
		bind("spec.pgctl.placement.hostLabels", func(s *spec) *map[string]string { return &s.Placement.HostLabels },
			(*reader).hostLabels, mapOf(scalar(""), "Labels that a host must have")).
			causes(EffectNone, "existing instances are not moved"),
		bind("spec.pgctl.placement.keepLostInstances", func(s *spec) *bool { return &s.Placement.KeepLostInstances },
			func(r *reader, p *element, into *bool) { *into, _ = r.boolean(p) },
			boolean("Wait for a lost host instead of rebuilding its instance elsewhere")).causes(EffectNone, ""),
	},
	check: (*reader).checkPlacement,
}

func (r *reader) checkPlacement() {
	if p := r.cluster.Spec.Placement; p.PrimaryDataCenter != "" && !p.Allows(p.PrimaryDataCenter) {
		r.invalid(r.at(primaryDataCenterPath), "%s is not in spec.pgctl.placement.dataCenters", p.PrimaryDataCenter)
	}
}

func (r *reader) hostLabels(p *element, into *map[string]string) {
	for _, c := range r.mapping(p) {
		if s, ok := r.scalar(c); ok && r.matches(c, c.name, labelNames) {
			put(into, c.name, s)
		}
	}
}
