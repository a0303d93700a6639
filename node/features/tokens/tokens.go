// Package tokens implements /v1/tokens, which creates, lists and revokes bearer tokens for the REST API. Only the
// SHA-256 hash of a token is stored.
package tokens

import (
	"crypto/rand"
	"crypto/sha256"
	"net/http"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	defaultValidity = 90 * 24 * time.Hour
	maxValidity     = 10 * 365 * 24 * time.Hour
)

// Routes returns the routes that manage the tokens in store.
func Routes(store server.Store) []server.Route {
	h := handlers{store}
	return []server.Route{
		{Method: "GET", Path: "/tokens", Role: model.Admin, Handler: h.list, Doc: server.Doc{
			ID: "listTokens", Summary: "List API tokens", Blocking: true, Response: api.Tokens{},
		}},
		{Method: "POST", Path: "/tokens", Role: model.Admin, Handler: h.create, Doc: server.Doc{
			ID: "createToken", Summary: "Create an API token", Request: api.TokenRequest{}, Response: api.NewToken{},
		}},
		{Method: "DELETE", Path: "/tokens/{name}", Role: model.Admin, Handler: h.revoke, Doc: server.Doc{
			ID: "revokeToken", Summary: "Revoke an API token", Response: api.ChangeResult{},
		}},
	}
}

type handlers struct {
	store server.Store
}

func (h handlers) list(w http.ResponseWriter, r *http.Request) error {
	state, meta, err := server.ReadState(r, h.store)
	if err != nil {
		return err
	}
	out := api.Tokens{Meta: meta, Tokens: []api.TokenEntry{}}
	for t := range state.Tokens() {
		out.Tokens = append(out.Tokens, api.TokenEntry{Caller: t.Caller, Created: t.Created, Expires: t.Expires})
	}
	return server.WriteJSON(w, meta, out)
}

// create generates a token. The response is the only place where its text ever appears.
func (h handlers) create(w http.ResponseWriter, r *http.Request) error {
	var request api.TokenRequest
	if err := server.ReadJSON(r, &request); err != nil {
		return err
	}
	server.SetAuditDetail(r.Context(), request)
	validity, err := parseValidity(request.Expires)
	if err != nil {
		return err
	}
	text := server.TokenPrefix + rand.Text() + rand.Text() // at least 256 random bits
	hash := sha256.Sum256([]byte(text))
	expires := time.Now().Add(validity).UTC().Truncate(time.Second)
	token := model.Token{Caller: request.Caller, Hash: hash[:], Expires: expires}
	index, err := server.Commit(r.Context(), h.store, raftstore.CreateToken{Token: token})
	if err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	meta := api.Meta{Index: index}
	return server.WriteJSON(w, meta, api.NewToken{Meta: meta, Caller: token.Caller, Expires: expires, Text: text})
}

func (h handlers) revoke(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("name")
	index, err := server.Commit(r.Context(), h.store, raftstore.RevokeToken{Name: name})
	if err != nil {
		return err
	}
	return server.WriteChanged(w, index, "token "+name+" is revoked")
}

func parseValidity(text string) (time.Duration, error) {
	if text == "" {
		return defaultValidity, nil
	}
	validity, err := api.ParseDuration(text, "expires")
	if err != nil {
		return 0, err
	}
	if validity <= 0 || validity > maxValidity {
		return 0, model.Errorf(model.CodeInvalid, "token validity must be positive and at most 10 years").At("expires")
	}
	return validity, nil
}
