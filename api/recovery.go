package api

import "github.com/pgctl/pgctl/model"

// ReservationRequest is the body of POST /v1/reservations. Those of clusters that exist are ignored.
type ReservationRequest struct {
	Reservations []model.Reservation `json:"reservations"`
}
