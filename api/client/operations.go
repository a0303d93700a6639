package client

import (
	"context"
	"fmt"
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Operations returns the active and recent operations of a cluster, or of all if name is "".
func (c *Client) Operations(ctx context.Context, name string, options ReadOptions) (api.Operations, error) {
	var out api.Operations
	query := options.query()
	query.Set("cluster", name)
	return out, c.get(ctx, "/operations", query, &out)
}

// Operation returns one operation.
func (c *Client) Operation(ctx context.Context, id model.OperationID, options ReadOptions) (model.Operation, error) {
	var out api.OperationResult
	err := c.get(ctx, fmt.Sprint("/operations/", id), options.query(), &out)
	return out.Operation, err
}

// CancelOperation cancels an operation. It fails with model.CodeRefused if that is no longer possible.
func (c *Client) CancelOperation(ctx context.Context, id model.OperationID) (model.Operation, error) {
	var out api.OperationResult
	err := c.call(ctx, request{method: http.MethodPost, path: fmt.Sprint("/operations/", id, "/cancel")}, &out)
	return out.Operation, err
}
