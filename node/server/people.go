package server

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// TokenPrefix starts every API token. It lets secret scanners recognize a leaked one, and keeps it from being sent to
// the identity provider.
const TokenPrefix = "pgctl_"

// People authenticates the tokens of an identity provider.
type People interface {
	Enabled() bool
	// Identify returns the owner of a token from the client at source. The role is empty if the person has none.
	Identify(ctx context.Context, source, token string) (model.Caller, error)
}

// MayAccess reports whether caller may see the clusters of a team. The Team of a person lists several, separated by
// commas, so code that compares it with one team errs on the side of refusing.
func MayAccess(caller model.Caller, team string) bool {
	return caller.Team == "" || slices.Contains(strings.Split(caller.Team, ","), team)
}

// authenticatePerson reads the state consistently if confirm is set, so that someone who has left a team is refused.
func (s *server) authenticatePerson(r *http.Request, token string, confirm bool) (model.Caller, error) {
	caller, err := s.People.Identify(r.Context(), clientAddress(r), token)
	if err == nil && confirm {
		if _, err = s.view(r.Context(), true); err == nil {
			caller, err = s.People.Identify(r.Context(), clientAddress(r), token)
		}
	}

	if model.CodeOf(err) == model.CodeUnauthorized {
		return caller, model.AsError(err).WithHint("sign in again, or run pgctl context login --oidc")
	}
	if err == nil && caller.Role == "" {
		err = &statusError{http.StatusForbidden, model.Errorf(model.CodeUnauthorized,
			"permission denied: %s is not a member of any team", caller.Name).
			WithHint("pgctl access team list shows the members that pgctl knows")}
	}
	return caller, err
}
