package api

import "github.com/pgctl/pgctl/model"

// Operations is the response of GET /v1/operations.
type Operations struct {
	Meta
	Operations []model.Operation `json:"operations" output:"items"` // oldest first
	// Changed is true if a request for a scrub has started any of them or, in a dry run, would.
	Changed bool `json:"changed,omitempty"`
}

// OperationResult is the response to a request that starts, reads or cancels an operation.
type OperationResult struct {
	Meta
	// Operation has the ID 0 if none was started: in a dry run, or because the backup to delete is gone.
	Operation model.Operation `json:"operation"`
	// Changed is true if the request has started or canceled the operation or, in a dry run, would.
	Changed bool `json:"changed,omitempty"`
	// Message says why a request had nothing to change.
	Message string `json:"message,omitempty"`
}
