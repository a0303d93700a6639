package manifest

import (
	"net/netip"
	"path"
	"regexp"

	"github.com/pgctl/pgctl/model"
)

// listenSection covers the ports, addresses and sockets of the instances. The store judges a change of the port.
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
	},
}

func (r *reader) listenAddresses(p *element, into *[]string) {
	for _, c := range r.list(p) {
		s, ok := r.text(c)
		switch addr, err := netip.ParseAddr(s); {
		case !ok:
		case s == "*" || s == "localhost":
			*into = append(*into, s)
		case err == nil && addr.Zone() == "" && !addr.IsMulticast():
			*into = append(*into, addr.Unmap().String())
		default:
			r.invalid(c, "%q is not an IP address, localhost or *", truncate(s))
		}
	}
}

// socketDirPattern matches the paths that need no quotes in a list, and leave room for the name of a socket.
var socketDirPattern = regexp.MustCompile(`^/[\w./@+-]{1,89}$`)

func (r *reader) socketDirs(p *element, into *[]string) {
	for _, c := range r.list(p) {
		switch s, ok := r.text(c); {
		case !ok:
		case socketDirPattern.MatchString(path.Clean(s)):
			*into = append(*into, path.Clean(s))
		default:
			r.invalid(c, "%q is not an absolute path of at most 90 letters, digits and _./@+-", truncate(s))
		}
	}
}
