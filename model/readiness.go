package model

import (
	"cmp"
	"slices"
)

// Readiness is what an instance has found when it last tried its next steps. The zero value has no obstacle, also
// because nothing has been tried yet.
type Readiness struct {
	// StartError is why PostgreSQL could not be started again.
	StartError string `json:"startError,omitempty"`
	// PromotionError is why the instance could neither take part in an election nor be promoted.
	PromotionError string `json:"promotionError,omitempty"`
	// ReceiverError is why it could start no new WAL receiver.
	ReceiverError string `json:"receiverError,omitempty"`
	// Logins lists the possible primaries that would not admit it for replication.
	Logins []LoginFault `json:"logins,omitempty"`

	// Networks identifies the list of client networks for which its host has looked up routes, or is 0.
	Networks uint32 `json:"networks,omitempty"`
	// Unrouted lists those of them to which it has no route, as CIDR blocks.
	Unrouted []string `json:"unrouted,omitempty"`
}

// LoginFault is a failed login to another instance of the cluster.
type LoginFault struct {
	To    Incarnation `json:"to"`
	Error string      `json:"error"`
}

// Equal reports whether r and o are the same.
func (r *Readiness) Equal(o *Readiness) bool {
	return r.StartError == o.StartError &&
		r.PromotionError == o.PromotionError &&
		r.ReceiverError == o.ReceiverError &&
		slices.Equal(r.Logins, o.Logins) &&
		r.Networks == o.Networks &&
		slices.Equal(r.Unrouted, o.Unrouted)
}

// FollowError returns why the instance could not replicate from a new primary, or "".
func (r *Readiness) FollowError(primary Incarnation) string {
	var login string
	for _, fault := range r.Logins {
		if fault.To == primary {
			login = fault.Error
		}
	}
	return cmp.Or(r.ReceiverError, login)
}

// RoutesLackedAgainst returns the client networks that the host of better has a route to and r's has not, provided that
// better lacks no route of r. A network that no host reaches, or only those of one site each, is nobody's fault.
func (r *Readiness) RoutesLackedAgainst(better *Readiness) (lacked []string) {
	if r.Networks != better.Networks {
		return nil
	}
	for _, network := range better.Unrouted {
		if !slices.Contains(r.Unrouted, network) {
			return nil
		}
	}

	for _, network := range r.Unrouted {
		if !slices.Contains(better.Unrouted, network) {
			lacked = append(lacked, network)
		}
	}
	return lacked
}
