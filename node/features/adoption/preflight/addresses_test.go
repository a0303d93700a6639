package preflight

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/system/netif"
)

func TestFurtherAddresses(t *testing.T) {
	ofHost := []netif.Address{
		{Prefix: netip.MustParsePrefix("10.0.0.2/24"), Link: 2},
		{Prefix: netip.MustParsePrefix("10.0.0.101/24"), Link: 2},
		{Prefix: netip.MustParsePrefix("10.0.9.1/32"), Link: 2},
		{Prefix: netip.MustParsePrefix("10.0.0.50/32"), Link: 2, Ours: true},
		{Prefix: netip.MustParsePrefix("172.17.0.1/16"), Link: 3},
		{Prefix: netip.MustParsePrefix("fd00::9/128"), Link: 2},
	}
	for listens, want := range map[string][]string{
		"*":          {"10.0.0.101", "10.0.9.1", "fd00::9"},
		"0.0.0.0":    {"10.0.0.101", "10.0.9.1"},
		"10.0.0.101": {"10.0.0.101"},
		"10.0.0.2":   nil,
	} {
		if got := furtherAddresses(ofHost, []string{listens}); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", listens, got, want)
		}
	}
}

func TestAddressOfACallback(t *testing.T) {
	withAddress := func(p, _ *member) {
		p.Patroni.Callbacks = true
		p.FurtherAddresses = []string{"10.0.0.101"}
	}
	plan := judgeAfter(withAddress, "").Plan
	if !mentions(plan.Warnings, "also listens on 10.0.0.101") || plan.Owner.Members[0].VirtualIPs != nil {
		t.Errorf("without a virtual IP: %+v", plan)
	}

	declared := judgeAfter(func(p, _ *member) {
		p.Companions = []companion{{Program: "vip-manager", Unit: "vip.service", VirtualIP: "10.0.0.101"}}
	}, "").Plan.Manifest
	plan = judgeAfter(withAddress, declared).Plan
	if mentions(plan.Warnings, "10.0.0.101") || !slices.Equal(plan.Owner.Members[0].VirtualIPs, []string{"10.0.0.101"}) {
		t.Errorf("with a virtual IP: %+v", plan)
	}
}
