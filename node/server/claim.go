package server

import (
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// readClaim parses the query parameters source, takeOver and keepSource, and notes them in the audit entry.
func readClaim(r *http.Request) (claim api.Claim, err error) {
	query := r.URL.Query()
	claim.Source = model.Source(query.Get("source"))
	if err := claim.Source.Check(); err != nil {
		return claim, err
	}
	if _, isGit := claim.Source.Git(); isGit && !requestInfoFrom(r.Context()).internal {
		return claim, model.Invalid("source", "only pgctl sync may act as a git source")
	}
	if claim.TakeOver, err = parseBool(query.Get("takeOver"), "takeOver"); err != nil {
		return claim, err
	}
	if claim.KeepSource, err = parseBool(query.Get("keepSource"), "keepSource"); err != nil {
		return claim, err
	}
	if claim.TakeOver && claim.KeepSource {
		return claim, model.Invalid("keepSource", "a request cannot both take a cluster over and keep its source")
	}
	if entry := &requestInfoFrom(r.Context()).entry; claim != (api.Claim{}) && entry.Detail == "" {
		SetAuditDetail(r.Context(), struct {
			Source     model.Source `json:"source,omitempty"`
			TakeOver   bool         `json:"takeOver,omitempty"`
			KeepSource bool         `json:"keepSource,omitempty"`
		}(claim))
	}
	return claim, nil
}

// claimOn returns claim with the source that c has once the request is done.
func claimOn(c *model.Cluster, claim api.Claim) api.Claim {
	if claim.KeepSource {
		claim.Source = c.Source
	}
	return claim
}

// claimedCluster returns the cluster named in the path and the request's claim on it.
func (s *server) claimedCluster(r *http.Request) (*model.Cluster, api.Claim, error) {
	claim, err := readClaim(r)
	if err != nil {
		return nil, claim, err
	}
	_, c, err := s.requestedCluster(r)
	if err != nil {
		return nil, claim, err
	}
	return c, claimOn(c, claim), nil
}
