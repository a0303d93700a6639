package model

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Paths in a manifest.
const (
	ClassField      = "spec.pgctl.class"
	AddedHBAField   = "spec.pgctl.hba"
	ParametersField = "spec.postgresql.parameters"
)

// NoClass is the value of ClassField with which a manifest declines a class.
const NoClass = "none"

// FixedSuperusers is the entry of ClassSpec.Fixed with which no declared role may have a superuser's powers.
const FixedSuperusers = "superusers"

// Class is a standard for many clusters.
type Class struct {
	Name     string    `json:"name"`
	Spec     ClassSpec `json:"spec"`
	Revision uint64    `json:"revision" readOnly:"true"` // store index of the last change
}

// MinLevel returns the feature level of the store that a class needs.
func (Class) MinLevel() int { return 2 }

// ClassSpec has the values that the members of a class get unless their manifests have others, and its rules.
type ClassSpec struct {
	Parameters         map[string]string `json:"parameters,omitempty"`
	Resources          Resources         `json:"resources,omitzero"`
	Retention          Retention         `json:"retention,omitzero"` // in the first repository
	MaintenanceWindows []string          `json:"maintenanceWindows,omitempty"`
	HBA                []string          `json:"hba,omitempty"` // lines of pg_hba.conf that precede those of a member

	// Fixed has the paths at and below which a member must have the value of the class, or the default. It can
	// also have FixedSuperusers.
	Fixed []string `json:"fixed,omitempty"`
}

// Equal reports whether s and other are the same version of a class.
func (s ClassSpec) Equal(other ClassSpec) bool { return reflect.DeepEqual(s, other) }

// Values returns the spec of a cluster that has only the values of s.
func (s ClassSpec) Values() ClusterSpec {
	r := s.Retention
	return ClusterSpec{
		Parameters: s.Parameters, Resources: s.Resources, MaintenanceWindows: s.MaintenanceWindows, AddedHBA: s.HBA,
		Backup: Backup{Keep: r.Keep, KeepDays: r.KeepDays, KeepMonthly: r.KeepMonthly, KeepYearly: r.KeepYearly},
	}
}

// ClassSpecOf is the inverse of ClassSpec.Values.
func ClassSpecOf(s *ClusterSpec) ClassSpec {
	b := s.Backup
	return ClassSpec{
		Parameters: s.Parameters, Resources: s.Resources, MaintenanceWindows: s.MaintenanceWindows, HBA: s.AddedHBA,
		Retention: Retention{Keep: b.Keep, KeepDays: b.KeepDays, KeepMonthly: b.KeepMonthly, KeepYearly: b.KeepYearly},
	}
}

// Retention has the fields of Backup that say how long backups stay.
type Retention struct {
	Keep        int `json:"keep,omitempty"`
	KeepDays    int `json:"keepDays,omitempty"`
	KeepMonthly int `json:"keepMonthly,omitempty"`
	KeepYearly  int `json:"keepYearly,omitempty"`
}

// MayExpireMore reports whether r could give up a backup that earlier keeps.
func (r Retention) MayExpireMore(earlier Retention) bool {
	withDefaults := func(r Retention) Retention {
		if r.Keep == 0 && r.KeepDays == 0 {
			r.Keep, r.KeepDays = 7, 7
		}
		return r
	}

	from, to := withDefaults(earlier), withDefaults(r)
	daysReplaceNumber := earlier.Keep == 0 && to.KeepDays >= from.Keep // which was only a default, for daily backups
	return (to.Keep < from.Keep && !daysReplaceNumber) || to.KeepDays < from.KeepDays ||
		to.KeepMonthly < from.KeepMonthly || to.KeepYearly < from.KeepYearly
}

// Inheritance is what a cluster has from its class. The values are in its spec too.
type Inheritance struct {
	// From is the version of the class that the cluster follows. It is behind the class until a rollout gets here.
	From ClassSpec `json:"from"`
	// Taken has the paths of the values that the manifest has left to the class, sorted.
	Taken []string `json:"taken,omitempty"`
}

// An inheritable is a value of a class that is not in a map.
type inheritable struct {
	path  string
	equal func(a, b *ClusterSpec) bool
	copy  func(to, from *ClusterSpec)
}

func inheritableAt[T any](path string, member func(*ClusterSpec) *T) inheritable {
	return inheritable{
		path:  path,
		equal: func(a, b *ClusterSpec) bool { return reflect.DeepEqual(*member(a), *member(b)) },
		copy:  func(to, from *ClusterSpec) { *member(to) = *member(from) },
	}
}

