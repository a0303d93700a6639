package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// A patch changes Patroni's dynamic configuration. A nil value removes its key.
type patch map[string]any

// editConfig writes to Patroni's store, which needs no running member.
func (j *job) editConfig(ctx context.Context, change patch) error {
	text, err := json.Marshal(change)
	if err == nil {
		_, err = j.record.Patroni.Ctl(ctx, text, "edit-config", "--force", "--quiet", "--apply", "-", j.change.Scope)
	}
	return err
}

// setPaused tolerates that other members make the same change at the same time.
func (j *job) setPaused(ctx context.Context, paused bool) error {
	change := patch{"pause": nil}
	if paused {
		change["pause"] = true
	}
	return await(ctx, "Patroni's store", func() error { return j.editConfig(ctx, change) })
}

// isPaused reads Patroni's store. It fails if the cluster is not in it.
func (j *job) isPaused(ctx context.Context) (bool, error) {
	text, err := j.record.Patroni.Ctl(ctx, nil, "show-config", j.change.Scope)
	if err != nil {
		return false, err
	}

	var dynamic map[string]any
	if yaml.Unmarshal(text, &dynamic) != nil || len(dynamic) == 0 {
		return false, fmt.Errorf("the store of Patroni no longer has the cluster %s", j.change.Scope)
	}
	return dynamic["pause"] == true, nil
}

// checkPaused asks the member's own Patroni.
func (j *job) checkPaused(ctx context.Context, paused bool) error {
	status, err := j.record.Patroni.Status(ctx)
	if err == nil && status.Paused != paused {
		return errNotYet
	}
	return err
}

// leader returns the name of the member that holds Patroni's leader key, or "".
func (j *job) leader(ctx context.Context) (string, error) {
	text, err := j.record.Patroni.Ctl(ctx, nil, "list", "--format", "json", j.change.Scope)
	if err != nil {
		return "", err
	}

	var members []struct{ Member, Role string }
	if json.Unmarshal(text, &members) != nil {
		return "", errors.New("patronictl list has printed no list of members")
	}
	for _, m := range members {
		if m.Role == "Leader" {
			return m.Member, nil
		}
	}
	return "", nil
}

// changedParameters returns what Patroni must learn: the parameters that the manifest has changed since the adoption,
// and today's limits, below which no standby would start. The value of a removed parameter is "".
func changedParameters(adopted, current map[string]string) map[string]string {
	changed := map[string]string{}
	for _, name := range model.ChangedParameters(adopted, current) {
		changed[name] = config.Value(current, name)
	}
	for _, name := range append(slices.Clone(config.HotStandbyLimits), "max_replication_slots") {
		if value := config.Value(current, name); value != "" {
			changed[name] = value
		}
	}
	return changed
}

// catchUpPatch tells Patroni what has changed under pgctl. It would drop the slots that it does not know.
func catchUpPatch(adopted map[string]string, c *model.Cluster) patch {
	parameters := patch{}
	for name, value := range changedParameters(adopted, c.Spec.Parameters) {
		parameters[name] = value
		if value == "" {
			parameters[name] = nil
		}
	}

	slots := patch{}
	for name, s := range c.Spec.Slots {
		slots[name] = slotPatch(s)
	}
	for _, s := range c.Status.Data.LogicalSlots {
		slots[s.Name] = slotPatch(s.Slot)
	}

	change := patch{"postgresql": patch{"parameters": parameters}}
	if len(slots) > 0 {
		change["slots"] = slots
	}
	return change
}

func slotPatch(s model.Slot) patch {
	if s.Database == "" {
		return patch{"type": "physical"}
	}
	return patch{"type": "logical", "database": s.Database, "plugin": s.Plugin}
}
