package client

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/pgctl/pgctl/api"
)

// Databases returns all those of a cluster. It fails with model.CodeUnavailable unless the primary answers.
func (c *Client) Databases(ctx context.Context, name string) (all api.Databases, err error) {
	at := map[string]int{} // index in all.Databases, by name
	err = eachPage(func(query url.Values) (*api.InventoryPage, error) {
		page, err := get[api.Databases](ctx, c, clusterPath(name, "/databases"), query)
		for _, d := range page.Databases {
			if n, seen := at[d.Name]; seen {
				all.Databases[n].Access = append(all.Databases[n].Access, d.Access...)
				all.Databases[n].Problem = cmp.Or(all.Databases[n].Problem, d.Problem)
			} else {
				at[d.Name] = len(all.Databases)
				all.Databases = append(all.Databases, d)
			}
		}

		all.Cluster = page.Cluster
		all.Truncated = page.Truncated
		all.ClientsProblem = cmp.Or(all.ClientsProblem, page.ClientsProblem)
		return page.Next, err
	})
	return all, err
}

// Roles returns all those of a cluster. It fails like Databases.
func (c *Client) Roles(ctx context.Context, name string) (all api.Roles, err error) {
	at := map[string]int{} // index in all.Roles, by name
	err = eachPage(func(query url.Values) (*api.InventoryPage, error) {
		page, err := get[api.Roles](ctx, c, clusterPath(name, "/roles"), query)
		for _, r := range page.Roles {
			if n, seen := at[r.Name]; seen {
				all.Roles[n].Access = append(all.Roles[n].Access, r.Access...)
			} else {
				at[r.Name] = len(all.Roles)
				all.Roles = append(all.Roles, r)
			}
		}
		for _, d := range page.Unexamined {
			if !slices.Contains(all.Unexamined, d) {
				all.Unexamined = append(all.Unexamined, d)
			}
		}

		all.Cluster = page.Cluster
		all.Truncated = page.Truncated
		all.ClientsProblem = cmp.Or(all.ClientsProblem, page.ClientsProblem)
		return page.Next, err
	})
	return all, err
}

// eachPage calls read with the query of each page, until that returns no further page. A page can come again if a name
// is not valid UTF-8; the last one then remains truncated.
func eachPage(read func(url.Values) (next *api.InventoryPage, _ error)) error {
	seen := map[api.InventoryPage]bool{}
	for page := new(api.InventoryPage); page != nil && !seen[*page]; {
		seen[*page] = true
		next, err := read(page.Query())
		if err != nil {
			return err
		}
		page = next
	}
	return nil
}

// Deviations lists how a cluster differs from its class and its manifest. It fails like Databases.
func (c *Client) Deviations(ctx context.Context, name string) (api.Deviations, error) {
	return get[api.Deviations](ctx, c, clusterPath(name, "/deviations"), nil)
}

// Query runs a read-only statement on the primary of a cluster. It fails with model.CodeInvalid if the statement does.
func (c *Client) Query(ctx context.Context, name string, in api.QueryRequest) (api.QueryResult, error) {
	return call[api.QueryResult](ctx, c, request{method: http.MethodPost, path: clusterPath(name, "/query"), value: in})
}
