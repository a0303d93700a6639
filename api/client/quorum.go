package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

type noQuorumKey struct{}

// OnNoQuorum returns a context whose calls pass api.HeaderNoQuorum to warn when a daemon answers without a Raft quorum.
// A call that fails with model.CodeUnavailable does not, since its error says so. warn may be called concurrently.
func OnNoQuorum(ctx context.Context, warn func(message string)) context.Context {
	return context.WithValue(ctx, noQuorumKey{}, warn)
}

func reportNoQuorum(ctx context.Context, response *http.Response) {
	warn, ok := ctx.Value(noQuorumKey{}).(func(string))
	message := response.Header.Get(api.HeaderNoQuorum)
	if ok && message != "" && response.StatusCode != http.StatusServiceUnavailable {
		warn(message)
	}
}
