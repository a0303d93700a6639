// Package tuning derives memory, WAL and worker parameters from a cluster's resources and its profile. It does no I/O.
//
// The formulas follow the chapters "Resource Consumption" and "WAL Configuration" of the PostgreSQL manual and PGTune
// (https://github.com/le0pard/pgtune), whose database type "dw" is olap here. Each names its source.
package tuning

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Field is the manifest field that selects a profile.
const Field = "spec.pgctl.tuning.profile"

// Sizes in bytes.
const (
	mb = 1 << 20
	gb = 1 << 30

	minMemory = 128 * mb
)

// profile holds what differs between workloads.
type profile struct {
	sortsPerConnection int64 // allocations of work_mem to leave room for
	maintenanceShare   int64 // maintenance_work_mem is memory divided by this
	maxWAL             int64 // bytes
	workersPerGather   int64 // at most
}

// PGTune allows for three sorts per connection, and gives dw far fewer connections. pgctl leaves max_connections alone,
// so it allows for fewer sorts instead. The other values are PGTune's, except that oltp keeps PostgreSQL's default of
// two workers per query.
var profiles = map[string]profile{
	"oltp":  {sortsPerConnection: 3, maintenanceShare: 16, maxWAL: 8 * gb, workersPerGather: 2},
	"mixed": {sortsPerConnection: 2, maintenanceShare: 16, maxWAL: 4 * gb, workersPerGather: 4},
	"olap":  {sortsPerConnection: 1, maintenanceShare: 8, maxWAL: 16 * gb, workersPerGather: 64},
}

// Profiles returns the names of the profiles, sorted.
func Profiles() []string { return slices.Sorted(maps.Keys(profiles)) }

// Check returns an error if spec names a profile that is unknown, or that it gives too little to derive from.
func Check(spec *model.ClusterSpec) *model.Error {
	_, known := profiles[spec.TuningProfile]
	switch {
	case spec.TuningProfile == "":
		return nil
	case !known:
		return model.Invalid(Field, "unknown profile %.40q", spec.TuningProfile).
			WithHint("use one of %s", strings.Join(Profiles(), ", "))
	case memoryOf(spec) < minMemory:
		return model.Invalid("spec.resources.limits.memory", "is required for the tuning profile").
			WithHint("set it, or spec.resources.requests.memory, to at least 128Mi")
	}
	return nil
}

// memoryOf returns the bytes to tune for. Like the Postgres Operator, it prefers the limit.
func memoryOf(spec *model.ClusterSpec) int64 {
	return cmp.Or(spec.Resources.MemoryLimit, spec.Resources.MemoryRequest)
}

// Setting is a derived value of a parameter.
type Setting struct {
	Value  string
	Reason string // the formula, such as "1/4 of 4GB of memory"
}

// Derive returns the settings for c by parameter name, except for the parameters that c sets explicitly. It returns
// nothing if c has no profile or fails Check.
func Derive(c *model.Cluster) map[string]Setting {
	p, known := profiles[c.Spec.TuningProfile]
	if !known || Check(&c.Spec) != nil {
		return nil
	}

	d := deriver{profile: p, spec: &c.Spec, explicit: lowerKeys(c.ExplicitParameters()), settings: map[string]Setting{}}
	d.memory()
	d.wal()
	d.workers()
	return d.settings
}

// Apply sets wanted.Tuned and adds those values to its parameters. current is the stored cluster, or nil. It returns
// the error of Check, and then leaves wanted unchanged.
//
// A stored value is replaced only if the change from current to wanted affects its formula. Applying a manifest again
// therefore changes nothing, even with a version of pgctl that has other formulas.
func Apply(current, wanted *model.Cluster) error {
	if err := Check(&wanted.Spec); err != nil {
		return err
	}

	explicit := wanted.ExplicitParameters()
	after := Derive(wanted)
	wanted.Spec.Parameters = explicit
	wanted.Status.Tuned = nil
	if wanted.Spec.TuningProfile == "" {
		return nil
	}

	tuned := map[string]string{}
	var before map[string]Setting
	if current != nil {
		before = Derive(current)
		maps.Copy(tuned, current.Status.Tuned)
	}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(after))) {
		if before[name].Value != after[name].Value {
			tuned[name] = after[name].Value
		}
	}

	overridden := lowerKeys(explicit)
	maps.DeleteFunc(tuned, func(name, value string) bool {
		_, set := overridden[name]
		return set || value == ""
	})

	wanted.Spec.Parameters = maps.Clone(tuned)
	wanted.Status.Tuned = tuned
	maps.Copy(wanted.Spec.Parameters, explicit)
	return nil
}

