package kube

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/dynamic"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/kubetest"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
)

// TestAPIServer shares one API server among its parts, which run under the printed RBAC rules. TestKubernetes in
// lab/e2e runs the whole adapter.
func TestAPIServer(t *testing.T) {
	testscope.RareCase(t)
	s := kubetest.Start(t)
	var text strings.Builder
	d := Deployment{Config: testConfig, Image: "pgctl", Addresses: []string{"10.0.0.11:7432"}, CA: "a\nb\n", CRD: true}
	must(t, d.WriteManifests(&text))
	s.Must("", "create", "namespace", "prod")
	s.Must(text.String(), "apply", "--warnings-as-errors", "-f", "-")
	s.AwaitCRD()
	kubernetes, err := connect(s.Kubeconfig("pgctl", adapterName), "test")
	must(t, err)
	n := newNamespace(kubernetes, "prod")
	eventually.NoError(t, "the RBAC rules", func() error {
		_, err := n.fetch(t.Context(), services, "shop")
		return err
	})

	testCRD(t, s)
	testEpochs(t, s, n)
	testLease(t, kubernetes)
	testExport(t, s)
	if crd := s.OperatorCRD(); crd != "" {
		s.Must(crd, "replace", "-f", "-")
		eventually.NoError(t, "the operator's CRD", func() error {
			_, err := s.Kubectl(resourceText("", "teamId: acme, volume: {size: 1Gi}, pgctl: {}"), dryRun...)
			if err == nil || !strings.Contains(err.Error(), `unknown field "spec.pgctl"`) {
				return fmt.Errorf("spec.pgctl is not refused: %w", err)
			}
			return nil
		})
		testExport(t, s)
	} else {
		t.Run("operator", func(t *testing.T) { t.Skip("requires the operator's CRD in PGCTL_TEST_OPERATOR_CRD") })
	}
}

var dryRun = []string{"create", "--dry-run=server", "--warnings-as-errors", "-o", "json", "-f", "-"}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The generated CRD keeps what the operator's refuses or drops, and refuses misspelled fields.
func testCRD(t *testing.T, s *kubetest.Server) {
	text := resourceText("", "users: {owner: null}, pgctl: {durability: {syncNodes: 2}}, sidecars: [{name: a}]")
	text = strings.Replace(text, `{version: "15"}`, "{version: 15, parameters: {max_connections: 200}}", 1)
	d, err := declareText(s.Must(text, dryRun...))
	must(t, err)
	spec := d.cluster.Spec
	if _, ok := spec.Users["owner"]; !ok || spec.Durability.SyncNodes != 2 || spec.Parameters["max_connections"] != "200" {
		t.Errorf("got %+v", spec)
	}
	_, err = s.Kubectl(resourceText("", "pgctl: {durabilty: {}}"), dryRun...)
	if err == nil || !strings.Contains(err.Error(), "spec.pgctl.durabilty") {
		t.Errorf("misspelled field: %v", err)
	}
}

// An export passes the API server and declares the same cluster again.
func testExport(t *testing.T, s *kubetest.Server) {
	text, err := os.ReadFile("testdata/export.yaml")
	must(t, err)
	parsed, err := manifest.Parse("export.yaml", text, manifest.Options{})
	must(t, err)
	for source, name := range map[model.ManifestSource]string{
		model.Manual: "shop", model.KubernetesSource("test", "prod", "store"): "store",
	} {
		want := parsed[0].Cluster
		want.Source = source
		exported, err := Export(want)
		must(t, err)
		stored := s.Must(string(exported), dryRun...)
		d, err := declareText(stored)
		must(t, err)
		want.Source = model.Manual
		want.Spec.Clone = model.Clone{}
		want.Spec.VolumeSize = "1Gi"
		delete(d.cluster.Annotations, digestAnnotation)
		if !reflect.DeepEqual(d.cluster, want) || !strings.Contains(stored, `"name": "`+name+`"`) {
			t.Errorf("got  %+v\nwant %+v\n%s", d.cluster, want, stored)
		}
	}
}

func testEpochs(t *testing.T, s *kubetest.Server, n *namespace) {
	resource, err := decode(resourceText("", ""))
	must(t, err)
	resource.SetUID("1")
	confirmed := model.Epoch(5)
	r := &router{
		namespace: n, resource: resource, cluster: "shop-prod",
		confirm: func(context.Context) (api.Endpoints, error) { return api.Endpoints{Epoch: confirmed}, nil },
	}
	publish := func(epoch model.Epoch, address, want string) {
		t.Helper()
		e := &api.Endpoints{Epoch: epoch, Primary: &api.Endpoint{Address: address, Port: 15432}}
		must(t, r.publish(t.Context(), e, nil))
		o, err := n.fetch(t.Context(), endpointSlices, "shop-ipv4")
		must(t, err)
		if got := fmt.Sprint(o.Object["endpoints"]); !strings.Contains(got, "addresses:["+want+"]") {
			t.Errorf("after epoch %d at %s: got %s, want %s", epoch, address, got, want)
		}
	}
	publish(4, "10.0.0.4", "10.0.0.4")
	// The informers do not run. This stands for a replica whose cache has stopped at epoch 4.
	old, err := n.fetch(t.Context(), endpointSlices, "shop-ipv4")
	must(t, err)
	must(t, n.informers[endpointSlices].GetStore().Add(old))
	publish(5, "10.0.0.5", "10.0.0.5")
	publish(4, "10.0.0.3", "10.0.0.5")
	must(t, n.informers[endpointSlices].GetStore().Delete(old))

	publish(5, "10.0.0.5", "10.0.0.5")
	publish(3, "10.0.0.3", "10.0.0.5")
	writes := slices.DeleteFunc(s.Requests(), func(r kubetest.Request) bool {
		return !r.Writes() || r.ResponseStatus.Code == http.StatusConflict
	})
	if len(writes) > 6 { // two Services, and two slices in two epochs
		t.Errorf("unchanged or outdated endpoints were written: %+v", writes)
	}

	confirmed = 1 // the cluster was created again
	publish(1, "10.0.0.1", "10.0.0.1")
}

func testLease(t *testing.T, kubernetes dynamic.Interface) {
	replica := func(identity string) *lease {
		return &lease{
			client: kubernetes.Resource(leases.resource).Namespace("pgctl"), identity: identity, duration: time.Hour,
			log: slog.New(slog.DiscardHandler),
		}
	}
	a := replica("a")
	b := replica("b")
	check := func(l *lease, want bool) {
		t.Helper()
		if held, err := l.acquire(t.Context(), time.Minute); held != want || err != nil {
			t.Fatalf("%s: held = %t, %v; want %t", l.identity, held, err, want)
		}
	}
	check(a, true)
	check(b, false)
	b.seenAt = b.seenAt.Add(-2 * time.Hour)
	check(a, true) // a renewal starts the wait again
	check(b, false)
	b.seenAt = b.seenAt.Add(-2 * time.Hour)
	check(b, true)
	check(a, false)
	a.release(t.Context(), time.Minute)
	check(a, false)
	b.release(t.Context(), time.Minute)
	check(a, true)
}
