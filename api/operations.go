package api

import "github.com/pgctl/pgctl/model"

// Operations is the response of GET /v1/operations.
type Operations struct {
	Meta
	Operations []model.Operation `json:"operations"` // oldest first
}

// OperationResult is the response to a request that starts, reads or cancels an operation.
type OperationResult struct {
	Meta
	Operation model.Operation `json:"operation"`
}
