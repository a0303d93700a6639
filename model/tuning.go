package model

import "maps"

// IsTuned reports whether a parameter has the value that pgctl derived for it. That is no longer so once the manifest
// sets it, or after a rollback has restored another value.
func (c *Cluster) IsTuned(parameter string) bool {
	value, derived := c.Status.Tuned[parameter]
	return derived && c.Spec.Parameters[parameter] == value
}

// ExplicitParameters returns Spec.Parameters without those that pgctl derived. The caller must not modify the result.
func (c *Cluster) ExplicitParameters() map[string]string {
	if len(c.Status.Tuned) == 0 {
		return c.Spec.Parameters
	}
	explicit := maps.Clone(c.Spec.Parameters)
	maps.DeleteFunc(explicit, func(name, _ string) bool { return c.IsTuned(name) })
	if len(explicit) == 0 {
		return nil
	}
	return explicit
}
