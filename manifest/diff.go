package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Effect describes what applying a change does to a cluster.
type Effect string

// Effects. A single refused change prevents the whole spec from being applied.
const (
	EffectNone           Effect = "none"            // only recorded
	EffectCreate         Effect = "create"          // creates the cluster
	EffectDelete         Effect = "delete"          // stops the cluster and retains its data for a time
	EffectReload         Effect = "reload"          // reloads the configuration; sessions continue
	EffectRestart        Effect = "restart"         // rolling restart, standbys first
	EffectAddInstance    Effect = "add instance"    // places and clones a standby
	EffectRemoveInstance Effect = "remove instance" // removes a standby and retains its data for a time
	EffectStart          Effect = "start"           // scales up from 0 instances
	EffectStop           Effect = "stop"            // scales to 0 instances and keeps the data
	EffectLimit          Effect = "limit memory"    // an instance above the new limit is killed
	EffectSQL            Effect = "sql"             // creates or alters roles and databases
	EffectSyncRule       Effect = "sync rule"       // changes which standbys commits wait for
	EffectEndpoints      Effect = "endpoints"       // changes poolers or virtual IPs; PostgreSQL is unaffected
	EffectDisconnect     Effect = "disconnect"      // like EffectEndpoints, but their clients are disconnected
	EffectTeam           Effect = "change team"     // the former team's tokens lose access
	EffectPromote        Effect = "promote"         // a standby cluster stops following its source and accepts writes
	EffectUpgrade        Effect = "major upgrade"   // rehearses pg_upgrade, then stops the cluster and runs it
	EffectArchive        Effect = "leave archive"   // interrupts the recovery window until the next base backup
	EffectRefused        Effect = "refused"         // not allowed; see Change.Reason
)

// Change is a difference in one manifest field. Old is empty for an addition and New for a removal.
type Change struct {
	Path   string `json:"path"`
	Old    string `json:"old,omitempty"`
	New    string `json:"new,omitempty"`
	Effect Effect `json:"effect"`
	Reason string `json:"reason,omitempty"` // explains a refusal or a surprising effect
}

// Diff returns the changes from old to new, sorted by path, with likely secrets redacted. A nil old means
// creation and a nil new means deletion. restarts reports whether changing a PostgreSQL parameter requires a
// restart; if it is nil, all parameters do.
func Diff(old, new *model.Cluster, restarts func(version int, parameter string) bool) []Change {
	switch {
	case old == nil && new == nil:
		return nil
	case old == nil:
		created := Diff(&model.Cluster{}, new, nil)
		for i := range created {
			created[i].Old = ""
			created[i].Effect = EffectCreate
			created[i].Reason = ""
		}
		return created
	case new == nil:
		return []Change{{Path: "metadata.name", Old: old.Name, Effect: EffectDelete}}
	}

	d := &differ{restarts: restarts}
	for _, s := range sections {
		for _, f := range s.fields {
			if f.effect != "" {
				d.field(f, old, new, f.effect, f.reason)
			}
		}
		if s.diff != nil {
			s.diff(d, old, new)
		}
	}

	slices.SortStableFunc(d.changes, func(a, b Change) int { return strings.Compare(a.Path, b.Path) })
	return d.changes
}

// differ collects the changes found by the sections.
type differ struct {
	restarts func(version int, parameter string) bool // see Diff
	changes  []Change
}

// value records a change at path if old and new differ.
func (d *differ) value(path, old, new string, effect Effect, reason string) {
	if old != new {
		d.changes = append(d.changes, Change{path, redactValue(path, old), redactValue(path, new), effect, reason})
	}
}

// effectFunc returns the effect of changing one map entry, and an optional reason.
type effectFunc func(key, old, new string) (Effect, string)

// entries records a change for each map entry that was added, removed or modified.
func (d *differ) entries(path string, old, new map[string]string, effect effectFunc) {
	union := map[string]string{}
	maps.Copy(union, new)
	maps.Copy(union, old)

	for _, key := range slices.Sorted(maps.Keys(union)) {
		o, inOld := old[key]
		n, inNew := new[key]
		if o == n && inOld == inNew {
			continue
		}

		o = displayValue(o, inOld)
		n = displayValue(n, inNew)
		e, reason := effect(key, o, n)
		at := path + "." + key
		d.changes = append(d.changes, Change{at, redactValue(at, o), redactValue(at, n), e, reason})
	}
}

// displayValue renders an empty value as a pair of quotes to distinguish it from an absent one.
func displayValue(value string, present bool) string {
	if present && value == "" {
		return `""`
	}
	return value
}

func fixedEffect(e Effect, reason string) effectFunc {
	return func(string, string, string) (Effect, string) { return e, reason }
}

// field records the changes of a bound field.
func (d *differ) field(f field, old, new *model.Cluster, effect Effect, reason string) {
	from := f.value(&old.Spec)
	to := f.value(&new.Spec)
	switch from := from.(type) {
	case map[string]string:
		d.entries(f.path, from, to.(map[string]string), fixedEffect(effect, reason))
	case []string:
		d.value(f.path, strings.Join(from, ", "), strings.Join(to.([]string), ", "), effect, reason)
	case int: // 0 means not set
		d.value(f.path, strings.TrimPrefix(fmt.Sprint(from), "0"), strings.TrimPrefix(fmt.Sprint(to), "0"), effect, reason)
	default:
		d.value(f.path, fmt.Sprint(from), fmt.Sprint(to), effect, reason)
	}
}
