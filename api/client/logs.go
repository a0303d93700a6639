package client

import (
	"context"
	"net/url"
	"strconv"

	"github.com/pgctl/pgctl/api"
)

// LogQuery selects log entries. Without Since and After, it selects the most recent ones.
type LogQuery struct {
	Instance string // empty: all instances of the cluster
	Since    string // an RFC 3339 time, or a duration before now such as 10m
	After    string // the Cursor of an earlier response; takes precedence over Since
	Grep     string // regular expression in RE2 syntax
	Severity string // lowest severity, such as warning
	Limit    int    // 0 selects the server's default
}

// Logs returns one page of the merged PostgreSQL logs of a cluster.
func (c *Client) Logs(ctx context.Context, cluster string, q LogQuery) (api.Logs, error) {
	query := url.Values{}
	for name, value := range map[string]string{
		"instance": q.Instance, "since": q.Since, "after": q.After, "grep": q.Grep, "severity": q.Severity,
	} {
		if value != "" {
			query.Set(name, value)
		}
	}
	if q.Limit != 0 {
		query.Set("limit", strconv.Itoa(q.Limit))
	}
	return get[api.Logs](ctx, c, "/clusters/"+url.PathEscape(cluster)+"/logs", query)
}
