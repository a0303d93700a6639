package model

import (
	"strings"
	"testing"
)

// The hosts end up in connection strings.
func FuzzStandbyAddresses(f *testing.F) {
	for _, hosts := range []string{"a", "a, ::1", "/run/postgresql", "a' passfile='/x", "a,", "fe80::1%' x"} {
		f.Add(hosts, "5432")
	}
	f.Fuzz(func(t *testing.T, hosts, ports string) {
		addresses, _ := Standby{Hosts: hosts, Ports: ports}.Addresses()
		for _, a := range addresses {
			if a.Host == "" || strings.ContainsAny(a.Host, `/@'\ ,`) || a.Port < 1 || a.Port > 65535 {
				t.Errorf("accepted %q", a)
			}
		}
	})
}
