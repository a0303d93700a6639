package server

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// defaultKeep is the default retention of a deleted cluster's data.
const defaultKeep = 7 * 24 * time.Hour

// apply plans all documents before it writes any, so that an invalid manifest changes nothing.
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
	claim, err := readClaim(r)
	if err != nil {
		return err
	}
	documents, err := s.readDocuments(r)
	if err != nil {
		return err
	}
	state, err := s.visibleState(r.Context(), !dryRun)
	if err != nil {
		return err
	}
	if err := checkRevision(r, state, documents); err != nil {
		return err
	}
	out := api.ApplyResult{Meta: metaOf(state), DryRun: dryRun, Clusters: []api.ClusterPlan{}}
	desired := make([]model.Cluster, len(documents))
	seen := map[string]bool{}
	for i, d := range documents {
		if seen[d.Cluster.Name] {
			return model.Errorf(model.CodeInvalid, "cluster %s is defined twice", d.Cluster.Name).At("metadata.name")
		}
		seen[d.Cluster.Name] = true
		plan, err := s.plan(r, state, &d.Cluster, desired[:i], claim)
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
		index, err := s.Clusters.PutCluster(r.Context(), desired[i], claim.TakeOver)
		if err != nil {
			return err // earlier clusters stay applied; a retry is safe
		}
		out.Clusters[i].Revision, out.Meta = index, api.Meta{Index: index}
	}
	info.audited = changes // a no-op is not audited
	if !dryRun {
		s.reconcileUnchanged(r.Context(), out.Clusters)
	}
	return WriteJSON(w, out.Meta, out)
}

// checkRevision enforces ?revision=, if it is given. The store then enforces the revision that state has.
func checkRevision(r *http.Request, state State, documents []Document) error {
	if !r.URL.Query().Has("revision") {
		return nil
	}
	expected, err := parseUint(r.URL.Query().Get("revision"), "revision")
	if err != nil {
		return err
	}
	if len(documents) != 1 {
		return model.Invalid("revision", "requires a manifest with exactly one cluster")
	}
	name := documents[0].Cluster.Name
	switch c, exists := state.Cluster(name); {
	case !exists && expected != 0:
		return clusterNotFound(state, name)
	case !exists || c.Revision == expected:
		return nil
	case expected != 0:
		return model.Errorf(model.CodeConflict, "cluster %s has changed since it was read", name).At("revision").
			WithHint("it is at revision %d, not %d; read it again", c.Revision, expected)
	case c.Deleted != nil:
		return model.Errorf(model.CodeConflict, "a deleted cluster still has the name %s", name).At("metadata.name").
			WithHint("choose another name, or undelete that cluster")
	}
	return model.Errorf(model.CodeConflict, "cluster %s already exists", name).At("metadata.name").
		WithHint("choose another name")
}

// readDocuments parses the manifest in the body of r.
func (s *server) readDocuments(r *http.Request) ([]Document, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, bodyError(err)
	}
	documents, err := s.Manifests.Parse(fileName(r.URL.Query().Get("file")), body)
	if err == nil && len(documents) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "the manifest contains no clusters")
	}
	return documents, err
}

// reconcileTimeout bounds how long apply waits for the primaries of unchanged clusters.
const reconcileTimeout = 3 * time.Second

// reconcileUnchanged makes applying an unchanged manifest restore its roles, passwords and databases. A primary that
// fails to respond in time does so by itself later, and reports a failure in the cluster's status.
func (s *server) reconcileUnchanged(ctx context.Context, plans []api.ClusterPlan) {
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, p := range plans {
		if p.Action != api.ActionNone {
			continue
		}
		wg.Go(func() {
			if err := s.Operator.Reconcile(ctx, p.Name); err != nil {
				s.Log.Info("failed to reconcile an unchanged cluster", "cluster", p.Name, "error", err)
			}
		})
	}
}

