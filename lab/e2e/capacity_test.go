package e2e

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// hostRoom is an entry of pgctl host list.
type hostRoom struct {
	Name, DataCenter string
	Room             api.HostRoom
}

func memoryLeft(t *testing.T) map[string]int64 {
	t.Helper()
	left := map[string]int64{}
	for _, h := range getJSON[[]hostRoom](t, "host", "list") {
		if h.Room.Memory.Left == nil || h.Room.CPU.Total == 0 || len(h.Room.Pools) == 0 {
			t.Fatalf("%s reports %+v", h.Name, h.Room)
		}
		left[h.Name] = *h.Room.Memory.Left
	}
	return left
}

// Five clusters that each need most of a host are applied at once to the two hosts of data center a.
func TestCapacity(t *testing.T) {
	mainPath(t, "hosts")

	before := memoryLeft(t)
	need := min(before["dev-1"], before["dev-4"]) / 4 * 3
	large := func(name string, memory int64) string {
		return manifest(name, 1, fmt.Sprintf("resources: {requests: {memory: %d}}", memory),
			"pgctl: {placement: {dataCenters: [a]}}")
	}
	const field = "spec.resources.requests.memory: no room for "
	three := large("large-x", need) + "---\n" + large("large-y", need) + "---\n" + large("large-z", need)
	if out := mustFail(t, three, "apply", "-f", "-"); !containsAll(out, []string{field, "dev-1 has", "dev-4 has"}) {
		t.Errorf("three in one manifest:\n%s", out)
	}
	var wg sync.WaitGroup
	outputs := make([]string, 5)
	errs := make([]error, 5)
	for n := range outputs {
		wg.Go(func() {
			outputs[n], errs[n] = runCLI(large(fmt.Sprint("large", n), need), "apply", "-f", "-", "--wait=false")
		})
	}
	wg.Wait()
	var created []string
	for n, err := range errs {
		if err == nil {
			created = append(created, fmt.Sprint("large", n))
			defer purgeCluster(t, fmt.Sprint("large", n))
		} else if !strings.Contains(outputs[n], field) {
			t.Errorf("large%d: %v\n%s", n, err, outputs[n])
		}
	}
	if len(created) != 2 {
		t.Fatalf("created %v, want two", created)
	}
	waitHealthy(t, created[0], 0)
	waitHealthy(t, created[1], 0)
	for host, left := range memoryLeft(t) {
		if taken := before[host] - left; (taken == need) != (host == "dev-1" || host == "dev-4") {
			t.Errorf("%d bytes were taken of %s; each cluster needs %d", taken, host, need)
		}
	}

	_, other := primaryOf(t, created[1])
	wantOutput(t, mustFail(t, "", "instance", "move", created[0]+"-0", "--to-host", other), other+" has ")
	grown := large(created[0], need*2)
	if out := mustFail(t, grown, "apply", "-f", "-"); !strings.Contains(out, field+"the growth of") {
		t.Errorf("growth:\n%s", out)
	}
	mustRun(t, "system", "setting", "set", "overcommit.memory", "2")
	defer mustRun(t, "system", "setting", "set", "overcommit.memory", "null")
	apply(t, grown)
}

