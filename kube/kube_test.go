package kube

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

var testConfig = Config{
	Name: "test", Teams: map[string]string{"prod": "acme"}, SourceRanges: []string{"10.244.0.0/16"}, Namespace: "pgctl",
}

// resourceText returns the resource prod/shop, with the given additions in YAML flow style.
func resourceText(annotations, spec string) string {
	return fmt.Sprintf(`apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: shop, namespace: prod, annotations: {acid.zalan.do/controller: pgctl, %s}}
spec: {numberOfInstances: 3, postgresql: {version: "15"}, %s}`, annotations, spec)
}

func decode(text string) (*object, error) {
	o := &object{}
	encoded, err := yaml.YAMLToJSON([]byte(text))
	if err == nil {
		err = o.UnmarshalJSON(encoded)
	}
	return o, err
}

func declareText(text string) (*declaration, error) {
	o, err := decode(text)
	if err != nil {
		return nil, err
	}
	return testConfig.declare(o, func(name string) string { return name + "-prod" })
}

func TestDeclare(t *testing.T) {
	d, err := declareText(resourceText(`pgctl/spec: "instances: {shop-2: {replicateFrom: shop-1}}", note: "\ta\nb"`,
		`clone: {cluster: old}, dockerImage: spilo`))
	if err != nil {
		t.Fatal(err)
	}
	c := d.cluster
	got := fmt.Sprintln(c.Name, c.Team, c.Spec.Tags["shop-prod-2"].From, c.Spec.Clone.Cluster, c.Spec.SourceRanges)
	if want := "shop-prod acme shop-prod-1 old-prod [10.244.0.0/16]\n"; got != want {
		t.Errorf("got %swant %s", got, want)
	}
	if want := map[string]string{"note": "\ta\nb", digestAnnotation: d.digest}; !reflect.DeepEqual(c.Annotations, want) {
		t.Errorf("annotations: %q", c.Annotations)
	}
	if len(d.warnings) != 1 || !strings.HasPrefix(d.warnings[0], "spec.dockerImage: has no effect") {
		t.Errorf("warnings: %q", d.warnings)
	}
	for text, want := range map[string]string{
		resourceText("", "teamId: other"):           "spec.teamId: must be acme in namespace prod",
		resourceText("", "streams: [a], user: {}"):  "spec.streams: is not supported",
		resourceText("pgctl/cluster: ../x", ""):     `metadata.annotations.pgctl/cluster: "../x" is not a valid cluster name`,
		resourceText(`pgctl/spec: "backup: 1"`, ""): "spec.pgctl.backup: must be a mapping",
	} {
		if _, err := declareText(text); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestPodsAreAdmittedBesideOtherRanges(t *testing.T) {
	d, err := declareText(resourceText("", "allowedSourceRanges: [192.0.2.0/24]"))
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(d.cluster.Spec.SourceRanges); got != "[192.0.2.0/24 10.244.0.0/16]" {
		t.Errorf("allowed sources: %s", got)
	}
	if warnings := (Config{}).admitPods(&d.cluster.Spec); len(warnings) != 1 {
		t.Errorf("without the pods' ranges: %q", warnings)
	}
}

func TestLongNamesStayDistinct(t *testing.T) {
	name := strings.Repeat("a", maxClusterName)
	a := defaultClusterName(key{Namespace: "prod", Name: name})
	b := defaultClusterName(key{Namespace: "test", Name: name})
	if a == b || len(a) != maxClusterName {
		t.Errorf("got %s and %s", a, b)
	}
}

func TestBadConfig(t *testing.T) {
	for _, entries := range [][]string{{"prod"}, {"=acme"}, {"prod=../acme"}, {"prod=a", "prod=b"}} {
		if _, err := ParseTeams(entries); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%q: %v", entries, err)
		}
	}
}

func TestTargets(t *testing.T) {
	endpoint := func(n, port int) api.Endpoint {
		return api.Endpoint{Instance: fmt.Sprint("shop-", n), Address: fmt.Sprint("10.0.0.", n), Port: port}
	}
	instance := func(n int, live api.LiveStatus) api.InstanceDetail {
		return api.InstanceDetail{Instance: model.Instance{Name: fmt.Sprint("shop-", n)}, Live: &live}
	}
	up := api.LiveStatus{Role: api.RoleStandby, State: api.StateRunning, Open: true}
	down := api.LiveStatus{State: api.StateUnreachable}
	e := &api.Endpoints{Primary: new(endpoint(1, 1)), Standbys: []api.Endpoint{endpoint(2, 1), endpoint(3, 1)}}
	instances := []api.InstanceDetail{instance(2, up), instance(3, down)}
	check := func(service model.Service, want string) {
		t.Helper()
		if got := fmt.Sprint(targets(service, e, instances)); got != want {
			t.Errorf("%s: got %s, want %s", service, got, want)
		}
	}
	check(model.ServicePrimary, "[10.0.0.1:1] true")
	check(model.ServiceReplica, "[10.0.0.2:1] true")
	check(model.ServicePooler, "[] false")

	e.Pooler = &api.PoolerEndpoints{Endpoints: []api.Endpoint{endpoint(2, 2), endpoint(3, 2)}}
	check(model.ServicePooler, "[10.0.0.2:2] true")
	check(model.ServiceReplicaPooler, "[] false")

	instances[0] = instance(2, down)
	check(model.ServiceReplica, "[10.0.0.1:1] true")

	e.PrimaryVIPs = []api.VIPEndpoint{{Address: "10.0.0.100", Port: 1, Host: "db1"}, {Address: "10.0.1.100", Port: 1}}
	check(model.ServicePrimary, "[10.0.0.100:1] true")
	instances = append(instances, instance(1, api.LiveStatus{PendingRestart: []string{"listen_addresses"}}))
	check(model.ServicePrimary, "[10.0.0.1:1] true")
	instances = instances[:2]

	e.Primary = nil
	e.PrimaryVIPs = e.PrimaryVIPs[1:]
	check(model.ServicePrimary, "[] true")
}

func TestStatus(t *testing.T) {
	no := errors.New("no")
	health := func(level api.Level, needsOperator bool) outcome {
		o := outcome{exists: true, health: api.ClusterStatus{Health: level}}
		if !settled(o.health) {
			o.health.Problems = []api.Problem{{Message: "why", NeedsOperator: needsOperator}}
		}
		return o
	}
	for _, c := range []struct {
		outcome
		progress string
		want     status
	}{
		{outcome{invalid: no, exists: true}, "", status{phaseInvalid, "no"}},
		{outcome{refused: no}, "", status{phaseCreateFailed, "no"}},
		{outcome{refused: no, exists: true}, "", status{phaseUpdateFailed, "no"}},
		{outcome{failed: no}, phaseCreating, status{phaseSyncFailed, "no"}},
		{outcome{health: health(api.LevelHealthy, false).health, pending: true}, phaseCreating, status{phaseCreating, ""}},
		{health(api.LevelDown, false), phaseCreating, status{phaseCreating, "down: why"}},
		{health(api.LevelDown, true), phaseCreating, status{phaseCreateFailed, "down: why"}},
		{health(api.LevelDegraded, true), phaseUpdating, status{phaseUpdateFailed, "degraded: why"}},
		{health(api.LevelHealthy, false), phaseUpdating, status{phaseRunning, ""}},
		{health(api.LevelStopped, false), "", status{phaseRunning, ""}},
		{health(api.LevelDegraded, false), "", status{phaseRunning, "degraded: why"}},
		{health(api.LevelDown, false), "", status{phaseSyncFailed, "down: why"}},
	} {
		if got := c.status(c.progress); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