// fileName returns the client's name for a manifest, or "manifest" if that name is unsafe to print.
func fileName(name string) string {
	if name == "" || len(name) > 1024 || !strings.ContainsFunc(name, unicode.IsPrint) ||
		strings.ContainsFunc(name, unicode.IsControl) {
		return "manifest"
	}
	return name
}

// plan compares desired with the stored cluster, and fills in its source and the stored port and revision. earlier
// has the clusters that the same request stores first.
func (s *server) plan(
	r *http.Request, state State, desired *model.Cluster, earlier []model.Cluster, claim api.Claim,
) (api.ClusterPlan, error) {
	out := api.ClusterPlan{Name: desired.Name, Action: api.ActionCreate}
	current, exists := state.Cluster(desired.Name)
	desired.Port, desired.Revision, desired.Rollback, desired.Source = 0, 0, nil, claim.Source
	if exists {
		desired.Source = claimOn(current, claim).Source
		if err := checkNamespace(current, desired); err != nil {
			return out, err
		}
		if current.Deleted != nil {
			return out, model.Errorf(model.CodeConflict, "cluster %s is deleted", desired.Name).
				WithHint("run pgctl undelete %s, then apply again", desired.Name)
		}
		if err := current.CheckSource(desired.Source, claim.TakeOver); err != nil {
			return out, err
		}
		out.Action, out.Revision = api.ActionChange, current.Revision
		desired.Port, desired.Revision = current.Port, current.Revision
	} else {
		current = nil
	}
	if err := checkTeam(r.Context(), desired); err != nil {
		return out, err
	}
	if err := s.Manifests.CheckLimits(desired, earlier); err != nil {
		return out, err
	}
	plan, err := s.Manifests.Plan(r.Context(), state, current, desired)
	if err != nil {
		return out, err
	}
	out.Changes, out.Warnings, out.MissingSecrets = plan.Changes, plan.Warnings, plan.MissingSecrets
	out.NewHosts, out.DNSName = plan.NewHosts, plan.DNSName
	if missing := plan.MissingSecrets; len(missing) > 0 && requestInfoFrom(r.Context()).audited { // not a dry run
		return out, model.Invalid(missing[0].Field, "%s", missing[0].Message)
	}
	if exists && current.Source != desired.Source {
		out.Changes = append(out.Changes, api.Change{
			Path: "source", From: current.Source.Label(), To: desired.Source.Label(), Effect: api.EffectNone,
		})
	}
	if exists && len(out.Changes) == 0 {
		out.Action = api.ActionNone
	}
	if exists {
		status := s.clusterStatus(state, current)
		out.Drift, out.Wait = drift(status), plannedWait(state, desired, status, out.Changes)
	}
	return out, nil
}

// drift describes the problems of a cluster that are differences between its instances and its spec.
func drift(status api.ClusterStatus) (all []string) {
	for _, p := range status.Problems {
		if p.Drift {
			all = append(all, p.Message+": "+p.Reason)
		}
	}
	return all
}

