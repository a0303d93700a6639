package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/model"
)

const credentialsSuffix = ".credentials.postgresql.acid.zalan.do"

// TestKubernetes runs the adapter against a real API server, under the RBAC rules that it prints and with the
// operator's CRD if PGCTL_TEST_OPERATOR_CRD names it. Its steps build on each other.
func TestKubernetes(t *testing.T) {
	mainPath(t, "kubernetes", ownPlayground)

	if !onRoutableNetwork(t, "-test.run=^TestKubernetes$", "-test.v") {
		return
	}
	mustStartPlayground(t)
	k := startKubernetes(t)
	stop := k.startAdapter("--lease-duration=5s")

	// The first replica is killed as soon as it has begun.
	k.apply(resource("prod", "shop", 3, `pgctl/spec: "instances: {shop-2: {failoverPriority: 1}}"`,
		"enableConnectionPooler: true", "connectionPooler: {numberOfInstances: 1}"))
	k.await("postgresqls", "prod", "shop", func(o kubeObject) bool { return len(o.Metadata.Finalizers) > 0 })
	stop(syscall.SIGKILL)
	stop = k.startAdapter()
	applyBadResources(t, k)
	k.awaitStatus("prod", "shop", "Running")
	checkBadResources(t, k)
	checkForeignObjects(t, k)
	checkKubernetesTakeOver(t, k)
	checkKubernetesRotation(t, k)
	checkRestartWritesNothing(t, k, stop)
	for _, r := range k.Requests() {
		if r.ResponseStatus.Code == http.StatusForbidden {
			t.Errorf("the RBAC rules refused %+v", r)
		}
	}
	checkKubernetesRollback(t, k)
	checkKubernetesFailover(t, k)
	checkKubernetesDeletion(t, k)
}

func applyBadResources(t *testing.T, k *kubernetes) {
	apply(t, manifest("manual", 0))
	k.apply(
		"apiVersion: v1\nkind: Service\nmetadata: {name: shop-repl, namespace: staging}\nspec: {ports: [{port: 80}]}",
		"apiVersion: v1\nkind: Secret\nmetadata: {name: app.shop"+credentialsSuffix+", namespace: staging}\n"+
			"stringData: {password: chosen}",
		resource("staging", "shop", 0, ""),
		resource("staging", "adopted", 0, "pgctl/cluster: manual, pgctl/previous-namespace: default"),
		resource("prod", "typo", 1, `pgctl/spec: "durabilty: {}"`),
		resource("default", "unmapped", 1, ""),
		resource("guests", "liar", 1, ""),
		strings.Replace(resource("guests", "thief", 1, `pgctl/cluster: manual, pgctl/take-over: "true"`), "acme", "other", 1),
		strings.Replace(resource("prod", "theirs", 1, ""), "controller: pgctl", "controller: zalando", 1),
	)
}

func checkBadResources(t *testing.T, k *kubernetes) {
	k.awaitStatus("prod", "typo", "Invalid", "spec.pgctl.durabilty: is not a known field")
	k.awaitStatus("default", "unmapped", "Invalid", "namespace default is not mapped to a team")
	k.awaitStatus("guests", "liar", "Invalid", "spec.teamId: must be other")
	k.awaitStatus("guests", "thief", "CreateFailed", "manual is taken by a cluster outside team other")
	k.awaitStatus("staging", "adopted", "CreateFailed", "is managed manually", "pgctl/take-over")
	k.awaitStatus("staging", "shop", "SyncFailed", "Service shop-repl: it belongs to someone else")
	k.await("events", "guests", "", func(list kubeObject) bool {
		return slices.ContainsFunc(list.Items, func(o kubeObject) bool { return o.Reason == "Invalid" })
	})
	if o := k.await("postgresqls", "prod", "theirs", nil); o.Status.PostgresClusterStatus != "" ||
		len(o.Metadata.Finalizers) > 0 {
		t.Errorf("the resource of another controller was changed: %+v", o)
	}
	var got []string
	for _, c := range getJSON[[]api.ClusterSummary](t, "list") {
		got = append(got, c.Name+" "+c.Source.Label())
	}
	want := []string{"manual manual", "shop-prod kubernetes:test/prod/shop", "shop-staging kubernetes:test/staging/shop"}
	if !slices.Equal(got, want) {
		t.Errorf("got clusters %q, want %q", got, want)
	}
	if tags := getJSON[api.ClusterDetail](t, "show", "shop-prod").Cluster.Spec.Tags; tags["shop-prod-2"].Priority != 1 {
		t.Errorf("the annotation pgctl/spec had no effect: %+v", tags)
	}
	k.Must("", "delete", "postgresqls", "--all", "-n", "guests")
}

