package backend

import (
	"maps"
	"net/http"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func (h *handlers) listClusters(w http.ResponseWriter, _ *http.Request, view server.View) error {
	out := api.Clusters{Meta: view.Meta, Clusters: []api.ClusterSummary{}}
	for c := range view.Clusters() {
		status := h.reporter().ClusterStatus(view.State, c)
		summary := api.ClusterSummary{
			Name:      c.Name,
			Team:      c.Team,
			Class:     c.Spec.Class,
			Labels:    c.Labels,
			Version:   c.Spec.Version,
			Instances: c.Spec.Instances,
			Port:      c.Status.Port,
			Primary:   status.Primary,
			Health:    status.Health,
			Summary:   status.Summary,
			Deleted:   c.Deleted != nil,
			Hosts:     []string{},
			Source:    c.Source,
		}

		for _, repository := range c.Repositories() {
			for _, b := range repository.State.Backups {
				if b.Finished.After(summary.LastBackup) && !b.Verdict().Bad() {
					summary.LastBackup = b.Finished
				}
			}
		}
		for _, window := range slices.Concat(status.Windows, status.SecondWindows) {
			if window.End.Time.After(summary.RestorableUntil) {
				summary.RestorableUntil = window.End.Time
			}
		}

		live := h.Live.Instances(c.Name)
		summary.SizeBytes, summary.LagBytes = sizeAndLag(status.Primary, live)
		summary.Releases = slices.Sorted(maps.Keys(api.InstancesByRelease(live)))
		for i := range view.State.Instances(c.Name) {
			summary.Hosts = append(summary.Hosts, i.Host)
		}
		slices.Sort(summary.Hosts)
		summary.Hosts = slices.Compact(summary.Hosts)
		out.Clusters = append(out.Clusters, summary)
	}
	return server.WriteJSON(w, out.Meta, out)
}

// sizeAndLag returns those of an api.ClusterSummary. One standby whose lag is unknown may be the furthest behind.
func sizeAndLag(primary string, all []api.LiveStatus) (size, lag *int64) {
	unknown := false
	for _, live := range all {
		if live.Instance == primary {
			for _, v := range live.Volumes {
				if v.Kind == model.DataVolume {
					size = &v.UsedBytes
				}
			}
		} else if own := live.Current().LagBytes; own == nil {
			unknown = true
		} else if lag == nil || *own > *lag {
			lag = own
		}
	}

	if unknown {
		return size, nil
	}
	return size, lag
}

func (h *handlers) getCluster(w http.ResponseWriter, r *http.Request) error {
	view, c, err := server.ReadCluster(r)
	if err != nil {
		return err
	}
	if !server.CallerFrom(r.Context()).Role.Includes(model.Operator) {
		c = manifest.Redact(c)
	}

	h.reporter().refresh(r.Context(), c.Name)
	out, err := h.clusterDetail(view, c)
	if err != nil {
		return err
	}
	return server.WriteJSON(w, out.Meta, out)
}

// clusterDetail combines the spec, leadership and instances of c with heartbeat data.
func (h *handlers) clusterDetail(view server.View, c *model.Cluster) (api.ClusterDetail, error) {
	c = c.Declared() // so that it can be edited and sent back
	text, err := manifest.Encode(c)
	if err != nil {
		return api.ClusterDetail{}, err
	}

	out := api.ClusterDetail{
		Meta:     view.Meta,
		Cluster:  *c,
		Manifest: string(text),
	}
	out.Leadership = leadershipOf(view.State, c.Name)
	live := h.Live.Instances(c.Name)
	out.Instances = instanceDetails(view.State, c.Name, live)
	if out.Leadership != nil {
		out.WALAtRisk = api.WALAtRisk(c, out.Leadership, slices.Collect(view.State.Instances(c.Name)), live)
	}
	return out, nil
}

func instanceDetails(state *fsm.State, cluster string, live []api.LiveStatus) []api.InstanceDetail {
	all := []api.InstanceDetail{}
	for i := range state.Instances(cluster) {
		detail := api.InstanceDetail{Instance: i}
		if host, ok := state.Host(i.Host); ok {
			detail.DataCenter = host.DataCenter
		}
		if n := slices.IndexFunc(live, func(l api.LiveStatus) bool { return l.Incarnation == i.Incarnation }); n >= 0 {
			detail.Live = new(live[n].Current())
		}
		all = append(all, detail)
	}
	return all
}

// deleteCluster stops a cluster and retains its data. Deleting it again with another ?keep= changes the retention.
func (h *handlers) deleteCluster(w http.ResponseWriter, r *http.Request) error {
	keep := model.DefaultKeep
	if text := r.URL.Query().Get("keep"); text != "" {
		var err error
		keep, err = model.ParseDuration(text, "keep")
		if err != nil {
			return err
		}
	}
	discard, err := server.ParseBool(r.URL.Query().Get("discardWAL"), "discardWAL")
	if err != nil {
		return err
	}

	c, claim, err := claimedCluster(r)
	if model.CodeOf(err) == model.CodeNotFound {
		return deleteMissing(w, r)
	}
	if err != nil {
		return err
	}
	if d := c.Deleted; d != nil {
		hasKeep := r.URL.Query().Has("keep")
		if !hasKeep {
			keep = d.Keep
		}
		same := d.Keep == keep && d.DiscardWAL == discard && c.Source == claim.Source
		if same || (!hasKeep && !discard) {
			out := api.ChangeResult{
				Message: "cluster " + c.Name + " is already deleted; its data is kept for " + model.FormatDuration(d.Keep),
			}
			if op := h.Store.State().LastOperation(c.Name, model.OpDelete); op.Active() {
				out.Operation = op.ID
			}
			return server.WriteResult(w, r, c.Revision, out)
		}
	}
	if err := c.CheckManifestSource(claim.Source, claim.TakeOver); err != nil {
		return err
	}
	if err := checkSourceMay(h.Store.State(), claim, "delete", c.Name); err != nil {
		return err
	}

	var commands []fsm.Command
	if c.Deleted != nil { // restart the retention period
		commands = append(commands, fsm.UndeleteCluster{
			Name:     c.Name,
			Source:   claim.Source,
			TakeOver: claim.TakeOver,
			Briefly:  true,
		})
	}
	deletion := fsm.DeleteCluster{
		Name:       c.Name,
		Keep:       keep,
		Source:     claim.Source,
		TakeOver:   claim.TakeOver,
		DiscardWAL: discard,
	}
	index, err := server.Commit(r.Context(), h.Store, append(commands, deletion)...)
	if err != nil {
		return err
	}

	message := "cluster " + c.Name + " is deleted; its data is kept for " + model.FormatDuration(keep)
	if slot := c.Spec.Standby.Slot; slot != "" {
		message += "; replication slot " + slot + " retains WAL on the source until it is dropped"
	}
	for _, name := range c.Spec.SubscriptionNames() {
		if s := c.Spec.Subscriptions[name]; s.Cluster != "" {
			message += "; subscription " + name + " loses its slot on " + s.Cluster
		} else {
			message += "; replication slot " + c.SubscriptionSlot(name, true) + " retains WAL on " + s.Host +
				" until it is dropped"
		}
	}
	return writeStarted(w, r, index, message, h.Store.State().LastOperation(c.Name, model.OpDelete).ID)
}

// deleteMissing answers the deletion of a cluster that the caller does not see. That succeeds, unless the name looks
// like a typo: it has left no trace, and resembles that of a cluster.
func deleteMissing(w http.ResponseWriter, r *http.Request) error {
	view, err := server.CurrentView(r.Context(), false)
	if err != nil {
		return err
	}

	var names []string
	for c := range view.Clusters() {
		names = append(names, c.Name)
	}
	name := r.PathValue("name")
	deletion := view.State.LastOperation(name, model.OpDelete)
	purged := deletion.ID != 0 && server.MayAccess(server.CallerFrom(r.Context()), deletion.Team)
	if !purged && len(view.Events(0, name, 1)) == 0 && model.Nearest(name, names) != "" {
		return view.NotFound(name)
	}
	return server.WriteUnchanged(w, r, view, server.Gone("cluster", name, names))
}

func (h *handlers) undelete(w http.ResponseWriter, r *http.Request) error {
	c, claim, err := claimedCluster(r)
	if err != nil {
		return err
	}
	if c.Deleted == nil {
		return server.WriteResult(w, r, c.Revision, api.ChangeResult{Message: "cluster " + c.Name + " is not deleted"})
	}

	message := "cluster " + c.Name + " is restored"
	if c.Source != claim.Source {
		message += "; its source is now " + claim.Source.Label() + " instead of " + c.Source.Label()
	}
	return server.CommitChange(w, r, h.Store, message,
		fsm.UndeleteCluster{Name: c.Name, Source: claim.Source, TakeOver: claim.TakeOver})
}
