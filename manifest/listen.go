package manifest

import (
	"net/netip"
	"path"
	"regexp"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// listenSection covers the ports, addresses, sockets and OS user of the instances. The store judges a change of the
// port.
var listenSection = section{
	fields: []field{
		bind(model.PortField, func(s *spec) *int { return &s.Port }, between(model.MinPort, model.MaxPort),
			integer("Port of PostgreSQL, unique on each host; by default a free one. It cannot be changed")).
			causes(EffectNone, "existing instances keep their port"),
		bind(model.PatroniPortField, func(s *spec) *int { return &s.PatroniPort }, between(model.MinPort, model.MaxPort),
			integer("Port of Patroni's read-only API, whatever patroni.port.offset is; only for admins")).
			causes(EffectDisconnect, "load balancers must check the new port"),
		bind(model.ListenAddressesField, func(s *spec) *[]string { return &s.ListenAddresses }, (*reader).listenAddresses,
			listOf(text(""), "Further IP addresses, localhost or *; a host uses those that it has; only for admins")).
			causes(EffectRestart, ""),
		bind(model.SocketDirsField, func(s *spec) *[]string { return &s.SocketDirs }, (*reader).socketDirs,
			listOf(text(""), "Further directories of the Unix socket; the cluster then runs as postgres; only for admins")).
			causes(EffectRestart, ""),
		bind(model.PatroniAddressesField, func(s *spec) *[]string { return &s.PatroniAddresses }, (*reader).patroniAddresses,
			listOf(text(""), "Replaces listenAddresses for Patroni's API; [host] leaves only the host's; only for admins")).
			causes(EffectNone, ""),
		bind(model.RunAsPostgresField, func(s *spec) *bool { return &s.RunAsPostgres },
			func(r *reader, p *element, into *bool) { *into, _ = r.boolean(p) },
			boolean("A new cluster runs as postgres, without an OS user and a sandbox of its own; only for admins")).
			causes(EffectNone, "an existing cluster keeps its OS user"),
	},
}

func (r *reader) listenAddresses(p *element, into *[]string) { r.addresses(p, into, "*", "localhost") }

func (r *reader) patroniAddresses(p *element, into *[]string) {
	r.addresses(p, into, "*", "localhost", model.HostAddress)
}

// addresses reads a list of IP addresses and keywords.
func (r *reader) addresses(p *element, into *[]string, keywords ...string) {
	for _, c := range r.list(p) {
		s, ok := r.text(c)
		switch addr, err := netip.ParseAddr(s); {
		case !ok:
		case slices.Contains(keywords, s):
			*into = append(*into, s)
		case err == nil && addr.Zone() == "" && !addr.IsMulticast():
			*into = append(*into, addr.Unmap().String())
		default:
			r.invalid(c, "%q is not an IP address, localhost or *", truncate(s))
		}
	}
}

// plainDirPattern matches the paths that need no quotes in a list, and leave room for the name of a socket.
var plainDirPattern = regexp.MustCompile(`^/[\w./@+-]{1,89}$`)

func (r *reader) socketDirs(p *element, into *[]string) {
	for _, c := range r.list(p) {
		switch s, ok := r.text(c); {
		case !ok:
		case plainDirPattern.MatchString(path.Clean(s)):
			*into = append(*into, path.Clean(s))
		default:
			r.invalid(c, "%q is not an absolute path of at most 90 letters, digits and _./@+-", truncate(s))
		}
	}
}
