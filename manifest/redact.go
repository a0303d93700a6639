package manifest

import (
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
)

// Redact returns a shallow copy of c with likely secrets in parameters, pg_hba lines and the mask of a clone replaced
// by redact.Hidden, both in the spec and wherever the status keeps a part of an earlier or later spec.
func Redact(c *model.Cluster) *model.Cluster {
	redacted := *c
	redacted.Spec = redactSpec(c.Spec)
	status := &redacted.Status
	status.Data.Origin = redactOrigin(status.Data.Origin)

	if status.Upgrade != nil {
		status.Upgrade = new(*status.Upgrade)
		status.Upgrade.Parameters = redactParameters(status.Upgrade.Parameters)
	}
	if status.Inherited != nil {
		status.Inherited = new(*status.Inherited)
		status.Inherited.From = RedactClass(status.Inherited.From)
	}
	if status.Restore != nil {
		status.Restore = new(*status.Restore)
		status.Restore.Origin = redactOrigin(status.Restore.Origin)
	}

	status.Replaced = slices.Clone(status.Replaced)
	for i := range status.Replaced {
		generation := &status.Replaced[i]
		generation.Data.Origin = redactOrigin(generation.Data.Origin)
		generation.Parameters = redactParameters(generation.Parameters)
	}
	return &redacted
}

func redactSpec(spec model.ClusterSpec) model.ClusterSpec {
	spec.Parameters = redactParameters(spec.Parameters)
	spec.Pooler.Parameters = redactParameters(spec.Pooler.Parameters)
	spec.Clone = redactClone(spec.Clone)
	spec.ArchiveCommand = redact.Command(spec.ArchiveCommand)

	spec.DatabaseOptions = maps.Clone(spec.DatabaseOptions)
	for name, options := range spec.DatabaseOptions {
		options.Settings = redactParameters(options.Settings)
		spec.DatabaseOptions[name] = options
	}
	spec.RoleOptions = maps.Clone(spec.RoleOptions)
	for name, options := range spec.RoleOptions {
		options.Settings = redactParameters(options.Settings)
		spec.RoleOptions[name] = options
	}

	spec.HBA = redactHBA(spec.HBA)
	spec.AddedHBA = redactHBA(spec.AddedHBA)
	return spec
}

func redactParameters(parameters map[string]string) map[string]string {
	redacted := maps.Clone(parameters)
	for name, value := range parameters {
		redacted[name] = redact.Parameter(name, value)
	}
	return redacted
}

func redactOrigin(origin *model.Origin) *model.Origin {
	if origin == nil {
		return nil
	}
	redacted := *origin
	redacted.Clone = redactClone(origin.Clone)
	return &redacted
}

func redactClone(clone model.Clone) model.Clone {
	if clone.Mask != "" {
		clone.Mask = redact.Hidden
	}
	return clone
}

// IsRedacted reports whether Redact has hidden anything in the spec of c.
func IsRedacted(c *model.Cluster) bool {
	hidden := func(s string) bool { return strings.Contains(s, redact.Hidden) }
	values := slices.Collect(maps.Values(c.Spec.Parameters))
	for _, settings := range c.Spec.SessionDefaults() {
		values = slices.AppendSeq(values, maps.Values(settings))
	}
	return slices.ContainsFunc(c.Spec.UserHBA(), hidden) || c.Spec.Clone.Mask == redact.Hidden ||
		hidden(c.Spec.ArchiveCommand) || slices.ContainsFunc(values, hidden)
}

// redactValue hides the value at a path of a manifest if it is a secret parameter, to keep it out of plans, logs and
// events.
func redactValue(path, value string) string {
	for _, field := range []string{".parameters.", ".settings."} {
		if _, name, isParameter := strings.Cut(path, field); isParameter {
			return redact.Parameter(name, value)
		}
	}
	return value
}
