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
	query := options.query()
	query.Set("cluster", name)
	return get[api.Operations](ctx, c, "/operations", query)
}

// Operation returns one operation.
func (c *Client) Operation(ctx context.Context, id model.OperationID, options ReadOptions) (model.Operation, error) {
	out, err := get[api.OperationResult](ctx, c, fmt.Sprint("/operations/", id), options.query())
	return out.Operation, err
}

// CancelOperation cancels an operation. It fails with model.CodeRefused if that is no longer possible.
func (c *Client) CancelOperation(ctx context.Context, id model.OperationID) (model.Operation, error) {
	r := request{method: http.MethodPost, path: fmt.Sprint("/operations/", id, "/cancel")}
	out, err := call[api.OperationResult](ctx, c, r)
	return out.Operation, err
}