// A Service and a Secret of someone else stay as they are, and the Secret provides the password.
func checkForeignObjects(t *testing.T, k *kubernetes) {
	if got := strings.TrimSpace(mustRun(t, "role", "password", "shop-staging", "app")); got != "chosen" {
		t.Errorf("the password is %q", got)
	}
	mustRun(t, "role", "rotate", "shop-staging", "app", "--wait=false", "--yes")
	k.awaitStatus("staging", "shop", "SyncFailed", "Service shop-repl", "lacks the password of role app")
	service := k.await("services", "staging", "shop-repl", nil)
	secret := k.await("secrets", "staging", "app.shop"+credentialsSuffix, nil)
	if fmt.Sprint(service.Spec.Ports) != "[{80}]" || string(secret.Data["password"]) != "chosen" {
		t.Errorf("foreign objects were changed: %+v, %+v", service, secret)
	}
	k.Must("", "delete", "-n", "staging", "service/shop-repl", "secret/app.shop"+credentialsSuffix)
	k.Must("", "label", "-n", "staging", "postgresql/shop", "retry=now") // ends the backoff
	k.awaitStatus("staging", "shop", "Running")
	service = k.await("services", "staging", "shop-repl", nil)
	if got := fmt.Sprint(service.Spec.Ports, service.Metadata.OwnerReferences); got != "[{5432}] [{postgresql shop}]" {
		t.Errorf("ports and owners: %s", got)
	}
}

// A cluster passes from one source to another only on request, and a resource deletes only a cluster that it owns.
func checkKubernetesTakeOver(t *testing.T, k *kubernetes) {
	k.Must("", "annotate", "-n", "staging", "postgresql/adopted", "pgctl/take-over=true")
	k.awaitStatus("staging", "adopted", "Running")
	k.Must("", "annotate", "-n", "staging", "postgresql/adopted", "pgctl/take-over-", "pgctl/cluster=new", "--overwrite")
	k.awaitStatus("staging", "adopted", "Invalid", "must be manual; a cluster cannot be renamed")
	k.Must("", "annotate", "-n", "staging", "postgresql/adopted", "pgctl/cluster=manual", "--overwrite")
	k.awaitStatus("staging", "adopted", "Running")
	text := getJSON[api.ClusterDetail](t, "show", "manual").Manifest
	if out, err := runCLI(text, "apply", "-f", "-", "--yes", "--take-over", "--wait=false"); err != nil {
		t.Fatal(err, out)
	}
	k.awaitStatus("staging", "adopted", "CreateFailed", "is managed manually")
	k.Must("", "delete", "-n", "staging", "postgresql/adopted")
	if getJSON[api.ClusterDetail](t, "show", "manual").Cluster.Deleted != nil {
		t.Error("a resource deleted a cluster that was taken from it")
	}
}

func checkKubernetesRotation(t *testing.T, k *kubernetes) {
	name := "app.shop" + credentialsSuffix
	password := getJSON[api.Password](t, "role", "rotate", "shop-staging", "app", "--wait=false", "--yes").Password
	current := func(o kubeObject) bool { return string(o.Data["password"]) == password }
	k.await("secrets", "staging", name, current)
	k.Must("", "patch", "-n", "staging", "secret", name, "-p", `{"stringData": {"password": "edited"}}`)
	k.await("secrets", "staging", name, current)
}

