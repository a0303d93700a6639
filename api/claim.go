package api

import (
	"net/url"

	"github.com/pgctl/pgctl/model"
)

// Claim states on behalf of which source a request changes, deletes or undeletes clusters. The zero value is a manual
// request, which fails with model.CodeConflict for a cluster of any other source.
type Claim struct {
	Source   model.ManifestSource
	TakeOver bool // a cluster of another source passes to Source
	// KeepSource changes a cluster of any source and leaves it with that source, which sees the change as drift.
	KeepSource bool
}

// Query returns c as query parameters.
func (c Claim) Query() url.Values {
	q := url.Values{}
	if c.Source != model.Manual {
		q.Set("source", string(c.Source))
	}
	if c.TakeOver {
		q.Set("takeOver", "true")
	}
	if c.KeepSource {
		q.Set("keepSource", "true")
	}
	return q
}
