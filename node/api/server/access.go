package server

import (
	"context"
	"crypto/sha256"
	"iter"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// maxTokenStateAge is how old this daemon's state may be when a token does more than to read: it may have been revoked since.
const maxTokenStateAge = 3 * time.Second

// authenticate finds out who asks: by a token, or else by the certificate of the connection.
func (s *server) authenticate(r *http.Request, route Route) (model.Caller, error) {
	if scheme, text, _ := strings.Cut(r.Header.Get("Authorization"), " "); scheme != "" {
		return s.authenticateToken(r, route, scheme, text)
	}
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return model.Caller{}, model.Errorf(model.CodeUnauthorized, "this needs a token or a client certificate").
			WithHint("pgctl login makes a context with one; or name files: --token, or --cert and --key")
	}
	caller, ok := s.Bearer(r.TLS.VerifiedChains[0][0])
	if !ok {
		return caller, &statusError{http.StatusForbidden, model.Errorf(model.CodeUnauthorized,
			"your certificate states no role").WithHint("an operator's or a client's does")}
	}
	return caller, nil
}

// authenticateToken finds whose token it is.
func (s *server) authenticateToken(r *http.Request, route Route, scheme, text string) (model.Caller, error) {
	state, err := s.State.State(r.Context(), false)
	if err != nil {
		return model.Caller{}, err
	}
	hash := sha256.Sum256([]byte(strings.TrimSpace(text)))
	token, ok := state.TokenOf(hash[:])
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return model.Caller{}, model.Errorf(model.CodeUnauthorized, "this token is not known here").
			WithHint("it was revoked, or is of another installation: ask an admin for a new one, then pgctl login")
	}
	if time.Now().After(token.Expires) {
		return model.Caller{}, model.Errorf(model.CodeUnauthorized, "the token %s expired on %s", token.Name, token.Expires.UTC().Format(time.DateTime)).
			WithHint("ask an admin for a new one, then pgctl login")
	}
	privileged := route.Role != model.Viewer || r.Method != http.MethodGet
	if _, age := state.Index(); age > maxTokenStateAge && privileged && !route.WithoutQuorum {
		if state, err = s.State.State(r.Context(), true); err != nil {
			return model.Caller{}, err
		}
		if _, ok := state.TokenOf(hash[:]); !ok {
			return model.Caller{}, model.Errorf(model.CodeUnauthorized, "the token %s was revoked", token.Name)
		}
	}
	return token.Caller, nil
}

// authorize says whether somebody may have what a route gives. Whoever is limited to a team changes nothing that is not of
// a cluster; that it is one of the team's shows in the state that the handlers get (see picture).
func authorize(caller model.Caller, needed model.Role, scope Scope) error {
	if !caller.Role.Includes(needed) {
		return forbidden("%s is a %s and may not do this: it needs the role %s", caller.Name, caller.Role, needed)
	}
	if caller.Team != "" && scope == ScopeInstallation && needed != model.Viewer {
		return forbidden("%s may change clusters of team %s, and nothing else", caller.Name, caller.Team)
	}
	return nil
}

func forbidden(format string, args ...any) error {
	return &statusError{http.StatusForbidden, model.Errorf(model.CodeUnauthorized, format, args...).
		WithHint("ask an admin: pgctl token create makes a token with a role")}
}

// checkTeam refuses to declare a cluster of another team than the caller's.
func checkTeam(ctx context.Context, desired *model.Cluster) error {
	if caller := CallerFrom(ctx); caller.Team != "" && desired.Team != caller.Team {
		return forbidden("%s may declare clusters of team %s, and %s is to be of team %q", caller.Name, caller.Team, desired.Name, desired.Team)
	}
	return nil
}

// visibleState is the state as the caller may see it.
func (s *server) visibleState(ctx context.Context, consistent bool) (State, error) {
	state, err := s.State.State(ctx, consistent)
	if caller := CallerFrom(ctx); err == nil && caller.Team != "" {
		return teamState{state, caller.Team}, nil
	}
	return state, err
}

// teamState shows the clusters of one team, as if there were no others; hosts and settings are everybody's.
type teamState struct {
	State
	team string
}

// Cluster finds one of the team's.
func (s teamState) Cluster(name string) (*model.Cluster, bool) {
	c, ok := s.State.Cluster(name)
	return c, ok && c.Team == s.team
}

// Clusters are the team's.
func (s teamState) Clusters() iter.Seq[*model.Cluster] {
	return func(yield func(*model.Cluster) bool) {
		for c := range s.State.Clusters() {
			if c.Team == s.team && !yield(c) {
				return
			}
		}
	}
}

// Leadership is that of a cluster of the team.
func (s teamState) Leadership(cluster string) (*model.Leadership, bool) {
	if _, ok := s.Cluster(cluster); !ok {
		return nil, false
	}
	return s.State.Leadership(cluster)
}

// Instances are those of the team's clusters.
func (s teamState) Instances(cluster string) []*model.Instance {
	var visible []*model.Instance
	for _, i := range s.State.Instances(cluster) {
		if _, ok := s.Cluster(i.Cluster); ok {
			visible = append(visible, i)
		}
	}
	return visible
}

// Events are those of the team's clusters, and of none.
func (s teamState) Events(after uint64, cluster string, limit int) []model.Event {
	var visible []model.Event
	for _, e := range s.State.Events(after, cluster, math.MaxInt) {
		if _, ok := s.Cluster(e.Cluster); ok || e.Cluster == "" {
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
