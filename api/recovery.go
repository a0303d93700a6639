package api

import "github.com/pgctl/pgctl/model"

// RecoveryRequest is the body of POST /v1/recovery: what clusters of a lost installation had besides their manifests
// and secrets. It takes effect when they are created.
type RecoveryRequest struct {
	Reservations []model.Reservation `json:"reservations,omitempty"`
	Series       []model.SeriesEntry `json:"series,omitempty"` // each must have ended
}
