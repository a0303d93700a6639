package scenario_test

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/rebalance"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

const overloadTimeout = 15 * time.Minute // for each wait; overload may slow things down

const overloadManifest = `---
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: %s}
spec:
  teamId: acme
  numberOfInstances: 3
  volume: {size: 1Gi}
  allowedSourceRanges: [10.77.0.0/16]
  users: {app: []}
  databases: {app: app}
  postgresql: {version: "15", parameters: {shared_buffers: 16MB}}
`

// TestOverload checks that more work than three hosts can do at once only takes longer. It runs with PGCTL_LAB=all
// or PGCTL_LAB=overload, and creates PGCTL_LAB_CLUSTERS clusters of three instances (default 30). It saturates the
// machine, so it does not run in parallel with other tests.
func TestOverload(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "overload" {
		requireFullLab(t)
	}
	requireLab(t)
	count := clusterCount(t, 30)
	if count < 6 || count%3 != 0 {
		t.Fatal("PGCTL_LAB_CLUSTERS must be a multiple of 3, and at least 6")
	}
	o := newOverload(t)
	names := clusterNames(count)
	for pair := range slices.Chunk(names[:count/3], 2) {
		o.apply(pair)
	}
	o.stage("one apply triples the number of clusters", names[:count/3], func() []string {
		o.apply(names[count/3:])
		o.expectPrimaries(count/3, count/3, count/3)
		return nil
	})
	o.stage("a host loses power and returns", names, o.powerCycle)
	o.stage("rebalance", names, func() (moved []string) {
		plan, err := o.api.PlanRebalance(o.Context(), rebalance.Options{}, client.ReadOptions{})
		o.must(err)
		for _, m := range plan.Moves {
			moved = append(moved, m.Cluster)
		}
		o.pgctl("", "host", "rebalance", "--yes")
		o.expectPrimaries(count/3, count/3, count/3)
		return moved
	})
}

func clusterNames(count int) (names []string) {
	for n := range count {
		names = append(names, fmt.Sprintf("c%02d", n))
	}
	return names
}

// overload is a lab of three hosts with many clusters.
type overload struct {
	*testing.T
	lab    *hosts.Lab
	binary string
	api    *client.Client
	dir    string // for diagnostics

	extraSpec string         // lines that create adds to each spec
	route     api.DSNRequest // of the writers; zero for the list of hosts

	measuredFrom cpuReading // when the last recovery could begin
}

func newOverload(t *testing.T) *overload {
	return newOverloadOn(t, hosts.Config{Name: labName("pgctl-load"), Sites: []int{1, 1, 1}})
}

func newOverloadOn(t *testing.T, config hosts.Config) *overload {
	lab, binary := startLab(t, config)
	return attachOverload(t, lab, binary)
}

// attachOverload waits until all hosts of a running lab have joined.
func attachOverload(t *testing.T, lab *hosts.Lab, binary string) *overload {
	o := &overload{T: t, dir: diagnosticsDir(t), lab: lab, binary: binary}
	operator := o.lab.Operator()
	var err error
	o.api, err = client.New(client.Config{
		Addresses: operator.Addresses, CA: operator.CA, Cert: operator.Cert, Key: operator.Key, Dial: o.dial,
	})
	o.must(err)
	t.Cleanup(func() {
		o.api.Close()
		if t.Failed() {
			o.saveDiagnostics()
		}
	})
	o.poll("all hosts to join", func(ctx context.Context) error {
		known, err := o.api.Hosts(ctx, client.ReadOptions{Consistent: true})
		if err == nil && len(known.Hosts) < len(o.lab.Hosts()) {
			err = fmt.Errorf("%d of %d", len(known.Hosts), len(o.lab.Hosts()))
		}
		if err == nil { // the clusters' volumes add up to more than a lab host's disk
			_, err = o.api.PutSetting(ctx, "overcommit.storage", []byte("0"), nil)
		}
		return err
	})
	return o
}

func (o *overload) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return o.lab.Dial(ctx, network, address)
}

func (o *overload) must(err error) {
	o.Helper()
	if err != nil {
		o.Fatal(err)
	}
}

// poll calls check once per second, which adds little to the load, until it succeeds.
func (o *overload) poll(what string, check func(context.Context) error) {
	o.Helper()
	o.must(harness.Poll(o.Context(), overloadTimeout, what, func(ctx context.Context) error {
		attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		err := check(attempt)
		if err != nil {
			_ = harness.Sleep(ctx, time.Second)
		}
		return err
	}))
}

func (o *overload) pgctl(input string, args ...string) string {
	o.Helper()
	out, err := o.tryPgctl(input, args...)
	if err != nil {
		o.Fatalf("pgctl %v: %v\n%s", args, err, out[max(len(out)-2000, 0):])
	}
	return out
}

