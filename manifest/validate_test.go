package manifest

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

// What the store makes of two valid manifests must stay valid, or a rollback or a snapshot would be refused.
func TestValidateCombinedCluster(t *testing.T) {
	documents, err := Parse("", []byte(`{apiVersion: acid.zalan.do/v1, kind: postgresql, metadata: {name: shop}, spec: {
  numberOfInstances: 3, postgresql: {version: "17", parameters: {wal_level: logical}},
  patroni: {slots: {feed: {type: logical, database: postgres, plugin: pgoutput}}}}}`), Options{})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		change func(*model.ClusterSpec)
		valid  bool
	}{
		"earlier parameters": {func(s *model.ClusterSpec) { s.Parameters = nil }, true},
		"managed parameter":  {func(s *model.ClusterSpec) { s.Parameters = map[string]string{"port": "1"} }, false},
		"negative count":     {func(s *model.ClusterSpec) { s.Instances = -1 }, false},
	} {
		cluster := documents[0].Cluster
		if c.change(&cluster.Spec); Validate(&cluster) == nil {
			t.Errorf("%s: valid without a rollback", name)
		}
		cluster.Status.Rollback = (&model.Rollback{})
		if (Validate(&cluster) == nil) != c.valid {
			t.Errorf("%s: %v", name, Validate(&cluster))
		}
	}
}
