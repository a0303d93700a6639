package api

import "github.com/pgctl/pgctl/model"

// GitSources is the response to GET /v1/git-sources.
type GitSources struct {
	Meta
	Sources []model.GitSync `json:"sources"` // sorted by name
}

// GitSource is the response to a request about one git source. After a dry run, its status is the plan.
type GitSource struct {
	Meta
	model.GitSync
	// Changed is true if the request has added or reconfigured the source or, in a dry run, would.
	Changed bool `json:"changed,omitempty"`
}

// GitSourceRequest is the body of POST /v1/git-sources.
type GitSourceRequest struct {
	Config  model.GitConfig `json:"config"`
	Replace bool            `json:"replace,omitempty"` // allow a source of that name to exist
	GitRunRequest
}

// GitRunRequest is the body of POST /v1/git-sources/{name}/run.
type GitRunRequest struct {
	model.GitRun
	DryRun bool `json:"dryRun,omitempty"` // fetch and plan, but change nothing
}

// GitPreviewRequest is the body of POST /v1/git-sources/{name}/preview.
type GitPreviewRequest struct {
	Files []GitPreviewFile `json:"files"` // all manifests in the directory of the source; what they lack counts as removed
}

// GitPreviewFile is a file that is not committed yet.
type GitPreviewFile struct {
	Path string `json:"path"` // relative to the directory of the source
	Data []byte `json:"data"`
}
