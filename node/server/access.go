package server

import (
	"context"
	"crypto/sha256"
	"iter"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// maxTokenStateAge is how stale the local state may be when a token authorizes more than a viewer's read.
// Beyond it, a consistent read must confirm that the token has not been revoked.
const maxTokenStateAge = 3 * time.Second

// authenticate identifies the caller by the Authorization header or, if there is none, by the client
// certificate.
func (s *server) authenticate(r *http.Request, route Route) (model.Caller, error) {
	if scheme, text, _ := strings.Cut(r.Header.Get("Authorization"), " "); scheme != "" {
		return s.authenticateToken(r, route, scheme, text)
	}
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return model.Caller{}, model.Errorf(model.CodeUnauthorized, "a token or client certificate is required").
			WithHint("run pgctl login, or pass --token, or --cert and --key")
	}
	// Unlike a token, a certificate that is installed in a browser also accompanies the requests of other sites.
	if new(http.CrossOriginProtection).Check(r) != nil {
		return model.Caller{}, &statusError{http.StatusForbidden, model.Errorf(model.CodeUnauthorized,
			"a cross-site request cannot use a client certificate")}
	}
	caller, ok := s.IdentifyCertificate(r.TLS.VerifiedChains[0][0])
	if !ok {
		return caller, &statusError{http.StatusForbidden, model.Errorf(model.CodeUnauthorized,
			"the client certificate grants no role").WithHint("use an operator or client certificate")}
	}
	return caller, nil
}

func (s *server) authenticateToken(r *http.Request, route Route, scheme, text string) (model.Caller, error) {
	state, err := s.State.State(r.Context(), false)
	if err != nil {
		return model.Caller{}, err
	}
	_, age := state.Index()
	privileged := route.Role != model.Viewer || r.Method != http.MethodGet
	confirm := age > maxTokenStateAge && privileged && !route.WithoutQuorum
	text = strings.TrimSpace(text)
	if s.People != nil && strings.EqualFold(scheme, "Bearer") && !strings.HasPrefix(text, TokenPrefix) &&
		s.People.Enabled() {
		return s.authenticatePerson(r, text, confirm)
	}
	hash := sha256.Sum256([]byte(text))
	token, ok := state.TokenOf(hash[:])
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return model.Caller{}, model.Errorf(model.CodeUnauthorized, "unknown token").
			WithHint("it was revoked or belongs to another installation; get a new one and run pgctl login")
	}
	if time.Now().After(token.Expires) {
		return model.Caller{}, model.Errorf(model.CodeUnauthorized, "token %s expired on %s", token.Name,
			token.Expires.UTC().Format(time.DateTime)).
			WithHint("get a new token from an admin and run pgctl login")
	}
	if confirm {
		if state, err = s.State.State(r.Context(), true); err != nil {
			return model.Caller{}, err
		}
		if _, ok := state.TokenOf(hash[:]); !ok {
			return model.Caller{}, model.Errorf(model.CodeUnauthorized, "token %s was revoked", token.Name)
		}
	}
	return token.Caller, nil
}

// authorize checks the caller's role and team restriction. Whether a particular cluster belongs to the team
// is enforced by visibleState.
func authorize(caller model.Caller, needed model.Role, scope Scope) error {
	if !caller.Role.Includes(needed) {
		return Forbidden("permission denied: %s has role %s, but role %s is required", caller.Name, caller.Role, needed)
	}
	if caller.Team != "" && scope == ScopeInstallation && needed != model.Viewer {
		return Forbidden("permission denied: %s is restricted to the clusters of team %s", caller.Name, caller.Team)
	}
	return nil
}

// Forbidden returns the error for an authenticated caller that lacks permission.
func Forbidden(format string, args ...any) error {
	return &statusError{http.StatusForbidden, model.Errorf(model.CodeUnauthorized, format, args...).
		WithHint("an admin can issue a suitable token with pgctl token create")}
}

// checkTeam returns an error if the caller is restricted to a team and desired belongs to another.
func checkTeam(ctx context.Context, desired *model.Cluster) error {
	if caller := CallerFrom(ctx); !MayAccess(caller, desired.Team) {
		return Forbidden("permission denied: %s is restricted to the clusters of team %s, but %s has team %q",
			caller.Name, caller.Team, desired.Name, desired.Team)
	}
	return nil
}

// visibleState returns a snapshot of the state, filtered by the caller's team.
func (s *server) visibleState(ctx context.Context, consistent bool) (State, error) {
	state, err := s.State.State(ctx, consistent)
	if caller := CallerFrom(ctx); err == nil && caller.Team != "" {
		return teamState{state, caller}, nil
	}
	return state, err
}

// teamState hides the clusters of other teams. Hosts, settings and their events remain visible.
type teamState struct {
	State
	caller model.Caller
}

func (s teamState) Cluster(name string) (*model.Cluster, bool) {
	c, ok := s.State.Cluster(name)
	return c, ok && MayAccess(s.caller, c.Team)
}

func (s teamState) Clusters() iter.Seq[*model.Cluster] {
	return func(yield func(*model.Cluster) bool) {
		for c := range s.State.Clusters() {
			if MayAccess(s.caller, c.Team) && !yield(c) {
				return
			}
		}
	}
}

func (s teamState) Leadership(cluster string) (*model.Leadership, bool) {
	if _, ok := s.Cluster(cluster); !ok {
		return nil, false
	}
	return s.State.Leadership(cluster)
}

func (s teamState) Instances(cluster string) []*model.Instance {
	var visible []*model.Instance
	for _, i := range s.State.Instances(cluster) {
		if _, ok := s.Cluster(i.Cluster); ok {
			visible = append(visible, i)
		}
	}
	return visible
}

// Events applies limit after filtering.
func (s teamState) Events(after uint64, cluster string, limit int) []model.Event {
	var visible []model.Event
	for _, e := range s.State.Events(after, cluster, math.MaxInt) {
		// The events of git sources name them, but not their team.
		if _, ok := s.Cluster(e.Cluster); ok || e.Cluster == "" && !strings.HasPrefix(e.Kind, "sync.") {
			visible = append(visible, e)
		}
	}
	if after == 0 {
		return visible[max(0, len(visible)-limit):]
	}
	for n := limit; n < len(visible); n++ {
		if visible[n].Index != visible[n-1].Index {
			return visible[:n]
		}
	}
	return visible
}
