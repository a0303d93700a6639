package model

import (
	"cmp"
	"net/netip"
	"slices"
)

// The manifest fields that say where a cluster listens.
const (
	PortField            = "spec.pgctl.port"
	PatroniPortField     = "spec.pgctl.patroniPort"
	ListenAddressesField = "spec.pgctl.listenAddresses"
	SocketDirsField      = "spec.pgctl.socketDirectories"

	PatroniAddressesField = "spec.pgctl.patroniListenAddresses"
)

// The manifest fields that say where and as whom a cluster runs on its hosts.
const (
	WALDirectoryField  = "spec.pgctl.walDirectory"
	RunAsPostgresField = "spec.pgctl.runAsPostgres"
)

// HostAddress stands in ClusterSpec.PatroniAddresses for the address that each host has in pgctl.
const HostAddress = "host"

// PatroniListensOn returns the addresses of the Patroni API on the host with the given address.
func (s *ClusterSpec) PatroniListensOn(host string) []string {
	if len(s.PatroniAddresses) == 0 {
		return WithListenAddresses(host, s.ListenAddresses)
	}
	further := slices.DeleteFunc(slices.Clone(s.PatroniAddresses), func(a string) bool { return a == HostAddress })
	return WithListenAddresses(host, further)
}

// NeedsPostgresUser reports whether the cluster cannot have an OS user of its own. Only postgres can write to a
// directory such as /var/run/postgresql.
func (s *ClusterSpec) NeedsPostgresUser() bool { return s.RunAsPostgres || len(s.SocketDirs) > 0 }

// The range of the TCP ports that need no privilege.
const (
	MinPort = 1024
	MaxPort = 65535
)

// ChoosesPorts reports whether the spec names a port. Clusters on other hosts may have the same.
func (s *ClusterSpec) ChoosesPorts() bool { return s.Port != 0 || s.PatroniPort != 0 }

// PatroniPort returns the port of the Patroni API: the chosen one, or that of PostgreSQL plus a positive offset. It
// returns 0 if there is none.
func (c *Cluster) PatroniPort(offset int) int {
	port := cmp.Or(c.Spec.Port, c.Status.Port)
	if c.Spec.PatroniPort != 0 || port == 0 || offset <= 0 || port+offset > MaxPort {
		return c.Spec.PatroniPort
	}
	return port + offset
}

// Ports returns the ports that the cluster needs on each of its hosts: those of PostgreSQL, of both poolers, and
// [Cluster.PatroniPort]. Any of them may be 0.
func (c *Cluster) Ports(patroniOffset int) [4]int {
	return [4]int{
		cmp.Or(c.Spec.Port, c.Status.Port), c.Status.PoolerPort, c.Status.ReplicaPoolerPort, c.PatroniPort(patroniOffset),
	}
}

// WithListenAddresses returns own, a result of ListenAddress, followed by the further addresses. It omits those that a
// wildcard covers, since both cannot be bound. Hosts with a loopback address share a machine, and use no others.
func WithListenAddresses(own string, further []string) []string {
	if addr, err := netip.ParseAddr(own); err == nil && addr.IsLoopback() {
		return []string{own}
	}
	if own == "*" || slices.Contains(further, "*") {
		return []string{"*"}
	}

	var all []string
	for _, address := range append([]string{own}, further...) {
		if wildcard := wildcardOf(address); slices.Contains(further, wildcard) {
			address = wildcard
		}
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}

// wildcardOf returns the address that stands for all of the same family.
func wildcardOf(address string) string {
	if addr, _ := netip.ParseAddr(address); addr.Is6() {
		return "::"
	}
	return "0.0.0.0"
}
