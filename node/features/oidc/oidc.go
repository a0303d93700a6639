// Package oidc lets people use the REST API with a token of the identity provider. It serves /v1/login, and derives a
// person's role from the teams that the person belongs to.
package oidc

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/pamoauth"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const maxBody = 64 << 10

// The defaults are low because every cluster that a person logs in to sees the person's token.
var (
	memberRole = settings.Key[string]{
		Name: "oidc.member_role", Default: string(model.Viewer), Check: checkRole,
		Doc: "API role of a team member, for the clusters of that team",
	}
	superuserRole = settings.Key[string]{
		Name: "oidc.superuser_role", Default: string(model.Viewer), Check: checkRole,
		Doc: "API role of a member of postgres_superuser_teams, for the whole installation",
	}
)

// declaredSettings returns the installation settings of this package.
func declaredSettings() []settings.Declaration {
	return []settings.Declaration{memberRole, superuserRole}
}

func checkRole(role string) error {
	if !model.Role(role).Includes(model.Viewer) {
		return errors.New("must be viewer, operator or admin")
	}
	return nil
}

// Logins implements server.People.
type Logins struct {
	Store   fsm.Store
	Checker *pamoauth.Checker
}

// Enabled reports whether the API accepts the provider's tokens.
func (l Logins) Enabled() bool {
	return pamoauth.ConfigFrom(l.Store.State().SettingValue).OffersLogin()
}

// Identify checks a token and returns its owner's current rights. The role is empty for a person without a team. It
// returns CodeUnauthorized for a token that is refused, and CodeUnavailable if the check could not be completed.
func (l Logins) Identify(ctx context.Context, address, token string) (model.Caller, error) {
	person, err := l.Checker.Identify(ctx, address, token)
	if err != nil {
		return model.Caller{}, err
	}

	state := l.Store.State()
	caller := model.Caller{Name: login.PersonPrefix + person.Name}
	if teams.IsAdministrator(state, person.Name) {
		caller.Role = model.Role(superuserRole.Get(state.SettingValue))
		return caller, nil
	}
	caller.Team = strings.Join(teams.Of(state, person.Name), ",")
	if caller.Team != "" {
		caller.Role = model.Role(memberRole.Get(state.SettingValue))
	}
	return caller, nil
}

// Routes returns the routes below /login.
func (l Logins) Routes() []server.Route {
	return []server.Route{
		{Method: "GET", Path: "/login", Role: server.Anonymous, TLSOnly: true, Handler: l.methods, Doc: server.Doc{
			ID: "getLoginMethods", Summary: "Tell whether an identity provider is set", Response: login.LoginMethods{},
		}},
		{Method: "POST", Path: "/login/device", Role: server.Anonymous, TLSOnly: true, Handler: l.device, Doc: server.Doc{
			ID: "startLogin", Summary: "Start a device login at the identity provider", Response: login.DeviceLogin{},
		}},
		{Method: "POST", Path: "/login/code", Role: server.Anonymous, TLSOnly: true, Handler: l.code, Doc: server.Doc{
			ID: "startCodeLogin", Summary: "Start a login with an authorization code at the identity provider",
			Request: login.CodeLoginRequest{}, Response: login.CodeLogin{},
		}},
		{Method: "POST", Path: "/login/token", Role: server.Anonymous, TLSOnly: true, Handler: l.grant, Doc: server.Doc{
			ID: "grantToken", Summary: "Get the result of a login, or renew its token",
			Request: login.GrantRequest{}, Response: login.Grant{},
		}},
		{Method: "GET", Path: "/login/caller", Role: model.Viewer, Handler: caller, Doc: server.Doc{
			ID: "getCaller", Summary: "Get the name and rights that the credentials grant", Response: model.Caller{},
		}},
	}
}

func (l Logins) methods(w http.ResponseWriter, _ *http.Request) error {
	var methods login.LoginMethods
	if config := pamoauth.ConfigFrom(l.Store.State().SettingValue); config.OffersLogin() {
		methods = login.LoginMethods{OIDC: true, Flow: config.Flow}
	}
	return server.WriteJSON(w, api.Meta{}, methods)
}

func (l Logins) device(w http.ResponseWriter, r *http.Request) error {
	device, err := l.Checker.StartDeviceLogin(r.Context(), clientAddress(r))
	if err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	return server.WriteJSON(w, api.Meta{}, device)
}

func (l Logins) code(w http.ResponseWriter, r *http.Request) error {
	var request login.CodeLoginRequest
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	if err := server.ReadJSON(r, &request); err != nil {
		return err
	}
	started, err := l.Checker.StartCodeLogin(r.Context(), clientAddress(r), request.RedirectURI)
	if err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	return server.WriteJSON(w, api.Meta{}, started)
}

func (l Logins) grant(w http.ResponseWriter, r *http.Request) error {
	var request login.GrantRequest
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	if err := server.ReadJSON(r, &request); err != nil {
		return err
	}
	grant, err := l.Checker.Grant(r.Context(), clientAddress(r), request)
	if err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	return server.WriteJSON(w, api.Meta{}, grant)
}

func caller(w http.ResponseWriter, r *http.Request) error {
	return server.WriteJSON(w, api.Meta{}, server.CallerFrom(r.Context()))
}

func clientAddress(r *http.Request) string {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	return host
}
