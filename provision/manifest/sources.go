package manifest

import (
	"net/netip"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// sourcesSection covers the networks that clients may connect from.
var sourcesSection = section{
	fields: []field{
		bind("spec.allowedSourceRanges", func(s *spec) *[]string { return &s.AllowedSources },
			(*reader).allowedSources, listOf(text(""), "Networks from which clients may connect, in CIDR notation")).
			causes(EffectReload, ""),
	},
	check: (*reader).checkSources,
}

func (r *reader) allowedSources(p *element, sources *[]string) {
	for _, c := range r.list(p) {
		s, ok := r.text(c)
		if !ok {
			continue
		}
		prefix, err := netip.ParsePrefix(s)
		if err != nil {
			e := model.Errorf(model.CodeInvalid, "%q is not a network", truncate(s)).
				WithHint("use CIDR notation, such as 10.1.0.0/16 or fd00::/8")
			if addr, err := netip.ParseAddr(s); err == nil && addr.Zone() == "" {
				e = e.WithHint("use %s for a single address", netip.PrefixFrom(addr, addr.BitLen()))
			}
			r.problem(c, e)
			continue
		}
		if masked := prefix.Masked(); masked != prefix {
			r.warn(c, "has host bits set and is treated as "+masked.String())
		}
		if network := prefix.Masked().String(); !slices.Contains(*sources, network) {
			*sources = append(*sources, network)
		}
	}
}

func (r *reader) checkSources() {
	if spec := &r.cluster.Spec; len(spec.HBA) > 0 && len(spec.AllowedSources) > 0 && !spec.Pooler.Enabled() {
		r.warn(r.at("spec.allowedSourceRanges"), "has no effect when spec.patroni.pg_hba is set")
	}
}
