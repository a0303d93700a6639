package recovery

import (
	"slices"

	"github.com/pgctl/pgctl/api/selector"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
)

// selectClusters sets r.selected from r.Selector. It fails like [selector.Selector.Select].
func (r *recovery) selectClusters() error {
	if r.Selector == "" {
		return nil
	}
	s, err := selector.Parse(r.Selector)
	if err != nil {
		return err
	}
	if s.AsksHealth() {
		return model.Invalid("selector", "a lost cluster has no health")
	}

	var all []*model.Cluster
	for _, saved := range r.saved.Clusters {
		c := &model.Cluster{Name: saved.Name, Team: saved.Addresses.Team} // createCluster reports a bad manifest
		if documents, _ := manifest.Parse(saved.Name, []byte(saved.Manifest), manifest.Options{}); len(documents) == 1 {
			c = &documents[0].Cluster
		}
		all = append(all, c)
	}
	r.selected, err = s.Select(all, nil)
	return err
}

// postpones reports whether a cluster is left for a later run.
func (r *recovery) postpones(cluster string) bool {
	isSaved := slices.ContainsFunc(r.saved.Clusters, func(c SavedCluster) bool { return c.Name == cluster })
	return r.Selector != "" && isSaved && !slices.Contains(r.selected, cluster)
}

// hasPostponed reports whether a later run must create a cluster.
func (r *recovery) hasPostponed() bool {
	return slices.ContainsFunc(r.saved.Clusters, func(c SavedCluster) bool {
		return r.postpones(c.Name) && !r.exists[[2]string{kindCluster, c.Name}]
	})
}
