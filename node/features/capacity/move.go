package capacity

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
)

// startMove adds the new instance and marks the old one in a single commit. The controller on any Raft leader can
// complete the move from that.
func (d Deps) startMove(w http.ResponseWriter, r *http.Request) error {
	var request api.MoveRequest
	if err := server.ReadJSON(r, &request); err != nil {
		return err
	}
	server.SetAuditDetail(r.Context(), request)
	state := d.Store.State()
	old, ok := state.Instance(request.Instance)
	if !ok || old.Cluster != r.PathValue("name") {
		return model.Errorf(model.CodeNotFound, "cluster %.80s has no instance %.80q", r.PathValue("name"),
			request.Instance).At("instance")
	}
	if request.To == "" {
		return model.Invalid("to", "the host to move to is required")
	}
	c, _ := state.Cluster(old.Cluster)
	added, joins := copyOf(state, old)
	if joins = joins && old.MoveTo == request.To; !joins { // a repeated request joins the move that it has started
		if err := checkMovable(state, &c); err != nil {
			return err
		}
		a, err := placement.Move(Request(state, d.HeartbeatAges(), &c), old, request.To)
		if err != nil {
			return err
		}
		added = model.Instance{
			Name: fmt.Sprintf("%s-%d", c.Name, a.Ordinal), Cluster: c.Name, Ordinal: a.Ordinal, Host: a.Host,
			Incarnation: d.NewIncarnation(), Desired: model.DesiredRunning,
		}
	}
	l, _ := state.Leadership(c.Name)
	out := api.InstanceMove{
		Meta: api.Meta{Index: state.Index()}, Instance: old.Name, From: old.Host, To: added.Host, Replacement: added.Name,
		Primary: l.Primary == old.Incarnation, Warnings: moveWarnings(state, &c, old, added),
	}
	if out.Primary {
		out.Wait = state.Maintenance().SwitchoverWait(&c, time.Now())
	}
	if !joins && !request.DryRun {
		old.MoveTo = added.Host
		index, err := d.commit(r, "instance.moving", fmt.Sprintf("%s is moving from %s to %s, where %s will replace it",
			old.Name, old.Host, added.Host, added.Name), old, added)
		if err != nil {
			return err
		}
		out.Index = index
	}
	return server.WriteJSON(w, out.Meta, out)
}

// commit stores both instances of a move, provided that neither has changed, and records an event about the old one.
func (d Deps) commit(r *http.Request, kind, message string, old, added model.Instance) (uint64, error) {
	return server.Commit(r.Context(), d.Store,
		raftstore.SetInstances{Cluster: old.Cluster, Put: []model.Instance{old, added}},
		raftstore.RecordEvents{Events: []model.Event{{
			Severity: model.SeverityInfo, Cluster: old.Cluster, Instance: old.Name, Host: old.Host, Kind: kind,
			Message: message,
		}}})
}

// copyOf returns the instance that is to replace old.
func copyOf(state *raftstore.State, old model.Instance) (model.Instance, bool) {
	for i := range state.Instances(old.Cluster) {
		if i.Host == old.MoveTo && i.Desired != model.DesiredRemoved {
			return i, true
		}
	}
	return model.Instance{}, false
}

// checkMovable returns an error unless c is running and its instances are not changing.
func checkMovable(state *raftstore.State, c *model.Cluster) error {
	count, leaving := 0, false
	for i := range state.Instances(c.Name) {
		if i.MoveTo != "" {
			return model.Errorf(model.CodeConflict, "%s is moving to %s, and a cluster moves one instance at a time",
				i.Name, i.MoveTo).WithHint("wait, or run pgctl move %s --cancel", i.Name)
		}
		count, leaving = count+1, leaving || i.Desired == model.DesiredRemoved
	}
	reason := ""
	switch l, _ := state.Leadership(c.Name); {
	case c.Deleted != nil || c.Spec.Instances == 0:
		reason = "is stopped"
	case c.Restore != nil:
		reason = "is being restored"
	case c.Upgrade.Active():
		reason = "is being upgraded"
	case c.Spec.Standby.Enabled():
		reason = "is a standby cluster, whose instances cannot be moved on request"
	case l.Phase != model.Steady:
		reason = "has no primary to copy from"
	case leaving || count != c.Spec.Instances:
		reason = "is adding or removing an instance"
	default:
		return nil
	}
	return model.Errorf(model.CodeConflict, "cluster %s %s", c.Name, reason).WithHint("see pgctl status %s", c.Name)
}

func moveWarnings(state *raftstore.State, c *model.Cluster, old, added model.Instance) (warnings []string) {
	if _, tagged := c.Spec.Tags[old.Name]; tagged {
		warnings = append(warnings, fmt.Sprintf("the settings of %s in spec.pgctl.instances do not apply to %s",
			old.Name, added.Name))
	}
	var others []string // data centers
	for i := range state.Instances(c.Name) {
		if h, _ := state.Host(i.Host); i.Name != old.Name && i.Name != added.Name {
			others = append(others, h.DataCenter)
		}
	}
	from, _ := state.Host(old.Host)
	to, _ := state.Host(added.Host)
	if slices.Contains(others, to.DataCenter) && !slices.Contains(others, from.DataCenter) {
		warnings = append(warnings, fmt.Sprintf("%s will have no instance in data center %s, and several in %s",
			c.Name, from.DataCenter, to.DataCenter))
	}
	return warnings
}

// cancelMove keeps the old instance and has the controller remove its copy.
func (d Deps) cancelMove(w http.ResponseWriter, r *http.Request) error {
	state, name, instance := d.Store.State(), r.PathValue("name"), r.URL.Query().Get("instance")
	old, _ := state.Instance(instance)
	if old.Cluster != name || old.MoveTo == "" {
		return model.Errorf(model.CodeNotFound, "cluster %.80s has no instance %.80q that is moving", name, instance).
			At("instance")
	}
	added, exists := copyOf(state, old)
	switch l, _ := state.Leadership(name); {
	case !exists || old.Desired == model.DesiredRemoved || l.Primary == added.Incarnation:
		return model.Errorf(model.CodeConflict, "the move of %s is too far along to be canceled", old.Name).
			WithHint("let it finish, then move the new instance back")
	case l.Phase != model.Steady:
		return model.Errorf(model.CodeConflict, "cluster %s is changing its primary", name).WithHint("try again")
	}
	old.MoveTo, added.Desired = "", model.DesiredRemoved
	message := fmt.Sprintf("the move of %s is canceled; %s will be removed", old.Name, added.Name)
	index, err := d.commit(r, "instance.move_canceled", message, old, added)
	if err != nil {
		return err
	}
	return server.WriteChanged(w, index, message)
}