// After a restart, the adapter reads no password and writes nothing for an unchanged resource. That of staging is
// used, because the health of a stopped cluster does not depend on the machine's load.
func checkRestartWritesNothing(t *testing.T, k *kubernetes, stop func(syscall.Signal)) {
	k.awaitStatus("staging", "shop", "Running")
	stop(syscall.SIGTERM)
	activity := func() (all []string) {
		for _, r := range k.Requests() {
			if r.Writes() && strings.Contains(r.RequestURI, "/staging/") {
				all = append(all, r.Verb+" "+r.RequestURI)
			}
		}
		for _, e := range getJSON[[]model.AuditEntry](t, "events", "--audit") {
			if strings.HasPrefix(e.Caller.Name, "kube-") {
				all = append(all, e.Request)
			}
		}
		return all
	}
	k.Must("", "delete", "-n", "prod", "service/shop", "endpointslice/shop-ipv4")
	k.Must("", "patch", "-n", "prod", "postgresql/shop", "--subresource=status", "--type=merge",
		"-p", `{"status": {"PostgresClusterStatus": "Creating"}}`)
	before := activity()
	k.startAdapter()
	k.await("services", "prod", "shop", nil)
	k.await("endpointslices", "prod", "shop-ipv4", nil)
	k.awaitStatus("prod", "shop", "Running")
	if after := activity(); len(before) == 0 || len(after) > len(before) {
		t.Errorf("writes before the restart: %q\nand after: %q", before, after)
	}
}

// A change that pgctl has rolled back is reported, and not applied again.
func checkKubernetesRollback(t *testing.T, k *kubernetes) {
	setParameters := func(value string) {
		k.Must("", "patch", "-n", "prod", "postgresql/shop", "--type=merge",
			"-p", `{"spec": {"postgresql": {"parameters": `+value+`}}}`)
	}
	setParameters(`{"superuser_reserved_connections": "150"}`) // exceeds max_connections
	k.awaitMessage("prod", "shop", "UpdateFailed", func(message string) bool {
		return strings.HasPrefix(message, "the change of superuser_reserved_connections was rolled back")
	})
	if getJSON[api.ClusterDetail](t, "show", "shop-prod").Cluster.Status.Rollback == nil {
		t.Error("the change was applied again")
	}
	setParameters("null")
	k.awaitStatus("prod", "shop", "Running")
}