var inheritables = []inheritable{
	inheritableAt("spec.maintenanceWindows", func(s *ClusterSpec) *[]string { return &s.MaintenanceWindows }),
	inheritableAt("spec.pgctl.backup.keep", func(s *ClusterSpec) *int { return &s.Backup.Keep }),
	inheritableAt("spec.pgctl.backup.keepDays", func(s *ClusterSpec) *int { return &s.Backup.KeepDays }),
	inheritableAt("spec.pgctl.backup.keepMonthly", func(s *ClusterSpec) *int { return &s.Backup.KeepMonthly }),
	inheritableAt("spec.pgctl.backup.keepYearly", func(s *ClusterSpec) *int { return &s.Backup.KeepYearly }),
	inheritableAt("spec.resources.limits.cpu", func(s *ClusterSpec) *int64 { return &s.Resources.CPULimit }),
	inheritableAt("spec.resources.limits.memory", func(s *ClusterSpec) *int64 { return &s.Resources.MemoryLimit }),
	inheritableAt("spec.resources.requests.cpu", func(s *ClusterSpec) *int64 { return &s.Resources.CPURequest }),
	inheritableAt("spec.resources.requests.memory", func(s *ClusterSpec) *int64 { return &s.Resources.MemoryRequest }),
}

// ClassFields returns the paths of a cluster's manifest that a class may have too.
func ClassFields() []string {
	paths := []string{ParametersField, AddedHBAField}
	for _, f := range inheritables {
		paths = append(paths, f.path)
	}
	return paths
}

// Inherit gives c the values of a class that it lacks, and records that. c must not have inherited anything yet.
func (c *Cluster) Inherit(class ClassSpec) {
	var unset ClusterSpec
	values := class.Values()
	inherited := &Inheritance{From: class}
	for _, f := range inheritables {
		if f.equal(&c.Spec, &unset) && !f.equal(&values, &unset) {
			f.copy(&c.Spec, &values)
			inherited.Taken = append(inherited.Taken, f.path)
		}
	}

	own := slices.Collect(maps.Keys(c.Spec.Parameters))
	parameters := maps.Clone(class.Parameters)
	for name := range class.Parameters {
		if slices.ContainsFunc(own, func(other string) bool { return strings.EqualFold(name, other) }) {
			delete(parameters, name)
		} else {
			inherited.Taken = append(inherited.Taken, ParametersField+"."+name)
		}
	}
	if len(parameters) > 0 {
		maps.Copy(parameters, c.Spec.Parameters)
		c.Spec.Parameters = parameters
	}

	if len(class.HBA) > 0 { // a copy of a member may have them already
		c.Spec.AddedHBA = slices.Concat(class.HBA, withoutLines(c.Spec.AddedHBA, class.HBA))
		inherited.Taken = append(inherited.Taken, AddedHBAField)
	}

	slices.Sort(inherited.Taken)
	c.Status.Inherited = inherited
}

func withoutLines(all, unwanted []string) (rest []string) {
	for _, line := range all {
		if !slices.Contains(unwanted, line) {
			rest = append(rest, line)
		}
	}
	return rest
}

// Inherits reports whether the manifest of c has left the value at a path to its class.
func (c *Cluster) Inherits(path string) bool {
	return c.Status.Inherited != nil && slices.Contains(c.Status.Inherited.Taken, path)
}

// WithoutInherited returns c without the values that it has from its class. One that has been edited since stays.
func (c *Cluster) WithoutInherited() *Cluster {
	if c.Status.Inherited == nil {
		return c
	}

	own := *c
	own.Status.Inherited = nil
	var unset ClusterSpec
	values := c.Status.Inherited.From.Values()
	for _, f := range inheritables {
		if c.Inherits(f.path) && f.equal(&c.Spec, &values) {
			f.copy(&own.Spec, &unset)
		}
	}

	own.Spec.AddedHBA = withoutLines(c.Spec.AddedHBA, values.AddedHBA)
	own.Spec.Parameters = maps.Clone(c.Spec.Parameters)
	maps.DeleteFunc(own.Spec.Parameters, func(name, value string) bool {
		isRolledBack := c.Status.Rollback != nil // to the value of an earlier version of the class
		return c.Inherits(ParametersField+"."+name) && (value == values.Parameters[name] || isRolledBack)
	})
	return &own
}

// Follows reports whether c has the given version of its class in effect.
func (c *Cluster) Follows(class ClassSpec) bool {
	return cmp.Or(c.Status.Inherited, &Inheritance{}).From.Equal(class)
}

// UserHBA returns all lines of pg_hba.conf that the manifest and the class have, in their order.
func (s *ClusterSpec) UserHBA() []string { return slices.Concat(s.AddedHBA, s.HBA) }