// putCluster creates or replaces a cluster, provided that the revision in the body is current.
func (s *server) putCluster(w http.ResponseWriter, r *http.Request) error {
	var desired model.Cluster
	if err := ReadJSON(r, &desired); err != nil {
		return err
	}
	if name := r.PathValue("name"); desired.Name != name {
		return model.Errorf(model.CodeInvalid, "cluster name %q in the body does not match %q in the path",
			desired.Name, name).At("name")
	}
	if desired.Deleted != nil {
		return model.Errorf(model.CodeInvalid, "this field is read-only").At("deleted").WithHint("use DELETE")
	}
	claim, err := readClaim(r)
	if err != nil {
		return err
	}
	state, err := s.visibleState(r.Context(), true)
	if err != nil {
		return err
	}
	expected := desired.Revision
	if _, err := s.plan(r, state, &desired, nil, claim); err != nil {
		return err
	}
	if expected != desired.Revision {
		return model.Errorf(model.CodeConflict, "the cluster is at revision %d, not %d", desired.Revision, expected).
			At("revision").WithHint("fetch the cluster again and retry; use revision 0 to create one")
	}
	if _, err := s.Clusters.PutCluster(r.Context(), desired, claim.TakeOver); err != nil {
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

// deleteCluster stops a cluster and retains its data. Deleting it again with ?keep= changes the retention.
func (s *server) deleteCluster(w http.ResponseWriter, r *http.Request) error {
	keep := defaultKeep
	if text := r.URL.Query().Get("keep"); text != "" {
		var err error
		if keep, err = api.ParseDuration(text, "keep"); err != nil {
			return err
		}
	}
	c, claim, err := s.claimedCluster(r)
	if err != nil {
		return err
	}
	if c.Deleted != nil && !r.URL.Query().Has("keep") { // probably a retry
		return WriteChanged(w, c.Revision,
			"cluster "+c.Name+" is already deleted; its data is kept for "+api.FormatDuration(c.Deleted.Keep))
	}
	if err := c.CheckSource(claim.Source, claim.TakeOver); err != nil {
		return err
	}
	index, err := s.Clusters.DeleteCluster(r.Context(), c.Name, keep, claim)
	if err != nil {
		return err
	}
	message := "cluster " + c.Name + " is deleted; its data is kept for " + api.FormatDuration(keep)
	if slot := c.Spec.Standby.Slot; slot != "" {
		message += "; replication slot " + slot + " retains WAL on the source until it is dropped"
	}
	return WriteChanged(w, index, message)
}

// WriteChanged sends an [api.ChangeResult] for the change committed at index.
func WriteChanged(w http.ResponseWriter, index uint64, message string) error {
	m := api.Meta{Index: index}
	return WriteJSON(w, m, api.ChangeResult{Meta: m, Message: message})
}

func (s *server) undelete(w http.ResponseWriter, r *http.Request) error {
	c, claim, err := s.claimedCluster(r)
	if err != nil {
		return err
	}
	if c.Deleted == nil {
		return model.Errorf(model.CodeConflict, "cluster %s is not deleted", c.Name)
	}
	index, err := s.Clusters.Undelete(r.Context(), c.Name, claim)
	if err != nil {
		return err
	}
	message := "cluster " + c.Name + " is restored"
	if c.Source != claim.Source {
		message += "; its source is now " + claim.Source.Label() + " instead of " + c.Source.Label()
	}
	return WriteChanged(w, index, message)
}

func (s *server) switchover(w http.ResponseWriter, r *http.Request) error {
	c, request, err := s.readPromotion(r)
	if err != nil {
		return err
	}
	if request.AllowDataLoss || request.OldPrimaryIsDead {
		return model.Errorf(model.CodeInvalid, "allowDataLoss and oldPrimaryIsDead do not apply to a switchover").
			At("allowDataLoss").WithHint("use failover")
	}
	if err := s.checkWindow(r, request.Now); err != nil {
		return err
	}
	index, err := s.Operator.Switchover(r.Context(), c, request.To)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "switchover of "+c+" requested")
}

func (s *server) failover(w http.ResponseWriter, r *http.Request) error {
	c, request, err := s.readPromotion(r)
	if err != nil {
		return err
	}
	if request.To == "" {
		return model.Errorf(model.CodeInvalid, "a failover requires the instance to promote").At("to")
	}
	index, err := s.Operator.Failover(r.Context(), c, request)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "failover of "+c+" to "+request.To+" requested")
}

// readPromotion returns the cluster name and body of a switchover or failover request. It checks that the
// target instance exists.
func (s *server) readPromotion(r *http.Request) (string, api.PromotionRequest, error) {
	var request api.PromotionRequest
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

// view sends the input of the failover controller's latest decision, for debugging.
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

// putSetting stores the request body as the value of a setting.
func (s *server) putSetting(w http.ResponseWriter, r *http.Request) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return bodyError(err)
	}
	if !json.Valid(body) {
		return model.Errorf(model.CodeInvalid, "the body is not JSON").WithHint(`strings must be quoted: "value"`)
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
