package gitsync

import (
	"context"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
)

// A rename is a commit that removes a cluster, and adds one with the same spec under another name. The new one would
// be empty, and the old one might be pruned.
type rename struct{ from, to string }

func (r rename) err(source string, removed int) error {
	return model.Errorf(model.CodeRefused, "held back: %s has the spec of %s, which is removed, but would be empty. "+
		"To change the name, revert the commit, run pgctl migration import %[1]s --from %[2]s and "+
		"pgctl migration cutover %[1]s, commit it again, and run pgctl manifest git run %[3]s --take-over. "+
		"If %[1]s is meant to be empty, run pgctl manifest git run %[3]s --confirm-prune %[4]d",
		r.to, r.from, source, removed)
}

// findRenames returns why clusters are held back, by their old and new names.
func (p *pass) findRenames(ctx context.Context, declared []Declaration) map[string]error {
	removed := p.removedClusters(declared)
	count := len(removed)
	if count == 0 || p.run.ConfirmPrune == count {
		return nil
	}

	held := map[string]error{}
	for _, d := range declared {
		for _, added := range p.emptyClustersOf(&d) {
			isFormer := func(old model.Cluster) bool { return p.hasSpecOf(p.as(ctx, d.Path), added, &old) }
			if at := slices.IndexFunc(removed, isFormer); at >= 0 {
				r := rename{from: removed[at].Name, to: added.Name}
				held[r.from] = r.err(p.sync.Config.Name, count)
				held[r.to] = held[r.from]
				removed = slices.Delete(removed, at, at+1)
			}
		}
	}
	return held
}

// removedClusters returns those of the source that no file declares, unless an earlier commit has left them running.
func (p *pass) removedClusters(declared []Declaration) (removed []model.Cluster) {
	stays := map[string]bool{}
	for _, d := range declared {
		for _, name := range d.Clusters {
			stays[name] = true
		}
	}
	for _, o := range p.sync.Status.Orphans {
		if o.Kind == kindCluster && o.State == model.GitDrifted && !p.sync.Config.Prune {
			stays[o.Name] = true
		}
	}

	for c := range p.before.Clusters() {
		if c.Source == p.claim().Source && c.Deleted == nil && !stays[c.Name] {
			removed = append(removed, c)
		}
	}
	return removed
}

// emptyClustersOf returns those that a file declares, and that have no data of their own yet.
func (p *pass) emptyClustersOf(d *Declaration) (added []model.Cluster) {
	isNew := func(name string) bool {
		c, exists := p.store.State().Cluster(name)
		return !exists || c.IsSubscriber() // which still needs its source
	}
	if !slices.ContainsFunc(d.Clusters, isNew) {
		return nil
	}

	documents, _ := manifest.Parse(d.Path, d.Data, manifest.Options{}) // the plan of the file reports that
	for _, document := range documents {
		c := document.Cluster
		if isNew(c.Name) && c.Spec.Clone.Cluster == "" && !c.Spec.Standby.Enabled() && c.Spec.Import.Hosts == "" {
			added = append(added, c)
		}
	}
	return added
}

// hasSpecOf reports whether added would change nothing in old. Only a plan can tell, since old has its defaults.
func (p *pass) hasSpecOf(ctx context.Context, added model.Cluster, old *model.Cluster) bool {
	if added.Team != old.Team || !maps.Equal(added.Spec.Databases, old.Spec.Databases) { // spares most plans
		return false
	}

	added.Name = old.Name
	added.Labels = old.Labels
	added.Annotations = old.Annotations
	text, err := manifest.Encode(&added)
	if err != nil {
		return false
	}
	s, err := p.planCluster(ctx, old.Name, "renamed manifest of "+old.Name, text)
	return err == nil && s.do == nil
}