// podWriter starts a client that knows only a Secret and the EndpointSlices of a Service.
func podWriter(t *testing.T, k *kubernetes, service string) (w *writer.Writer) {
	t.Helper()
	data := k.await("secrets", "prod", "app.shop"+credentialsSuffix, nil).Data
	dsn := url.URL{
		Scheme: "postgresql", User: url.UserPassword(string(data["username"]), string(data["password"])),
		Host: "10.96.0.10:5432", Path: "app", RawQuery: "sslmode=require",
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	w, err := writer.Start(ctx,
		writer.Config{DSN: dsn.String(), Interval: 5 * time.Millisecond, Dial: k.dialer("prod", service)})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func checkKubernetesFailover(t *testing.T, k *kubernetes) {
	waitHealthy(t, "shop-prod", 2)
	pooled := podWriter(t, k, "shop-pooler")
	waitForWrites(t, pooled)
	pooled.Stop()
	replicas := func(n int) {
		t.Helper()
		k.await("endpointslices", "prod", "shop-repl-ipv4", func(o kubeObject) bool { return len(o.Endpoints) == n })
	}
	replicas(2)
	w := podWriter(t, k, "shop")
	waitForWrites(t, w)
	_, host := primaryOf(t, "shop-prod")
	killHost(t, host)
	waitForWrites(t, w)
	replicas(1)
	k.await("events", "prod", "", func(list kubeObject) bool {
		return slices.ContainsFunc(list.Items, func(o kubeObject) bool { return o.Reason == "PrimaryChanged" })
	})
	mustRun(t, "dev", "start", host)
	waitHealthy(t, "shop-prod", 2)

	k.Kill()
	mustRun(t, "switchover", "shop-prod", "--yes")
	k.Restart()
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
}

// A deletion waits for pgctl and keeps the data, which returns with the resource.
func checkKubernetesDeletion(t *testing.T, k *kubernetes) {
	deleted := func(cluster string) bool {
		return getJSON[api.ClusterDetail](t, "show", cluster).Cluster.Deleted != nil
	}
	mustRun(t, "dev", "down")
	k.Must("", "delete", "-n", "prod", "postgresql/shop", "--wait=false")
	k.awaitStatus("prod", "shop", "SyncFailed", "cannot reach any daemon")
	mustRun(t, "dev", "up")
	k.awaitGone("postgresqls", "prod", "shop")
	k.awaitGone("endpointslices", "prod", "shop-ipv4")
	waitStopped(t, "shop-prod")
	if !deleted("shop-prod") || deleted("shop-staging") {
		t.Error("the wrong cluster is deleted")
	}
	k.apply(resource("prod", "shop", 3, ""))
	k.await("services", "prod", "shop", nil)
	k.awaitGone("services", "prod", "shop-pooler")
	if deleted("shop-prod") {
		t.Error("the cluster did not return")
	}

	// A resource that passes to another controller leaves its cluster alone.
	k.Must("", "annotate", "-n", "staging", "postgresql/shop", "acid.zalan.do/controller-")
	k.await("postgresqls", "staging", "shop", func(o kubeObject) bool { return len(o.Metadata.Finalizers) == 0 })
	if deleted("shop-staging") {
		t.Error("the cluster of a released resource is deleted")
	}
}

// BenchmarkKubernetes measures the time from the opening of a new primary until a watch on the API server shows it in
// the EndpointSlice. It reports the worst of all iterations; a negative time means that the slice was first.
func BenchmarkKubernetes(b *testing.B) {
	if !onRoutableNetwork(b, "-test.run=^$", "-test.bench=^BenchmarkKubernetes$", "-test.benchtime=3x") {
		b.SkipNow() // the results are in the output of the child
	}
	k := startKubernetes(b)
	k.startAdapter()
	k.apply(resource("prod", "seen", 3, ""))
	k.awaitStatus("prod", "seen", "Running")
	ctx, cancel := context.WithCancel(b.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	watch, err := k.Open(ctx, // without a version, a watch needs a newer etcd
		kubePath("endpointslices", "prod", "")+"?watch=true&resourceVersion=0&fieldSelector=metadata.name=seen-ipv4")
	if err != nil {
		b.Fatal(err)
	}
	s := &sightings{latest: map[[2]string]sighting{}}
	wg.Go(func() {
		defer watch.Close()
		for decoder := json.NewDecoder(watch); ; {
			var event struct{ Object kubeObject }
			if decoder.Decode(&event) != nil {
				return
			}
			s.record("slice", "", strings.Join(event.Object.addresses(), ","))
		}
	})
	for _, fault := range []string{"switchover", "crash"} {
		b.Run(fault, func(b *testing.B) {
			var delays []time.Duration
			for b.Loop() {
				delays = append(delays, measureSlice(b, s, fault))
			}
			b.Log(delays)
			b.ReportMetric(float64(slices.Max(delays).Milliseconds()), "slice-ms")
			b.ReportMetric(0, "ns/op")
		})
	}
}

func measureSlice(b *testing.B, s *sightings, fault string) time.Duration {
	const cluster = "seen-prod"
	latest := func() sighting {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.latest[[2]string{"slice", ""}]
	}
	waitHealthy(b, cluster, 2)
	before := latest()
	old, oldHost := primaryOf(b, cluster)
	if fault == "switchover" {
		mustRun(b, "switchover", cluster, "--yes", "--wait=false")
	} else {
		mustRun(b, "dev", "kill", oldHost)
		defer mustRun(b, "dev", "start", oldHost)
	}
	eventually(b, "the slice names a new primary", func() (bool, string) {
		address := latest().address
		return address != "" && address != before.address, address
	})
	var instance, host string
	eventually(b, "the new primary is open", func() (bool, string) {
		for _, i := range readDetail(b, cluster).Instances {
			if i.Name != old && i.Live != nil && i.Live.Role == api.RolePrimary && i.Live.Open {
				instance = i.Name
				host = i.Host
			}
		}
		return instance != "" && latest().address != "", instance
	})
	return latest().since.Sub(openedAt(b, host, instance)).Round(time.Millisecond)
}
