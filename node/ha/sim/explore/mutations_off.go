//go:build !mutations

package explore

// mutationEnabled always returns false without the mutations build tag.
func mutationEnabled() bool { return false }
