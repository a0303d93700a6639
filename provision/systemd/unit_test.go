package systemd

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/node/model"
)

// What a unit does where systemd runs is tested in cmd/pgctl, with the conformance suite of all ways to start a server.

func values(all []property) map[string]string {
	found := map[string]string{}
	for _, p := range all {
		found[p.Name] = fmt.Sprint(p.Value.Value())
	}
	return found
}

func TestLimits(t *testing.T) {
	const none = "18446744073709551615"
	for _, test := range []struct {
		wanted                     model.Resources
		quota, weight, memory, why string
	}{
		{model.Resources{}, none, none, none, "what was limited before is not any more"},
		{model.Resources{CPULimit: 1500}, "1500000", none, none, "a processor and a half is 1.5 s of each second"},
		{model.Resources{CPURequest: 1000}, none, "100", none, "one processor is the share of any service"},
		{model.Resources{CPURequest: 1}, none, "1", none, "the kernel knows no smaller share"},
		{model.Resources{CPURequest: 1 << 20}, none, "10000", none, "nor a larger one"},
		{model.Resources{MemoryLimit: 8 << 30}, none, none, "8589934592", "bytes"},
	} {
		got := values(limits(test.wanted))
		want := map[string]string{"CPUQuotaPerSecUSec": test.quota, "CPUWeight": test.weight, "IOWeight": test.weight, "MemoryMax": test.memory}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%+v (%s): %v instead of %v", test.wanted, test.why, got, want)
		}
	}
}

// TestUnitIsControlledOnlyByPgctl: no setting has systemd restart it, start it at boot, or kill it while it shuts down.
func TestUnitIsControlledOnlyByPgctl(t *testing.T) {
	p := Program{Path: "/bin/postgres", Args: []string{"-D", "/da$ta"}, Dir: "/da$ta", Output: os.Stdout, As: &syscall.Credential{Uid: 7, Gid: 8, Groups: []uint32{8, 9}}}
	got := values(unitProperties("shop-1", p, model.Resources{}))
	for name, want := range map[string]string{
		"KillSignal": "2", "KillMode": "mixed", "RefuseManualStop": "true", "TimeoutStopUSec": "300000000", "OOMPolicy": "continue",
		"ExecStart": "[{/bin/postgres [/bin/postgres -D /da$$ta] false}]", "User": "7", "Group": "8", "SupplementaryGroups": "[8 9]",
	} {
		if got[name] != want {
			t.Errorf("%s is %q instead of %q", name, got[name], want)
		}
	}
	for _, name := range []string{"Restart", "WantedBy", "RuntimeMaxUSec", "WatchdogUSec", "BindsTo", "PartOf", "Requires"} {
		if value, set := got[name]; set {
			t.Errorf("%s is %q", name, value)
		}
	}
	if after := unitProperties("shop-1", p, model.Resources{}); !slices.ContainsFunc(after, func(p property) bool {
		return p.Name == "After" && slices.Contains(p.Value.Value().([]string), daemonUnit)
	}) {
		t.Error("the daemon is stopped before it")
	}
}
