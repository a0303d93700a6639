//go:build !mutations

package mutation

// On always returns false without the mutations build tag, so the compiler removes the hooks.
func (ID) On() bool { return false }
