package model

import (
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
)

// AllowList says what a team may name outside its clusters. The zero value allows nothing.
type AllowList struct {
	Addresses   []string `json:"addresses,omitempty"`   // networks in CIDR notation, for fixed virtual IPs
	Directories []string `json:"directories,omitempty"` // absolute paths; each includes what lies below it
	// Servers are those that pgctl may connect to: networks, or HOST or HOST:PORT, where HOST is an IP address, a name,
	// *.DOMAIN or *. Names are not resolved, so a network admits only a server that is given by its address.
	Servers []string `json:"servers,omitempty"`
}

// ReferenceKind is the key of the AllowList that decides about a Reference.
type ReferenceKind string

// Kinds of references.
const (
	AddressReference   ReferenceKind = "addresses"
	DirectoryReference ReferenceKind = "directories"
	ServerReference    ReferenceKind = "servers"
)

// A Reference is something outside a cluster on which pgctl would act.
type Reference struct {
	Kind  ReferenceKind
	Value string // an IP address, a path, or HOST:PORT
	Field string // of the manifest or request
}

// References returns all that the spec names outside its cluster.
func (s *ClusterSpec) References() []Reference {
	all := slices.Concat(s.Backup.Repository.References(), s.Standby.References())
	for _, r := range s.Backup.Second.Repository.References() {
		r.Field = strings.Replace(r.Field, ".backup.", ".backup.second.", 1)
		all = append(all, r)
	}
	for _, r := range s.Import.Source().References() {
		r.Field = ImportField + ".host"
		all = append(all, r)
	}

	for _, name := range s.SubscriptionNames() {
		addresses, _ := s.Subscriptions[name].Addresses() // none for a cluster
		for _, a := range addresses {
			all = append(all, Reference{ServerReference, a.String(), SubscriptionsField + "." + name + ".host"})
		}
	}

	for _, service := range Services {
		for _, address := range s.VirtualIPs[service] {
			all = append(all, Reference{AddressReference, address, "spec.pgctl.virtualIPs." + string(service)})
		}
	}
	return all
}

// References returns the directory or the S3 service of the repository, unless that is Amazon's.
func (r Repository) References() []Reference {
	switch {
	case strings.HasPrefix(r.URL, "/"):
		return []Reference{{DirectoryReference, r.URL, "spec.pgctl.backup.repository"}}
	case r.Endpoint != "":
		return []Reference{ServerOf(r.Endpoint, "spec.pgctl.backup.endpoint")}
	}
	return nil
}

// References returns the servers that a standby cluster streams from.
func (s Standby) References() (all []Reference) {
	addresses, _ := s.Addresses() // none for a repository
	for _, a := range addresses {
		all = append(all, Reference{ServerReference, a.String(), "spec.standby.standby_host"})
	}
	return all
}

// ServerOf returns the server of an http, https or ssh URL. No allow list admits that of a malformed one.
func ServerOf(address, field string) Reference {
	u, err := url.Parse(address)
	if err != nil {
		return Reference{ServerReference, "", field}
	}

	port := u.Port()
	if port == "" {
		port = map[string]string{"http": "80", "https": "443", "ssh": "22"}[u.Scheme]
	}
	return Reference{ServerReference, strings.TrimSuffix(u.Host, ":"+u.Port()) + ":" + port, field}
}

// Validate returns an error if an entry is malformed.
func (l AllowList) Validate() error {
	for _, entry := range l.Addresses {
		if _, err := netip.ParsePrefix(entry); err != nil {
			return fmt.Errorf("addresses: %.60q is not a network such as 10.0.1.32/28", entry)
		}
	}

	for _, entry := range l.Directories {
		if !path.IsAbs(entry) {
			return fmt.Errorf("directories: %.80q is not an absolute path", entry)
		}
	}

	for _, entry := range l.Servers {
		host, port := splitServer(entry)
		_, networkErr := netip.ParsePrefix(entry)
		_, addressErr := netip.ParseAddr(host)
		_, portErr := strconv.ParseUint("0"+port, 10, 16)
		named := host == "*" || hostName.MatchString(strings.TrimPrefix(host, "*."))
		isServer := portErr == nil && (addressErr == nil || named)
		if networkErr != nil && !isServer {
			return fmt.Errorf("servers: %.80q is neither a network nor HOST[:PORT]", entry)
		}
	}
	return nil
}

// splitServer splits HOST, HOST:PORT or [IPV6]:PORT.
func splitServer(server string) (host, port string) {
	host = strings.ToLower(server)
	if at := strings.LastIndex(host, ":"); at > 0 && (at == strings.Index(host, ":") || host[at-1] == ']') {
		port = host[at+1:]
		host = host[:at]
	}
	return strings.TrimSuffix(strings.TrimPrefix(host, "["), "]"), port
}

// Includes reports whether an entry of the list admits r.
func (l AllowList) Includes(r Reference) bool {
	host, port := splitServer(r.Value)
	inNetwork := func(entry string) bool {
		network, _ := netip.ParsePrefix(entry) // the zero values contain nothing, and are in nothing
		address, _ := netip.ParseAddr(host)
		return network.Contains(address)
	}

	switch r.Kind {
	case AddressReference:
		return slices.ContainsFunc(l.Addresses, inNetwork)
	case DirectoryReference:
		return slices.ContainsFunc(l.Directories, func(dir string) bool {
			return strings.HasPrefix(path.Clean(r.Value)+"/", strings.TrimSuffix(path.Clean(dir), "/")+"/")
		})
	}

	return host != "" && slices.ContainsFunc(l.Servers, func(entry string) bool {
		pattern, only := splitServer(entry)
		domain, wildcard := strings.CutPrefix(pattern, "*")
		portMatches := only == "" || only == port
		hostMatches := host == pattern || (wildcard && strings.HasSuffix(host, domain))
		return inNetwork(entry) || (portMatches && hostMatches)
	})
}
