package server

import (
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// getCA returns the certificate of the intermediate CA that signs host certificates.
func (s *server) getCA(w http.ResponseWriter, _ *http.Request) error {
	certificate, err := s.CA.CA()
	if err != nil {
		return err
	}
	m := s.currentMeta()
	return WriteJSON(w, m, api.CA{Meta: m, Certificate: certificate})
}

func (s *server) setCA(w http.ResponseWriter, r *http.Request) error {
	var next api.CAKey
	if err := ReadJSON(r, &next); err != nil {
		return err
	}
	index, err := s.CA.SetCA(r.Context(), next.Certificate, next.Key)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "host CA stored; the servers now renew host certificates")
}

func (s *server) revokeCertificate(w http.ResponseWriter, r *http.Request) error {
	fingerprint := r.PathValue("fingerprint")
	index, err := s.CA.Revoke(r.Context(), fingerprint)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "certificate "+fingerprint+" is revoked")
}
