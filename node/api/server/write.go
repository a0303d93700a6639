package server

import (
	"encoding/json"
	"io"
	"net/http"
	"path"
	"strings"
	"time"
	"unicode"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// defaultKeep is how long the data of a deleted cluster stays.
const defaultKeep = 7 * 24 * time.Hour

// apply plans every document first, so that nothing is written when one of them is wrong.
func (s *server) apply(w http.ResponseWriter, r *http.Request) error {
	dryRun, err := parseBool(r.URL.Query().Get("dryRun"), "dryRun")
	if err != nil {
		return err
	}
	info := requestInfoFrom(r.Context())
	if info.audited = !dryRun; !dryRun {
		if err := authorize(info.caller, model.Operator, ScopeHandler); err != nil {
			return err
		}
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return bodyError(err)
	}
	documents, err := s.Manifests.Parse(fileName(r.URL.Query().Get("file")), body)
	if err != nil {
		return err
	}
	if len(documents) == 0 {
		return model.Errorf(model.CodeInvalid, "the manifest declares nothing")
	}
	state, err := s.visibleState(r.Context(), !dryRun)
	if err != nil {
		return err
	}
	out := api.ApplyResult{Meta: metaOf(state), DryRun: dryRun, Clusters: []api.ClusterPlan{}}
	desired := make([]model.Cluster, len(documents))
	seen := map[string]bool{}
	for i, d := range documents {
		if seen[d.Cluster.Name] {
			return model.Errorf(model.CodeInvalid, "cluster %s is declared twice", d.Cluster.Name).At("metadata.name")
		}
		seen[d.Cluster.Name] = true
		plan, err := s.plan(r, state, &d.Cluster)
		if err != nil {
			return err
		}
		plan.Warnings = append(d.Warnings, plan.Warnings...)
		desired[i] = d.Cluster
		out.Clusters = append(out.Clusters, plan)
	}
	changes := false
	for i := range out.Clusters {
		if dryRun || out.Clusters[i].Action == api.ActionNone {
			continue
		}
		info.entry.Cluster, changes = desired[i].Name, true
		index, err := s.Clusters.PutCluster(r.Context(), desired[i])
		if err != nil {
			return err // those before it are applied; applying all again is harmless
		}
		out.Clusters[i].Revision, out.Meta = index, api.Meta{Index: index}
	}
	info.audited = changes // what is as it was wanted is no news
	return WriteJSON(w, out.Meta, out)
}

// fileName is what messages call a manifest: what whoever sends it calls it, unless that is no name.
func fileName(name string) string {
	if name == "" || len(name) > 1024 || !strings.ContainsFunc(name, unicode.IsPrint) || strings.ContainsFunc(name, unicode.IsControl) {
		return "manifest"
	}
	return name
}

// plan compares a wanted cluster with what there is, and gives it what the store gave that one.
func (s *server) plan(r *http.Request, state State, desired *model.Cluster) (api.ClusterPlan, error) {
	out := api.ClusterPlan{Name: desired.Name, Action: api.ActionCreate}
	current, exists := state.Cluster(desired.Name)
	desired.Port, desired.Revision = 0, 0
	if exists {
		if current.Deleted != nil {
			return out, model.Errorf(model.CodeConflict, "cluster %s is deleted", desired.Name).
				WithHint("pgctl undelete %s brings it back; then apply again", desired.Name)
		}
		out.Action, out.Revision = api.ActionChange, current.Revision
		desired.Port, desired.Revision = current.Port, current.Revision
	} else {
		current = nil
	}
	if err := checkTeam(r.Context(), desired); err != nil {
		return out, err
	}
	plan, err := s.Manifests.Plan(r.Context(), state, current, desired)
	if err != nil {
		return out, err
	}
	out.Changes, out.Warnings = plan.Changes, plan.Warnings
	if exists && len(plan.Changes) == 0 {
		out.Action = api.ActionNone
	}
	return out, nil
}

// putCluster replaces one declaration; the revision in the body is the one that is replaced.
func (s *server) putCluster(w http.ResponseWriter, r *http.Request) error {
	var desired model.Cluster
	if err := ReadJSON(r, &desired); err != nil {
		return err
	}
	if name := r.PathValue("name"); desired.Name != name {
		return model.Errorf(model.CodeInvalid, "the body declares %q, the path says %q", desired.Name, name).At("name")
	}
	if desired.Deleted != nil {
		return model.Errorf(model.CodeInvalid, "a declaration cannot delete").At("deleted").WithHint("use DELETE")
	}
	state, err := s.visibleState(r.Context(), true)
	if err != nil {
		return err
	}
	expected := desired.Revision
	if _, err := s.plan(r, state, &desired); err != nil {
		return err
	}
	if expected != desired.Revision {
		return model.Errorf(model.CodeConflict, "the cluster is at revision %d, not %d", desired.Revision, expected).
			At("revision").WithHint("read it again and repeat the change; 0 is for a new cluster")
	}
	if _, err := s.Clusters.PutCluster(r.Context(), desired); err != nil {
		return err
	}
	if state, err = s.visibleState(r.Context(), true); err != nil {
		return err
	}
	c, ok := state.Cluster(desired.Name)
	if !ok {
		return clusterNotFound(state, desired.Name)
	}
	out, err := s.clusterDetail(state, c)
	if err != nil {
		return err
	}
	return WriteJSON(w, out.Meta, out)
}

// deleteCluster stops a cluster and keeps its data. Deleting it again changes how long.
func (s *server) deleteCluster(w http.ResponseWriter, r *http.Request) error {
	keep := defaultKeep
	if text := r.URL.Query().Get("keep"); text != "" {
		var err error
		if keep, err = api.ParseDuration(text, "keep"); err != nil {
			return err
		}
	}
	_, c, err := s.requestedCluster(r)
	if err != nil {
		return err
	}
	if c.Deleted != nil && !r.URL.Query().Has("keep") { // the answer may have been lost
		return WriteChanged(w, c.Revision, "cluster "+c.Name+" is deleted already; its data is kept for "+api.FormatDuration(c.Deleted.Keep))
	}
	index, err := s.Clusters.DeleteCluster(r.Context(), c.Name, keep)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "cluster "+c.Name+" is deleted; its data is kept for "+api.FormatDuration(keep))
}