func TestTuningAndMove(t *testing.T) {
	rareCase(t, "hosts")

	const name = "sized"
	closed := windowIn(6 * time.Hour)
	sized := func(memory string) string {
		return strings.Replace(manifest(name, 2, "resources: {requests: {cpu: 100m}, limits: {cpu: 2, memory: "+memory+"}}",
			"pgctl: {tuning: {profile: oltp}}", "maintenanceWindows: ['"+closed+"']"),
			`"15"`, `"15", parameters: {work_mem: 7MB}`, 1)
	}
	plan := func(text string) string {
		out, _ := runCLI(text, "diff", "-f", "-")
		return out
	}
	if out := plan(sized("256Mi")); !containsAll(out, []string{"64MB", "tuned: 1/4 of 256MB of memory"}) {
		t.Errorf("plan of a new cluster:\n%s", out)
	}
	apply(t, sized("256Mi"))
	defer purgeCluster(t, name)
	waitHealthy(t, name, 1)
	exported := mustRun(t, "show", name, "--manifest")
	if out, err := runCLI(exported, "diff", "-f", "-"); err != nil || strings.Contains(exported, "shared_buffers") {
		t.Errorf("the exported manifest: %v\n%s\n%s", err, exported, out)
	}
	out := plan(sized("512Mi"))
	if !containsAll(out, []string{"128MB", "restart"}) || strings.Contains(out, "max_wal_size") {
		t.Errorf("plan with more memory:\n%s", out)
	}

	// Both instances move, so the writer must know every host.
	u := parseURL(t, dsn(t, name))
	u.Host = fmt.Sprintf("127.0.0.1:%[1]s,127.0.0.2:%[1]s,127.0.0.3:%[1]s,127.0.0.4:%[1]s", u.Port())
	w := startWriterAt(t, u.String())
	waitForWrites(t, w)
	old, _ := primaryOf(t, name)
	free := slices.DeleteFunc([]string{"dev-4", "dev-3", "dev-2", "dev-1"}, func(host string) bool {
		return slices.ContainsFunc(getJSON[api.ClusterDetail](t, "show", name).Instances,
			func(i api.InstanceDetail) bool { return i.Host == host })
	})
	wantOutput(t, mustFail(t, "", "instance", "move", old, "--to-host", free[0]), "switch over", "--yes")
	// The closed window holds the move before its switchover.
	mustRun(t, "instance", "move", old, "--to-host", free[1], "--yes", "--wait=false")
	running := getJSON[api.InstanceMove](t, "instance", "move", old, "--to-host", free[1], "--dry-run").Operation
	eventually(t, "the move waits for the window", func() (bool, string) {
		out := mustRun(t, "operation", "list", name)
		return strings.Contains(out, "waits for the maintenance window"), out
	})
	mustChange(t, "operation", "cancel", fmt.Sprint(running))
	eventually(t, "the canceled copy is gone", func() (bool, string) {
		instances := readDetail(t, name).Instances
		return len(instances) == 2 && countEvents(t, name, model.EventDataRemoved) == 1, fmt.Sprint(instances)
	})
	move := getJSON[api.InstanceMove](t, "instance", "move", old, "--to-host", free[0], "--dry-run")
	mustRun(t, "instance", "move", old, "--to-host", free[0], "--yes", "--wait=false")
	restartDaemonOf(t, raftLeader(t))
	waitHealthy(t, name, 2)
	if primary, _ := primaryOf(t, name); primary != old || move.Wait == nil {
		t.Fatalf("the primary is %s while the window is closed; the plan was %+v", primary, move)
	}
	mustRun(t, "instance", "move", old, "--to-host", free[0], "--yes", "--now", "--timeout", waitTimeout.String())
	waitHealthy(t, name, 1)
	if primary, host := primaryOf(t, name); !move.ToStandby || slices.Contains(free, host) {
		t.Errorf("the primary is %s on %s after %+v", primary, host, move)
	}
	mustRun(t, "switchover", name, "--to", move.Replacement, "--now", "--yes")
	waitHealthy(t, name, 1)
	const settings = "select string_agg(current_setting(name), ' ') from " +
		"unnest('{shared_buffers,work_mem,max_wal_size,max_parallel_workers}'::text[]) name"
	if got, err := queryText(t, u.String(), settings); got != "64MB 7MB 128MB 2" {
		t.Errorf("settings = %q, %v", got, err)
	}

	for _, i := range getJSON[api.ClusterDetail](t, "show", name).Instances {
		if i.Name != move.Replacement {
			mustRun(t, "instance", "move", i.Name, "--to-host", free[1], "--yes", "--timeout", waitTimeout.String())
		}
	}
	waitHealthy(t, name, 1)
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
}
