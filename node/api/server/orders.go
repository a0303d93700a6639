package server

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// maintenanceMessages says in the answer what an order of a kind will lead to.
var maintenanceMessages = map[api.OrderKind]string{
	api.OrderPause: "automatic failover of %s is paused", api.OrderResume: "automatic failover of %s is on again",
	api.OrderReload: "the servers of %s read their files again", api.OrderRestart: "a restart of %s is ordered",
	api.OrderReinit: "a new copy is ordered for %s", api.OrderSwitchover: "a switchover of %s is scheduled",
	api.OrderCancel: "nothing is scheduled for %s any more",
}

// requestMaintenance takes an order that is no change of the declaration.
func (s *server) requestMaintenance(w http.ResponseWriter, r *http.Request) error {
	var req api.Order
	if err := ReadJSON(r, &req); err != nil {
		return err
	}
	SetAuditDetail(r.Context(), req)
	state, c, err := s.requestedCluster(r)
	if err != nil {
		return err
	}
	if maintenanceMessages[req.Do] != "" {
		requestInfoFrom(r.Context()).operation = string(req.Do)
	}
	var names []string
	for _, i := range state.Instances(c.Name) {
		names = append(names, i.Name)
	}
	if err := validateMaintenance(req, c.Name, names); err != nil {
		return err
	}
	index, err := s.Operator.Order(r.Context(), c.Name, req)
	if err != nil {
		return err
	}
	text := fmt.Sprintf(maintenanceMessages[req.Do], c.Name)
	if req.Do == api.OrderRestart && req.At != nil {
		text = "a restart of " + c.Name + " is scheduled"
	}
	return WriteChanged(w, index, text)
}

// validateMaintenance refuses what cannot mean anything.
func validateMaintenance(req api.Order, cluster string, instances []string) error {
	restart, switchover := req.Do == api.OrderRestart, req.Do == api.OrderSwitchover
	switch {
	case maintenanceMessages[req.Do] == "":
		return model.Errorf(model.CodeInvalid, "there is no order %q", req.Do).At("action")
	case (req.Rolling || req.Pending) && !restart:
		return model.Errorf(model.CodeInvalid, "only a restart is rolling, or of what is pending").At("rolling")
	case req.At != nil && !restart && !switchover:
		return model.Errorf(model.CodeInvalid, "a %s cannot be scheduled", req.Do).At("at")
	case req.At == nil && switchover:
		return model.Errorf(model.CodeInvalid, "a switchover now is POST …/switchover").At("at")
	case req.At != nil && req.At.Before(time.Now()):
		return model.Errorf(model.CodeInvalid, "%s is over", req.At.UTC().Format(time.RFC3339)).At("at").WithHint("leave it out to have it done at once")
	case req.Instance != "" && restart && req.At != nil:
		return model.Errorf(model.CodeInvalid, "a restart of one instance cannot be scheduled").At("at")
	case req.Instance == "" && req.Do == api.OrderReinit:
		return model.Errorf(model.CodeInvalid, "which instance is to be copied anew?").At("instance")
	case req.Instance != "" && !restart && !switchover && req.Do != api.OrderReinit:
		return model.Errorf(model.CodeInvalid, "%s is about the cluster", req.Do).At("instance")
	case req.Instance != "" && !slices.Contains(instances, req.Instance):
		e := model.Errorf(model.CodeNotFound, "cluster %s has no instance %q", cluster, req.Instance).At("instance")
		if near := model.Nearest(req.Instance, instances); near != "" {
			_ = e.WithHint("did you mean %s?", near)
		}
		return e
	}
	return nil
}