// WriteChanged answers an order.
func WriteChanged(w http.ResponseWriter, index uint64, message string) error {
	m := api.Meta{Index: index}
	return WriteJSON(w, m, api.Changed{Meta: m, Message: message})
}

// undelete takes a deletion back.
func (s *server) undelete(w http.ResponseWriter, r *http.Request) error {
	_, c, err := s.requestedCluster(r)
	if err != nil {
		return err
	}
	if c.Deleted == nil {
		return model.Errorf(model.CodeConflict, "cluster %s is not deleted", c.Name)
	}
	index, err := s.Clusters.Undelete(r.Context(), c.Name)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "cluster "+c.Name+" is back")
}

// switchover orders a planned change of the leader.
func (s *server) switchover(w http.ResponseWriter, r *http.Request) error {
	c, request, err := s.readPromotion(r)
	if err != nil {
		return err
	}
	if request.AllowDataLoss || request.OldPrimaryIsDead {
		return model.Errorf(model.CodeInvalid, "a switchover loses nothing").At("allowDataLoss").WithHint("use failover")
	}
	index, err := s.Operator.Switchover(r.Context(), c, request.To)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "switchover of "+c+" is ordered")
}

// failover orders that an instance leads.
func (s *server) failover(w http.ResponseWriter, r *http.Request) error {
	c, request, err := s.readPromotion(r)
	if err != nil {
		return err
	}
	if request.To == "" {
		return model.Errorf(model.CodeInvalid, "a failover needs the instance that is to lead").At("to")
	}
	index, err := s.Operator.Failover(r.Context(), c, request)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "failover of "+c+" to "+request.To+" is ordered")
}

// readPromotion reads who is to lead, and checks that there is such an instance.
func (s *server) readPromotion(r *http.Request) (string, api.Move, error) {
	var request api.Move
	if err := ReadJSON(r, &request); err != nil {
		return "", request, err
	}
	SetAuditDetail(r.Context(), request)
	state, c, err := s.requestedCluster(r)
	if err != nil {
		return "", request, err
	}
	requestInfoFrom(r.Context()).operation = path.Base(r.URL.Path)
	if request.To == "" {
		return c.Name, request, nil
	}
	var names []string
	for _, i := range state.Instances(c.Name) {
		if i.Name == request.To {
			return c.Name, request, nil
		}
		names = append(names, i.Name)
	}
	e := model.Errorf(model.CodeNotFound, "cluster %s has no instance %q", c.Name, request.To).At("to")
	if near := model.Nearest(request.To, names); near != "" {
		_ = e.WithHint("did you mean %s?", near)
	}
	return "", request, e
}

// password shows that of a role.
func (s *server) password(w http.ResponseWriter, r *http.Request) error {
	state, c, err := s.requestedCluster(r)
	if err != nil {
		return err
	}
	user := r.PathValue("user")
	text, err := s.Passwords.Password(r.Context(), c.Name, user)
	if err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	m := metaOf(state)
	return WriteJSON(w, m, api.Password{Meta: m, Cluster: c.Name, User: user, Password: text})
}

// rotatePassword gives a role a new password.
func (s *server) rotatePassword(w http.ResponseWriter, r *http.Request) error {
	_, c, err := s.requestedCluster(r)
	if err != nil {
		return err
	}
	user := r.PathValue("user")
	text, index, err := s.Passwords.Rotate(r.Context(), c.Name, user)
	if err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	m := api.Meta{Index: index}
	return WriteJSON(w, m, api.Password{Meta: m, Cluster: c.Name, User: user, Password: text})
}

// view dumps the struct that leadership is decided on.
func (s *server) view(w http.ResponseWriter, r *http.Request) error {
	state, c, err := s.requestedCluster(r)
	if err != nil {
		return err
	}
	view, err := s.Operator.View(r.Context(), c.Name)
	if err != nil {
		return err
	}
	return WriteJSON(w, metaOf(state), view)
}

// putSetting writes a value of the operator configuration; the body is the value.
func (s *server) putSetting(w http.ResponseWriter, r *http.Request) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return bodyError(err)
	}
	if !json.Valid(body) {
		return model.Errorf(model.CodeInvalid, "the body is not JSON").WithHint(`text stands in quotes: "value"`)
	}
	var revision *uint64
	if text := r.URL.Query().Get("revision"); text != "" {
		n, err := parseUint(text, "revision")
		if err != nil {
			return err
		}
		revision = &n
	}
	key := r.PathValue("key")
	index, err := s.Settings.PutSetting(r.Context(), key, body, revision)
	if err != nil {
		return err
	}
	m := api.Meta{Index: index}
	return WriteJSON(w, m, api.Setting{Meta: m, Key: key, Value: body, Revision: index})
}
