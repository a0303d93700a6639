package server

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/model"
)

// DryRunDoc in Doc.Params gives a route dry runs. [Commit] then only tries its commands, and the request is not
// audited. The handler must ask [dryrun.Is] before any other side effect.
const DryRunDoc = "dryRun=true: run all checks, but change nothing"

// ReadDryRun returns r with the context of a dry run, if it asks for one. It fails with model.CodeInvalid if doc lacks
// that parameter, since the handler might then make the change.
func ReadDryRun(r *http.Request, doc Doc) (*http.Request, error) {
	query := r.URL.Query()
	if r.Method == http.MethodGet || !query.Has("dryRun") {
		return r, nil
	}
	if !slices.ContainsFunc(doc.Params, func(param string) bool { return strings.HasPrefix(param, "dryRun=") }) {
		return nil, model.Invalid("dryRun", "this route has no such query parameter; nothing was changed")
	}
	if query.Get("dryRun") == "" {
		return nil, model.Invalid("dryRun", "must be true or false")
	}

	on, err := ParseBool(query.Get("dryRun"), "dryRun")
	return r.WithContext(dryrun.With(r.Context(), on)), err
}

// LatestCluster is like [ReadCluster] with a consistent view. Only that can show that a request has nothing to change.
func LatestCluster(r *http.Request) (View, *model.Cluster, error) {
	if _, err := CurrentView(r.Context(), true); err != nil {
		return View{}, nil, err
	}
	return ReadCluster(r)
}

// WriteResult sends out as of a store index. Only a dry run has a plan, and it claims no change and no new operation.
// WriteResult never fails; the result is for handlers to return.
func WriteResult(w http.ResponseWriter, r *http.Request, index uint64, out api.ChangeResult) error {
	switch {
	case !out.Changed:
		SetUnchanged(r.Context())
	case dryrun.Is(r.Context()):
		out.Message = "the request has passed its checks; this dry run has changed nothing"
		out.Operation = 0
	default:
		out.Plan = nil
	}

	out.Meta = api.Meta{Index: index}
	return WriteJSON(w, out.Meta, out)
}

// WriteUnchanged is [WriteResult] for a request whose state already holds in view, which must be consistent.
func WriteUnchanged(w http.ResponseWriter, r *http.Request, view View, message string) error {
	return WriteResult(w, r, view.Meta.Index, api.ChangeResult{Message: message})
}

// Gone says that there is no object of a kind with that name, and names a similar one. The caller of the request must
// be allowed to see all of existing.
func Gone(kind, name string, existing []string) string {
	message := fmt.Sprintf("there is no %s %.80q", kind, name)
	if near := model.Nearest(name, existing); near != "" {
		message += "; did you mean " + near + "?"
	}
	return message
}