func (o *overload) tryPgctl(input string, args ...string) (string, error) {
	o.Helper()
	args = append(args, "--timeout", overloadTimeout.String())
	c := o.lab.ClientCommand(o.Context(),
		append([]string{"env", "PGCTL_CONFIG=" + o.lab.Operator().Config, o.binary}, args...)...)
	c.Stdin = strings.NewReader(input)
	out, err := c.CombinedOutput()
	o.must(os.WriteFile(filepath.Join(o.dir, args[0]+".out"), out, 0o644))
	return string(out), err
}

// create creates clusters with one command, waits for them and returns the output.
func (o *overload) create(names []string) string {
	o.Helper()
	var manifests strings.Builder
	for _, name := range names {
		fmt.Fprintf(&manifests, overloadManifest+o.extraSpec, name)
	}
	return o.pgctl(manifests.String(), "apply", "-f", "-")
}

// apply is like create, and checks the output.
func (o *overload) apply(names []string) {
	o.Helper()
	out := o.create(names)
	for _, name := range names {
		if !strings.Contains(out, name+": "+name+"-0 is primary") {
			o.Errorf("apply did not report that %s is ready", name)
		}
	}
}

// await waits until all clusters satisfy ok, and returns them by name.
func (o *overload) await(what string, ok func(api.ClusterStatus) bool) map[string]api.ClusterStatus {
	o.Helper()
	found := map[string]api.ClusterStatus{}
	o.poll(what, func(ctx context.Context) error {
		all, err := o.api.Statuses(ctx, client.ReadOptions{Consistent: true})
		for _, c := range all.Clusters {
			found[c.Name] = c
			if c.NoHeartbeats || !ok(c) {
				return fmt.Errorf("%s: %s: %+v", c.Name, c.Summary, c.Problems)
			}
		}
		return err
	})
	return found
}

func (o *overload) awaitHealthy() map[string]api.ClusterStatus {
	o.Helper()
	return o.await("all clusters to be healthy", func(c api.ClusterStatus) bool { return c.Settled() })
}

// stage runs act while the named clusters take writes. Afterwards all clusters must become healthy without lost rows,
// a killed daemon or a new copy. Those that act returns must have had an election, and the others none.
func (o *overload) stage(name string, written []string, act func() (involved []string)) {
	before := o.awaitHealthy()
	writers := map[string]*writer.Writer{}
	for _, cluster := range written {
		writers[cluster] = o.startWriter(cluster, writer.Config{Interval: 500 * time.Millisecond})
		defer writers[cluster].Stop()
	}
	began := time.Now()
	involved := act()
	after := o.awaitHealthy()
	took := time.Since(began)
	for cluster, c := range after {
		if epoch := max(before[cluster].Epoch, 1); (c.Epoch != epoch) != slices.Contains(involved, cluster) {
			o.Errorf("%s: %s went from epoch %d to %d; involved are %v", name, cluster, epoch, c.Epoch, involved)
		}
	}
	// A gap includes the writer's timeouts, which are 5 s for a row and 2 s for connecting to a dead host.
	gaps := map[bool]time.Duration{}
	for cluster, w := range writers {
		report := o.verify(cluster, w)
		isInvolved := slices.Contains(involved, cluster)
		gaps[isInvolved] = max(gaps[isInvolved], report.LongestGap, report.SinceLast).Round(100 * time.Millisecond)
	}
	o.expectNoWaste(len(after))
	o.Logf("%s: %d clusters healthy after %s; longest write gap %s in %d involved clusters, %s in the others",
		name, len(after), took.Round(time.Second), gaps[true], len(involved), gaps[false])
	if o.Failed() {
		o.FailNow()
	}
}

// verify stops a cluster's writer and checks that its rows are safe.
func (o *overload) verify(cluster string, w *writer.Writer) writer.Report {
	report := w.Stop()
	if missing, err := w.Missing(o.Context()); err != nil || len(missing) > 0 || len(report.SplitBrain) > 0 {
		o.Errorf("%s lost %d rows, split brain: %v, error: %v", cluster, len(missing), report.SplitBrain, err)
	}
	return report
}

// dsn returns the connection string, with password, for a cluster's primary.
func (o *overload) dsn(cluster string) (dsn string) {
	o.poll("the endpoints of "+cluster, func(ctx context.Context) error {
		password, err := o.api.Password(ctx, cluster, "app")
		if err != nil {
			return err
		}
		uri, err := o.uri(ctx, cluster)
		if err != nil {
			return err
		}
		u, err := url.Parse(uri)
		o.must(err)
		u.User = url.UserPassword("app", password.Password)
		dsn = u.String()
		return nil
	})
	return dsn
}

func (o *overload) uri(ctx context.Context, cluster string) (string, error) {
	request := o.route
	request.Target = api.Target{User: "app", Database: "app"}
	if request.Via == "" {
		endpoints, err := o.api.Endpoints(ctx, cluster, request.Target, client.ReadOptions{})
		return endpoints.ReadWrite.URI, err
	}
	request.NoVerify = true
	routed, err := o.api.DSN(ctx, cluster, request)
	return routed.DSN, err
}

