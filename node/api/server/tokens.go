package server

import (
	"crypto/rand"
	"crypto/sha256"
	"net/http"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

const (
	tokenPrefix   = "pgctl_" // lets scanners for lost secrets know it
	defaultExpiry = 90 * 24 * time.Hour
	longestExpiry = 10 * 365 * 24 * time.Hour
)

// tokens lists who may ask with one.
func (s *server) tokens(w http.ResponseWriter, r *http.Request) error {
	state, err := s.state(r, "")
	if err != nil {
		return err
	}
	out := api.Tokens{Meta: meta(state), Tokens: []api.TokenEntry{}}
	for _, t := range state.Tokens() {
		out.Tokens = append(out.Tokens, api.TokenEntry{Caller: t.Caller, Created: t.Created, Expires: t.Expires})
	}
	return answer(w, out.Meta, out)
}

// createToken makes a token and shows its text, which nobody can read again.
func (s *server) createToken(w http.ResponseWriter, r *http.Request) error {
	var wish api.TokenWish
	if err := readJSON(r, &wish); err != nil {
		return err
	}
	remark(r.Context(), wish)
	expires := defaultExpiry
	if wish.Expires != "" {
		var err error
		if expires, err = api.ParseDuration(wish.Expires, "expires"); err != nil {
			return err
		}
	}
	if expires <= 0 || expires > longestExpiry {
		return model.Errorf(model.CodeInvalid, "a token is valid for ten years at most").At("expires")
	}
	text := tokenPrefix + rand.Text() + rand.Text() // 256 bits
	hash := sha256.Sum256([]byte(text))
	token := model.Token{Caller: wish.Caller, Hash: hash[:], Expires: time.Now().Add(expires).UTC().Truncate(time.Second)}
	index, err := s.Tokens.CreateToken(r.Context(), token)
	if err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	m := api.Meta{Index: index}
	return answer(w, m, api.NewToken{Meta: m, Caller: token.Caller, Expires: token.Expires, Text: text})
}

// revokeToken ends one.
func (s *server) revokeToken(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("name")
	index, err := s.Tokens.RevokeToken(r.Context(), name)
	if err != nil {
		return err
	}
	return changed(w, index, "token "+name+" is revoked")
}

// authority shows what hosts' certificates are renewed with.
func (s *server) authority(w http.ResponseWriter, _ *http.Request) error {
	certificate, err := s.CA.CA()
	if err != nil {
		return err
	}
	m := s.now()
	return answer(w, m, api.CA{Meta: m, Certificate: certificate})
}

// setCA gives the servers another one.
func (s *server) setCA(w http.ResponseWriter, r *http.Request) error {
	var next api.CAKey
	if err := readJSON(r, &next); err != nil {
		return err
	}
	index, err := s.CA.SetCA(r.Context(), next.Certificate, next.Key)
	if err != nil {
		return err
	}
	return changed(w, index, "the servers renew the hosts' certificates")
}

// revoke bars a certificate.
func (s *server) revoke(w http.ResponseWriter, r *http.Request) error {
	fingerprint := r.PathValue("fingerprint")
	index, err := s.CA.Revoke(r.Context(), fingerprint)
	if err != nil {
		return err
	}
	return changed(w, index, "the certificate "+fingerprint+" opens nothing any more")
}
