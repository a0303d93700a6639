package manifest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/node/model"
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
	EffectRefused        Effect = "refused"         // not allowed; see Change.Reason
)

// Change is a difference in one manifest field. Old is empty for an addition and New for a removal.
type Change struct {
	Path   string `json:"path"`
	Old    string `json:"old,omitempty"`
	New    string `json:"new,omitempty"`
	Effect Effect `json:"effect"`
	Why    string `json:"reason,omitempty"` // explains a refusal or a surprising effect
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
			created[i].Old, created[i].Effect, created[i].Why = "", EffectCreate, ""
		}
		return created
	case new == nil:
		return []Change{{Path: "metadata.name", Old: old.Name, Effect: EffectDelete}}
	}
	d := &differ{}
	o, n := &old.Spec, &new.Spec
	d.value("metadata.name", old.Name, new.Name, EffectRefused, "a cluster cannot be renamed")
	d.value("metadata.namespace", old.Namespace, new.Namespace, EffectNone, "")
	d.entries("metadata.labels", old.Labels, new.Labels, fixedEffect(EffectNone, ""))
	d.entries("metadata.annotations", old.Annotations, new.Annotations, fixedEffect(EffectNone, ""))
	d.value("spec.teamId", old.Team, new.Team, EffectNone, "")
	d.instances(o.Instances, n.Instances)
	d.version(o.Version, n.Version)
	d.entries("spec.postgresql.parameters", o.Parameters, n.Parameters, func(name, _, _ string) (Effect, string) {
		if restarts == nil || restarts(o.Version, name) {
			return EffectRestart, ""
		}
		return EffectReload, ""
	})
	d.entries("spec.patroni.initdb", o.InitDB, n.InitDB,
		fixedEffect(EffectRefused, "initdb options cannot be changed; create a new cluster and migrate the data"))
	d.hba(o.HBA, n.HBA)
	d.value("spec.allowedSourceRanges", strings.Join(o.AllowedSources, ", "), strings.Join(n.AllowedSources, ", "),
		EffectReload, "")
	d.entries("spec.users", joinFlags(o.Users), joinFlags(n.Users), sqlUnlessRemoved("the role is kept; drop it manually"))
	d.entries("spec.databases", o.Databases, n.Databases, sqlUnlessRemoved("the database is kept; drop it manually"))
	d.volume(o.VolumeSize, n.VolumeSize)
	d.value("spec.volume.storageClass", o.Pool, n.Pool, EffectNone, "applies to new instances only")
	d.resources(o.Resources, n.Resources)
	d.durability(o.Durability, n.Durability)
	d.tags(o.Tags, n.Tags)
	d.archive(o.Archive.Dir, n.Archive.Dir)
	const stay = "existing instances are not moved"
	d.value("spec.pgctl.placement.dataCenters", strings.Join(o.Placement.DataCenters, ", "),
		strings.Join(n.Placement.DataCenters, ", "), EffectNone, stay)
	d.entries("spec.pgctl.placement.hostLabels", o.Placement.HostLabels, n.Placement.HostLabels,
		fixedEffect(EffectNone, stay))
	slices.SortStableFunc(d.changes, func(a, b Change) int { return strings.Compare(a.Path, b.Path) })
	return d.changes
}

