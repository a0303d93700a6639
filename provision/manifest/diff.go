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

// Effect is what carrying out a change does to a cluster.
type Effect string

// The effects. Whatever is refused keeps the whole declaration from being applied.
const (
	EffectNone           Effect = "none"            // recorded; nothing runs
	EffectCreate         Effect = "create"          // a new cluster
	EffectDelete         Effect = "delete"          // the cluster is stopped; its data is kept for a time
	EffectReload         Effect = "reload"          // servers read their files again; sessions go on
	EffectRestart        Effect = "restart"         // servers restart one by one, standbys first
	EffectAddInstance    Effect = "add instance"    // placed on a host and copied
	EffectRemoveInstance Effect = "remove instance" // its data is kept aside for a time
	EffectStart          Effect = "start"           // of a cluster with 0 instances
	EffectStop           Effect = "stop"            // 0 instances: stopped, its data stays
	EffectLimit          Effect = "limit memory"    // a server that needs more is killed
	EffectSQL            Effect = "sql"             // roles and databases are created or altered
	EffectSyncRule       Effect = "sync rule"       // commits wait for others than before
	EffectRefused        Effect = "refused"         // Why says what stands against it
)

// Change is one difference between two declarations. Old is "" for what is added, New for what is removed.
type Change struct {
	Path   string `json:"path"`
	Old    string `json:"old,omitempty"`
	New    string `json:"new,omitempty"`
	Effect Effect `json:"effect"`
	Why    string `json:"why,omitempty"` // of a refusal, or what may surprise
}

// Diff lists the changes from one declaration to another, ordered by path; old is nil for a cluster that
// is new, new for one that goes. restarts says whether a server parameter takes a restart; with nil every
// one is taken to. Values that look like secrets are not shown.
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
		fixedEffect(EffectRefused, "it holds when the data is made; make a new cluster and move the data"))
	d.hba(o.HBA, n.HBA)
	d.value("spec.allowedSourceRanges", strings.Join(o.AllowedSources, ", "), strings.Join(n.AllowedSources, ", "),
		EffectReload, "")
	d.entries("spec.users", joinFlags(o.Users), joinFlags(n.Users), sqlUnlessRemoved("the role stays; drop it by hand"))
	d.entries("spec.databases", o.Databases, n.Databases, sqlUnlessRemoved("the database stays; drop it by hand"))
	d.volume(o.VolumeSize, n.VolumeSize)
	d.value("spec.volume.storageClass", o.Pool, n.Pool, EffectNone, "it holds for new instances; those that there are stay where they are")
	d.resources(o.Resources, n.Resources)
	d.durability(o.Durability, n.Durability)
	d.tags(o.Tags, n.Tags)
	d.archive(o.Archive.Dir, n.Archive.Dir)
	const stay = "instances that are placed stay where they are"
	d.value("spec.pgctl.placement.dataCenters", strings.Join(o.Placement.DataCenters, ", "),
		strings.Join(n.Placement.DataCenters, ", "), EffectNone, stay)
	d.entries("spec.pgctl.placement.hostLabels", o.Placement.HostLabels, n.Placement.HostLabels,
		fixedEffect(EffectNone, stay))
	slices.SortStableFunc(d.changes, func(a, b Change) int { return strings.Compare(a.Path, b.Path) })
	return d.changes
}

type differ struct{ changes []Change }

func (d *differ) value(path, old, new string, effect Effect, reason string) {
	if old != new {
		d.changes = append(d.changes, Change{path, redactValue(path, old), redactValue(path, new), effect, reason})
	}
}

// effectFunc says what the change of one entry of a map does, and why.
type effectFunc func(key, old, new string) (Effect, string)

// entries compares two maps, entry by entry. An entry that is there with an empty value shows as "".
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

// displayValue tells an empty value from none.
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
	reason := "upgrades to another major version are not supported yet; make a new cluster and move the data"
	if new < old {
		reason = "data cannot go back to an older major version; make a new cluster and move the data"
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
	d.value("spec.volume.size", old, new, EffectNone, "recorded only; pgctl uses the disks that the host has")
}

func (d *differ) durability(old, new model.Durability) {
	const path = "spec.pgctl.durability."
	reason := "once its leader holds a lease, commits wait for nobody, and a failover may lose the last of them"
	if new.Mode == model.Quorum {
		reason = "commits wait as soon as standbys have joined"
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
		"with it a leader serves only while it holds a lease")
	d.value("spec.patroni.maximum_lag_on_failover", number(old.MaximumLag, ""), number(new.MaximumLag, ""),
		EffectNone, "")
}

func (d *differ) archive(old, new string) {
	effect, reason := EffectRestart, "servers begin to archive, or end it, when they start"
	if old != "" && new != "" {
		effect, reason = EffectReload, "the log goes on in the new folder; make a new base backup"
	}
	d.value("spec.pgctl.archive.folder", old, new, effect, reason)
}

// hba shows the lines that went and came; when only their order changed, all of them: the first match counts.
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

// Hide leaves values out of a declaration that look like secrets, for those who may see everything else.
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

// redactValue keeps values of settings whose names speak of secrets out of plans, logs and events.
func redactValue(path, value string) string {
	_, name, _ := strings.Cut(path, ".parameters.")
	if value != "" && secretName.MatchString(name) {
		return redactedValue
	}
	return value
}

// redactOptions does the same for options such as ldapbindpasswd=… and radiussecrets=….
func redactOptions(lines string) string {
	return secretOption.ReplaceAllString(lines, "${1}"+redactedValue)
}
