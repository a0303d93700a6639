package manifest

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// sourcesSection covers the networks that clients may connect from.
var sourcesSection = section{
	fields: []field{
		{path: "spec.allowedSourceRanges", treatment: used, read: (*reader).allowedSources},
	},
	check:  (*reader).checkSources,
	encode: encodeSources,
	diff:   diffSources,
}

func (r *reader) allowedSources(p *element) {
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
		network := prefix.Masked().String()
		if sources := &r.cluster.Spec.AllowedSources; !slices.Contains(*sources, network) {
			*sources = append(*sources, network)
		}
	}
}

func (r *reader) checkSources() {
	if spec := &r.cluster.Spec; len(spec.HBA) > 0 && len(spec.AllowedSources) > 0 && !spec.Pooler.Enabled() {
		r.warn(r.at("spec.allowedSourceRanges"), "has no effect when spec.patroni.pg_hba is set")
	}
}

func encodeSources(e *encoder, c *model.Cluster) {
	e.setOptional("spec.allowedSourceRanges", c.Spec.AllowedSources)
}

func diffSources(d *differ, old, new *model.Cluster) {
	from, to := strings.Join(old.Spec.AllowedSources, ", "), strings.Join(new.Spec.AllowedSources, ", ")
	d.value("spec.allowedSourceRanges", from, to, EffectReload, "")
}