func (o *overload) startWriter(cluster string, config writer.Config) (w *writer.Writer) {
	config.DSN = o.dsn(cluster)
	config.Dial = o.dial
	o.poll("a writer for "+cluster, func(context.Context) (err error) {
		w, err = writer.Start(o.Context(), config)
		return err
	})
	return w
}

// powerCycle switches the first host off, waits for the failovers, and switches it on again. Its primaries write WAL
// after they are cut off, so that they need a rewind. It returns their clusters.
func (o *overload) powerCycle() (involved []string) {
	host := o.lab.Hosts()[0]
	script := ""
	for _, c := range o.primariesOn(host) {
		involved = append(involved, c.Name)
		script += fmt.Sprintf("psql -X -h /run/pgctl -p %d -U pgctl postgres -c checkpoint &\n", c.Port)
	}
	o.must(o.lab.Isolate(o.Context(), host, hosts.BothWays))
	o.shell(host, script+"wait")
	o.expectNoKill(host)
	o.must(o.lab.Kill(o.Context(), host))
	o.must(o.lab.Heal(o.Context()))
	o.await("the failovers", func(c api.ClusterStatus) bool {
		return c.Health == api.LevelDegraded && (c.Epoch > 1 || !slices.Contains(involved, c.Name))
	})
	// Only standbys with equal WAL are interchangeable, so the outcome under writes need not be even.
	o.Logf("primaries after the failovers: %v", o.primaries())
	o.must(o.lab.Start(o.Context(), host))
	o.awaitHealthy()
	if o.countLog(host, "step finished.*action=rewind") == 0 {
		o.Error("no instance was rewound")
	}
	return involved
}

// primariesOn returns the clusters whose primary is on host.
func (o *overload) primariesOn(host hosts.Host) []api.ClusterSummary {
	all, err := o.api.Clusters(o.Context(), client.ReadOptions{})
	o.must(err)
	return slices.DeleteFunc(all.Clusters, func(c api.ClusterSummary) bool {
		detail, err := o.api.Cluster(o.Context(), c.Name, client.ReadOptions{})
		o.must(err)
		_, on := harness.Primary(detail)
		return on != host.Name
	})
}

func (o *overload) primaries() (counts []int) {
	plan, err := o.api.PlanRebalance(o.Context(), rebalance.Options{}, client.ReadOptions{})
	o.must(err)
	for _, h := range plan.Hosts {
		counts = append(counts, h.Before)
	}
	return counts
}

func (o *overload) expectPrimaries(want ...int) {
	o.Helper()
	if got := o.primaries(); !slices.Equal(got, want) {
		o.Errorf("primaries by host: %v, want %v", got, want)
	}
}

func (o *overload) shell(h hosts.Host, script string) string {
	o.Helper()
	out, err := o.lab.Exec(o.Context(), h, "sh", "-c", script)
	if err != nil {
		o.Fatalf("%s: %s: %v: %s", h.Name, script, err, out)
	}
	return strings.TrimSpace(out)
}

// countLog returns the number of lines that match pattern in the daemon's log since the host booted.
func (o *overload) countLog(h hosts.Host, pattern string) int {
	return len(regexp.MustCompile(pattern).FindAllString(o.shell(h, "journalctl -b -u pgctl -o cat"), -1))
}

func (o *overload) expectNoKill(h hosts.Host) {
	if restarts := o.shell(h, "systemctl show --value -p NRestarts pgctl"); restarts != "0" {
		o.Errorf("the daemon on %s was restarted %s times", h.Name, restarts)
	}
}

// expectNoWaste checks that no daemon was killed and that no instance has needed a second data directory.
func (o *overload) expectNoWaste(clusters int) {
	for _, h := range o.lab.Hosts() {
		o.expectNoKill(h)
		if dirs := strings.Fields(o.shell(h, "ls -d /var/lib/pgctl/instances/*/*/")); len(dirs) != clusters {
			o.Errorf("%s has %d data directories for %d clusters: %v", h.Name, len(dirs), clusters, dirs)
		}
	}
}

func (o *overload) saveDiagnostics() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(o.Context()), time.Minute)
	defer cancel()
	files := map[string]string{}
	events, _ := o.api.Events(ctx, "", 0) // keep whatever is available
	for _, e := range events.Events {
		files["events"] += fmt.Sprintln(e.At.Format("15:04:05.000"), e.Severity, e.Cluster, e.Kind, e.Message)
	}
	for _, h := range o.lab.Hosts() {
		files[h.Name+".log"], _ = o.lab.Exec(ctx, h, "journalctl", "-u", "pgctl", "-o", "cat", "--no-pager")
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(o.dir, name), []byte(text), 0o644); err != nil {
			o.Error(err)
		}
	}
	o.Logf("diagnostics are in %s", o.dir)
}
