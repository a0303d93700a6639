package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

const (
	// quorumLostAfter is a time without a Raft leader that no election explains.
	quorumLostAfter = 5 * time.Second
	// quorumPatience is how long a request then waits for one, in case the servers have just been started.
	quorumPatience = 2 * time.Second
)

// quorumLoss returns the value of api.HeaderNoQuorum, or "" if there is a quorum. It speaks only for this host, which
// cannot tell whether it is the one that is cut off.
func (s *server) quorumLoss() string {
	silence := min(s.Store.Age(), time.Since(s.Started))
	if silence < quorumLostAfter {
		return ""
	}
	return fmt.Sprintf("no Raft quorum: %s has not heard from a majority of the servers for %s", s.Host,
		silence.Truncate(time.Second))
}

// announcingQuorumLoss adds api.HeaderNoQuorum to the responses of next.
func (s *server) announcingQuorumLoss(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if loss := s.quorumLoss(); loss != "" {
			w.Header().Set(api.HeaderNoQuorum, loss)
		}
		next(w, r)
	}
}

// withQuorumLoss returns e, or a copy that names the lack of a quorum as its likely cause.
func (s *server) withQuorumLoss(e *model.Error) *model.Error {
	loss := s.quorumLoss()
	if loss == "" || errors.Is(e, model.ErrNoQuorum) { // another daemon has said so
		return e
	}

	explained := *e
	explained.Message = loss + " (" + e.Message + ")"
	explained.Hint = strings.TrimPrefix(e.Hint+"; see "+api.RunbookQuorum, "; ")
	return explained.WithReasons(model.ErrNoQuorum)
}

// RequireQuorum fails with model.CodeUnavailable if the quorum has been lost for a while, which spares the request in
// ctx the store's long wait for a Raft leader. It costs nothing while there is one. [Commit], [AuditRequest] and
// consistent views call it themselves.
func RequireQuorum(ctx context.Context) error {
	if s := requestInfoFrom(ctx).server; s != nil {
		return s.requireQuorum(ctx)
	}
	return nil
}

func (s *server) requireQuorum(ctx context.Context) error {
	if s.quorumLoss() == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, quorumPatience)
	defer cancel()
	if err := s.Store.Linearize(ctx); err != nil && s.quorumLoss() != "" {
		return err
	}
	return nil
}