type differ struct{ changes []Change }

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
	union := maps.Clone(new)
	if union == nil {
		union = map[string]string{}
	}
	maps.Copy(union, old)
	for _, key := range slices.Sorted(maps.Keys(union)) {
		o, inOld := old[key]
		n, inNew := new[key]
		if o == n && inOld == inNew {
			continue
		}
		e, reason := effect(key, displayValue(o, inOld), displayValue(n, inNew))
		at := path + "." + key
		d.changes = append(d.changes, Change{at, redactValue(at, displayValue(o, inOld)), redactValue(at, displayValue(n, inNew)), e, reason})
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

func sqlUnlessRemoved(reason string) effectFunc {
	return func(_, _, new string) (Effect, string) {
		if new == "" {
			return EffectNone, reason
		}
		return EffectSQL, ""
	}
}

func joinFlags(users map[string][]string) map[string]string {
	texts := make(map[string]string, len(users))
	for name, flags := range users {
		texts[name] = strings.Join(flags, ", ")
	}
	return texts
}

func (d *differ) instances(old, new int) {
	effect := EffectAddInstance
	switch {
	case new == 0:
		effect = EffectStop
	case old == 0:
		effect = EffectStart
	case new < old:
		effect = EffectRemoveInstance
	}
	d.value("spec.numberOfInstances", strconv.Itoa(old), strconv.Itoa(new), effect, "")
}

func (d *differ) version(old, new int) {
	reason := "major version upgrades are not supported yet; create a new cluster and migrate the data"
	if new < old {
		reason = "major version downgrades are not possible; create a new cluster and migrate the data"
	}
	d.value("spec.postgresql.version", strconv.Itoa(old), strconv.Itoa(new), EffectRefused, reason)
}

func (d *differ) volume(old, new string) {
	o, _ := parseSize(old)
	n, ok := parseSize(new)
	if ok && n < o {
		d.value("spec.volume.size", old, new, EffectRefused, "a volume can only grow")
		return
	}
	d.value("spec.volume.size", old, new, EffectNone, "recorded only; pgctl uses the host's existing disks")
}

func (d *differ) durability(old, new model.Durability) {
	const path = "spec.pgctl.durability."
	reason := "replication becomes asynchronous once the primary holds a lease; a failover may lose recent commits"
	if new.Mode == model.Quorum {
		reason = "replication becomes synchronous once standbys have joined the sync rule"
	}
	d.value(path+"mode", string(old.Mode), string(new.Mode), EffectSyncRule, reason)
	number := func(n int64, none string) string {
		if n == 0 {
			return none
		}
		return strconv.FormatInt(n, 10)
	}
	const half = "half the instances"
	d.value(path+"syncNodes", number(int64(old.SyncNodes), half), number(int64(new.SyncNodes), half),
		EffectSyncRule, "")
	d.value(path+"strict", fmt.Sprint(old.Strict), fmt.Sprint(new.Strict), EffectSyncRule, "")
	d.value(path+"acrossDataCenters", fmt.Sprint(old.AcrossDataCenters), fmt.Sprint(new.AcrossDataCenters), EffectSyncRule, "")
	d.value(path+"readFencing", fmt.Sprint(old.ReadFencing), fmt.Sprint(new.ReadFencing), EffectNone,
		"with read fencing, the primary serves only while it holds a lease")
	d.value("spec.patroni.maximum_lag_on_failover", number(old.MaximumLag, ""), number(new.MaximumLag, ""),
		EffectNone, "")
}

func (d *differ) archive(old, new string) {
	effect, reason := EffectRestart, "changing archive_mode requires a restart"
	if old != "" && new != "" {
		effect, reason = EffectReload, "WAL archiving continues in the new directory; take a new base backup"
	}
	d.value("spec.pgctl.archive.folder", old, new, effect, reason)
}

// hba records the removed and added lines. If only the order changed it records all lines, because the first
// match wins.
func (d *differ) hba(old, new []string) {
	if slices.Equal(old, new) {
		return
	}
	without := func(lines, others []string) []string {
		return slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return slices.Contains(others, l) })
	}
	removed, added := without(old, new), without(new, old)
	if len(removed)+len(added) == 0 {
		removed, added = old, new
	}
	d.changes = append(d.changes, Change{
		Path: "spec.patroni.pg_hba", Effect: EffectReload,
		Old: redactOptions(strings.Join(removed, "\n")), New: redactOptions(strings.Join(added, "\n")),
	})
}

var (
	secretName   = regexp.MustCompile(`(?i)passw|passphrase|secret|token|credential|conninfo|(api|access|private)_?key`)
	secretOption = regexp.MustCompile(`(?i)(\w*(?:passw|secret)\w*=)("[^"]*"|\S+)`)
)

// Redact returns a shallow copy of c with likely secrets in parameters and pg_hba lines replaced by
// "(hidden)".
func Hide(c *model.Cluster) *model.Cluster {
	redacted := *c
	redacted.Spec.Parameters = maps.Clone(c.Spec.Parameters)
	for name, value := range redacted.Spec.Parameters {
		redacted.Spec.Parameters[name] = redactValue(".parameters."+name, value)
	}
	redacted.Spec.HBA = slices.Clone(c.Spec.HBA)
	for i, line := range redacted.Spec.HBA {
		redacted.Spec.HBA[i] = redactOptions(line)
	}
	return &redacted
}

const redactedValue = "(hidden)"

// redactValue hides the value of a parameter whose name suggests a secret, to keep it out of plans, logs and
// events.
func redactValue(path, value string) string {
	_, name, _ := strings.Cut(path, ".parameters.")
	if value != "" && secretName.MatchString(name) {
		return redactedValue
	}
	return value
}

// redactOptions hides the values of pg_hba options such as ldapbindpasswd and radiussecrets.
func redactOptions(lines string) string {
	return secretOption.ReplaceAllString(lines, "${1}"+redactedValue)
}
