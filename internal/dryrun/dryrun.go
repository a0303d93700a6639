// Package dryrun marks the context of a request that is to be checked, but not carried out.
//
// The store commits nothing under such a context. Code with any other side effect must ask [Is] first. The mark does
// not leave the process, so the request of an RPC needs a field for it.
package dryrun

import "context"

type key struct{}

// With returns a context that is that of a dry run if on is true, and otherwise ctx.
func With(ctx context.Context, on bool) context.Context {
	if !on {
		return ctx
	}
	return context.WithValue(ctx, key{}, true)
}

// Is reports whether ctx is that of a dry run.
func Is(ctx context.Context) bool { return ctx.Value(key{}) != nil }