// Warnings returns what a plan should say about the derived parameters of c.
func Warnings(c *model.Cluster) []string {
	r := c.Spec.Resources
	if !c.IsTuned("shared_buffers") || r.MemoryRequest == 0 || r.MemoryRequest >= r.MemoryLimit/4 {
		return nil
	}
	return []string{"spec.resources.requests.memory: is less than shared_buffers, which is tuned for the limit; " +
		"a full host can run out of memory"}
}

func lowerKeys(parameters map[string]string) map[string]string {
	lower := map[string]string{}
	for name, value := range parameters {
		lower[strings.ToLower(name)] = value
	}
	return lower
}

type deriver struct {
	profile
	spec     *model.ClusterSpec
	explicit map[string]string // by name in lower case
	settings map[string]Setting
}

func (d deriver) set(name, value, reason string, args ...any) {
	if _, set := d.explicit[name]; !set {
		d.settings[name] = Setting{Value: value, Reason: fmt.Sprintf(reason, args...)}
	}
}

func (d deriver) memory() {
	memory := min(memoryOf(d.spec), 8<<40) // keeps every value within the range of its parameter
	of := size(memory) + " of memory"

	// The manual's starting point for a dedicated server. The rest is left to the page cache.
	d.set("shared_buffers", size(memory/4), "1/4 of %s", of)
	// PGTune.
	d.set("effective_cache_size", size(memory/4*3), "3/4 of %s", of)
	// PGTune, with the limit beyond which VACUUM does not use it before PostgreSQL 17. Each autovacuum worker may too.
	d.set("maintenance_work_mem", size(min(memory/d.maintenanceShare, gb)), "1/%d of %s, at most 1GB",
		d.maintenanceShare, of)

	connections, err := strconv.ParseInt(strings.TrimSpace(d.explicit["max_connections"]), 0, 32)
	if err != nil || connections <= 0 {
		connections = 100 // the default
	}
	// PGTune; see profiles.
	sorts := connections * d.sortsPerConnection
	d.set("work_mem", size(min(max(memory/4*3/sorts, mb), gb)),
		"3/4 of %s, divided among %d sorts of %d connections; 1MB to 1GB", of, sorts, connections)
}

// wal spaces out checkpoints, each of which makes the next change of every page write the whole page to the WAL.
func (d deriver) wal() {
	if _, set := d.explicit["max_wal_size"]; set {
		return // a derived min_wal_size might exceed it
	}

	limit := d.maxWAL
	reason := "fewer checkpoints under " + d.spec.TuningProfile + " load"
	// The limit is soft, and replication slots and rewinds keep further WAL.
	if volume, ok := model.ParseSize(d.spec.WALVolume.Size); ok {
		if volume/4 < float64(limit) {
			limit = int64(volume / 4)
			reason = "1/4 of the WAL volume of " + d.spec.WALVolume.Size
		}
	} else if volume, ok := model.ParseSize(d.spec.VolumeSize); ok && volume/8 < float64(limit) {
		limit = int64(volume / 8)
		reason = "1/8 of the volume of " + d.spec.VolumeSize
	}

	// PostgreSQL does not start unless min_wal_size has room for two segments. A clone may have the operator's 16 MB.
	segment, _ := strconv.ParseInt(d.spec.InitDB["wal-segsize"], 10, 16)
	if least := 8 * max(segment, 16) * mb; limit < least {
		limit = least
		reason = "the minimum for the WAL segment size"
	}

	d.set("max_wal_size", size(limit), "%s", reason)
	d.set("min_wal_size", size(limit/4), "1/4 of max_wal_size") // PGTune
}

// workers follows PGTune, but keeps worker processes free for logical replication and extensions.
func (d deriver) workers() {
	millicores := cmp.Or(d.spec.Resources.CPULimit, d.spec.Resources.CPURequest)
	if millicores <= 0 {
		return
	}

	cpus := min(max(millicores/1000, 1), 1024)
	count := func(n int64) string { return strconv.FormatInt(n, 10) }
	d.set("max_worker_processes", count(max(cpus+4, 8)), "one per CPU and 4 for replication and extensions, at least 8")
	d.set("max_parallel_workers", count(cpus), "one per CPU")
	d.set("max_parallel_workers_per_gather", count(min(cpus/2, d.workersPerGather)), "half of the CPUs, at most %d",
		d.workersPerGather)
	d.set("max_parallel_maintenance_workers", count(min(cpus/2, 4)), "half of the CPUs, at most 4")
}

// size formats bytes as a value of a parameter, rounded down to megabytes.
func size(bytes int64) string {
	if megabytes := bytes / mb; megabytes%1024 != 0 {
		return fmt.Sprintf("%dMB", megabytes)
	}
	return fmt.Sprintf("%dGB", bytes/gb)
}
