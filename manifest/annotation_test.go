package manifest

import (
	"reflect"
	"strconv"
	"strings"
	"testing"
)

// annotated returns a manifest with the annotation on line 6, and extra appended to its spec.
func annotated(value, extra string) []byte {
	return []byte("apiVersion: acid.zalan.do/v1\nkind: postgresql\nmetadata:\n  name: shop\n  annotations:\n    " +
		SpecAnnotation + ": " + strconv.Quote(value) +
		"\nspec:\n  numberOfInstances: 3\n  postgresql: {version: \"15\"}\n  " + extra)
}

func TestSpecAnnotationEqualsSection(t *testing.T) {
	const section = `{"durability": {"syncNodes": 2}, "instances": {"shop-2": {"noLoadBalance": true}}}`
	want, err := Parse("f", annotated("", "pgctl: "+section), Options{})
	if err != nil || want[0].Cluster.Spec.Durability.SyncNodes != 2 {
		t.Fatal(want, err)
	}
	for _, value := range []string{section, "durability:\n  syncNodes: 2\ninstances:\n  shop-2: {noLoadBalance: true}\n"} {
		got, err := Parse("f", annotated(value, ""), Options{})
		if err != nil || !reflect.DeepEqual(got, want) || got[0].Cluster.Annotations != nil {
			t.Errorf("%s: got %+v, %v; want %+v", value, got, err, want)
		}
	}
}

func TestBadSpecAnnotation(t *testing.T) {
	for _, c := range []struct{ value, extra, want string }{
		{"durability: {}", "pgctl: {}", "f:6: metadata.annotations.pgctl/spec: cannot be combined with spec.pgctl"},
		{"a: [", "", "f:6: metadata.annotations.pgctl/spec: is not valid YAML"},
		{"durability: {}\n---\nplacement: {}", "", "it must be a single document"},
		{"%TAG ! x\n---\n{}", "", "%TAG directives are not supported"},
		{"quorum", "", "f:6: spec.pgctl: must be a mapping"},
		{"\n\ndurabilty: {}", "", "f:6: spec.pgctl.durabilty: is not a known field (did you mean durability?)"},
		{"placement: {}\nplacement: {}", "", "f:6: spec.pgctl.placement: is already defined"},
		{"instances: {other-1: {noSync: true}}", "", "f:6: spec.pgctl.instances.other-1: is not an instance of shop"},
	} {
		_, err := Parse("f", annotated(c.value, c.extra), Options{})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %s", c.value, err, c.want)
		}
	}
}

func FuzzSpecAnnotation(f *testing.F) {
	f.Add("placement: {dataCenters: &a [a], hostLabels: {b: c}}\nvirtualIPs: {primary: *a}")
	f.Fuzz(func(t *testing.T, value string) {
		documents, _ := Parse("f", annotated(value, ""), Options{})
		for _, d := range documents {
			checkRoundTrip(t, &d.Cluster)
		}
	})
}
