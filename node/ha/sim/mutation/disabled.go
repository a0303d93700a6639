//go:build !mutations

package mutation

// On always returns false without the mutations build tag, so the compiler removes the hooks.
func (Bug) On() bool { return false }
