package manifest

import (
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestHarmlessFieldsAreAccepted(t *testing.T) {
	for path, value := range map[string]any{
		"users.user": []any{}, "users.current_account": []any{}, "databases.postgres": "postgres",
		"patroni.initdb.set": "huge_pages=off", "patroni.initdb.no-sync": "", "patroni.initdb.username": "postgres",
		"connectionPooler.resources.limits.hugepages-2Mi": "0Mi",
	} {
		if problem := problemAt(strings.Split("spec."+path, "."), value); problem != "" {
			t.Error(problem)
		}
	}
	for path, value := range map[string]any{
		"users.current_user": []any{}, "databases.postgres": "app", "patroni.initdb.username": "admin",
	} {
		if problemAt(strings.Split("spec."+path, "."), value) == "" {
			t.Errorf("%s: %v is accepted", path, value)
		}
	}
}

type crdSchema struct {
	Properties map[string]crdSchema
	Values     yaml.Node `yaml:"additionalProperties"`
	Items      *crdSchema
}

// Each field of the operator's CRD is accepted, or refused for a reason other than that it is unknown.
func TestOperatorFieldsAreKnown(t *testing.T) {
	text, err := os.ReadFile(os.Getenv("PGCTL_TEST_OPERATOR_CRD"))
	if err != nil {
		t.Skip("requires the operator's CRD in PGCTL_TEST_OPERATOR_CRD")
	}
	var crd struct {
		Spec struct {
			Versions []struct{ Schema map[string]crdSchema }
		}
	}
	if err := yaml.Unmarshal(text, &crd); err != nil {
		t.Fatal(err)
	}
	const unknown = "is not a known field"
	if problem := problemAt([]string{"spec", "zzzzzzzz"}, 1); !strings.Contains(problem, unknown) {
		t.Fatalf("the message about an unknown field has changed: %s", problem)
	}
	count := 0
	var walk func(s crdSchema, path []string)
	walk = func(s crdSchema, path []string) {
		count++
		if strings.Contains(problemAt(path, "x"), unknown) {
			t.Errorf("%s is unknown", strings.Join(path, "."))
		}
		for name, child := range s.Properties {
			walk(child, append(slices.Clone(path), name))
		}
		if s.Items != nil {
			walk(*s.Items, append(slices.Clone(path), "[0]"))
		}
		if values := (crdSchema{}); s.Values.Decode(&values) == nil && values.Properties != nil {
			walk(values, append(slices.Clone(path), "key"))
		}
	}
	if walk(crd.Spec.Versions[0].Schema["openAPIV3Schema"].Properties["spec"], []string{"spec"}); count < 100 {
		t.Errorf("the CRD has only %d fields", count)
	}
}
