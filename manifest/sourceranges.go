package manifest

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// sourceRangesSection covers the networks that clients may connect from.
var sourceRangesSection = section{
	fields: []field{
		bind("spec.allowedSourceRanges", func(s *spec) *[]string { return &s.SourceRanges },
			(*reader).sourceRanges, listOf(text(""), "Networks from which clients may connect, in CIDR notation")).
			causes(EffectReload, ""),
	},
	check: (*reader).checkSourceRanges,
	encode: func(e *encoder, c *model.Cluster) {
		if c.Declined.SourceRanges && len(c.Spec.SourceRanges) == 0 {
			e.set("spec.allowedSourceRanges", []string{})
		}
	},
}

// CheckNetworks validates source ranges that do not come from a manifest. They must be in their normal form. The error
// names the first that is malformed, in another form or repeated; it has no model.Code.
func CheckNetworks(networks []string) error {
	for n, text := range networks {
		prefix, err := netip.ParsePrefix(text)
		switch normal := prefix.Masked().String(); {
		case err != nil:
			return fmt.Errorf("%.60q is not a network such as 10.1.0.0/16", text)
		case normal != text:
			return fmt.Errorf("write %s as %s", text, normal)
		case slices.Contains(networks[:n], text):
			return fmt.Errorf("%s is listed twice", text)
		}
	}
	return nil
}

func (r *reader) sourceRanges(p *element, sources *[]string) {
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

	r.cluster.Declined.SourceRanges = len(*sources) == 0
}

func (r *reader) checkSourceRanges() {
	if spec := &r.cluster.Spec; len(spec.HBA) > 0 && len(spec.SourceRanges) > 0 && !spec.Pooler.Enabled() {
		r.warn(r.at("spec.allowedSourceRanges"), "has no effect when spec.patroni.pg_hba is set")
	}
}
