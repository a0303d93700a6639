package server

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/raftstore"
)

// Store is the replicated state: a [raftstore.Store] on a server, or its replica on any other host.
type Store interface {
	State() *raftstore.State
	Apply(ctx context.Context, commands ...raftstore.Command) (raftstore.Result, error)
	Wait(ctx context.Context, index uint64, topics ...raftstore.Topic) (*raftstore.State, error)
	Encrypt(plain []byte) ([]byte, error)
	Decrypt(cipher []byte) ([]byte, error)
}

// Commit applies commands atomically with the audit entry of the request in ctx, and returns the index of the change.
// It waits for the change to reach the local state, so that a client can read its own writes.
func Commit(ctx context.Context, store Store, commands ...raftstore.Command) (uint64, error) {
	if entry, ok := ClaimAuditEntry(ctx, OutcomeDone); ok {
		commands = append(commands, raftstore.RecordAuditEntry{AuditEntry: entry})
	}
	result, err := store.Apply(ctx, commands...)
	for err == nil {
		index := store.State().Index()
		if index >= result.Index {
			break
		}
		_, err = store.Wait(ctx, index, raftstore.Everything)
	}
	return result.Index, err
}

// ReadState returns a snapshot of store that honors the query parameters consistent, index and wait, and the Meta
// for the response. The snapshot is not filtered by team. Only handlers of [Options.Routes] may call it.
func ReadState(r *http.Request, store Store) (*raftstore.State, api.Meta, error) {
	s := r.Context().Value(serverKey{}).(*server)
	awaited, err := s.requestedState(r, "")
	if err != nil {
		return nil, api.Meta{}, err
	}
	_, age := awaited.Index()
	state := store.State() // at least as new as awaited
	return state, api.Meta{Index: state.Index(), AgeMs: age.Milliseconds()}, nil
}

// ClusterStatuses returns the health of the clusters that the caller may see. Only handlers of [Options.Routes] may
// call it.
func ClusterStatuses(r *http.Request) ([]api.ClusterStatus, error) {
	s := r.Context().Value(serverKey{}).(*server)
	state, err := s.visibleState(r.Context(), false)
	if err != nil {
		return nil, err
	}
	var all []api.ClusterStatus
	for c := range state.Clusters() {
		all = append(all, s.clusterStatus(state, c))
	}
	return all, nil
}

// serverKey is the context key under which ReadState finds the server.
type serverKey struct{}

// featureHandler wraps the handler of a feature route. Features read the store directly rather than through
// visibleState, so ScopeCluster is enforced here.
func (s *server) featureHandler(route Route) HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		if route.Scope == ScopeCluster && CallerFrom(r.Context()).Team != "" {
			state, err := s.visibleState(r.Context(), false)
			if err != nil {
				return err
			}
			if _, ok := state.Cluster(r.PathValue("name")); !ok {
				return clusterNotFound(state, r.PathValue("name"))
			}
		}
		return route.Handler(w, r.WithContext(context.WithValue(r.Context(), serverKey{}, s)))
	}
}
