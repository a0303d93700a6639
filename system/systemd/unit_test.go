package systemd

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// The tests that need a running systemd are in node/instance.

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
		resources                   model.Resources
		quota, weight, memory, name string
	}{
		{model.Resources{}, none, none, none, "previous limits are cleared"},
		{model.Resources{CPULimit: 1500}, "1500000", none, none, "1.5 CPUs"},
		{model.Resources{CPURequest: 1000}, none, "100", none, "default weight"},
		{model.Resources{CPURequest: 1}, none, "1", none, "minimum weight"},
		{model.Resources{CPURequest: 1 << 20}, none, "10000", none, "maximum weight"},
		{model.Resources{MemoryLimit: 8 << 30}, none, none, "8589934592", "memory in bytes"},
	} {
		got := values(limits(test.resources))
		want := map[string]string{
			"CPUQuotaPerSecUSec": test.quota, "MemoryMax": test.memory,
			"CPUWeight": test.weight, "IOWeight": test.weight,
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: got %v, want %v", test.name, got, want)
		}
	}
}

// No property makes systemd restart PostgreSQL, start it at boot, or kill it during its shutdown.
func TestUnitIsControlledOnlyByPgctl(t *testing.T) {
	p := Command{
		Path: "/bin/postgres", Args: []string{"-D", "/data"}, Dir: "/da$ta", Output: os.Stdout,
		Credential: &syscall.Credential{Uid: 7, Gid: 8, Groups: []uint32{8, 9}},
	}
	got := values(unitProperties("shop-1", p, model.Resources{}))
	for name, want := range map[string]string{
		"KillSignal": "2", "KillMode": "mixed", "RefuseManualStop": "true", "TimeoutStopUSec": "300000000",
		"OOMPolicy": "continue", "ExecStart": "[{/bin/postgres [/bin/postgres -D /data] false}]",
		"User": "7", "Group": "8", "SupplementaryGroups": "[8 9]",
	} {
		if got[name] != want {
			t.Errorf("%s = %q, want %q", name, got[name], want)
		}
	}
	forbidden := []string{"Restart", "WantedBy", "RuntimeMaxUSec", "WatchdogUSec", "BindsTo", "PartOf", "Requires"}
	for _, name := range forbidden {
		if value, set := got[name]; set {
			t.Errorf("%s is %q", name, value)
		}
	}
	if after := unitProperties("shop-1", p, model.Resources{}); !slices.ContainsFunc(after, func(p property) bool {
		return p.Name == "After" && slices.Contains(p.Value.Value().([]string), daemonUnit)
	}) {
		t.Error("unit is not ordered after the daemon")
	}
}
