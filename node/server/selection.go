package server

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/selector"
)

// SelectorDoc is the entry of Doc.Params for a route that calls [Select].
const SelectorDoc = api.SelectorParam + ": only the clusters that match this Kubernetes label selector, which also " +
	"knows the keys name, team, class, version and health; not found if none would match whatever its health"

// Select narrows view to the clusters that the request's selector matches now, if it has one. It fails like
// [selector.Parse] and [selector.Selector.Select].
func Select(w http.ResponseWriter, r *http.Request, view View) (View, error) {
	texts, given := r.URL.Query()[api.SelectorParam]
	if !given {
		return view, nil
	}

	view, err := view.Narrowed(r.Context(), strings.Join(texts, ","))
	if err == nil {
		w.Header().Set(api.HeaderSelected, strconv.Itoa(len(view.selected)))
	}
	return view, err
}

// Narrowed is like [Select] for a selector that is not in the query. ctx must be that of a request.
func (v View) Narrowed(ctx context.Context, text string) (View, error) {
	s, err := selector.Parse(text)
	if err != nil {
		return v, err
	}
	healthOf := func(names []string) map[string]api.Level {
		return requestInfoFrom(ctx).server.HealthOf(ctx, v.State, names)
	}
	names, err := s.Select(slices.Collect(v.Clusters()), healthOf)
	if err != nil {
		return v, err
	}

	v.selected = map[string]bool{}
	for _, name := range names {
		v.selected[name] = true
	}
	return v, nil
}

// WithSelection is like [WithView] for a route with [SelectorDoc].
func WithSelection(handle func(http.ResponseWriter, *http.Request, View) error) HandlerFunc {
	return WithView(func(w http.ResponseWriter, r *http.Request, view View) error {
		view, err := Select(w, r, view)
		if err != nil {
			return err
		}
		return handle(w, r, view)
	})
}

// IsNarrowed reports whether a selector applies to v. What belongs to no cluster is then to be left out.
func (v View) IsNarrowed() bool { return v.selected != nil }

// Selects reports whether the named cluster passes the selector of v, if there is one. It says nothing about access.
func (v View) Selects(cluster string) bool { return !v.IsNarrowed() || v.selected[cluster] }

// SelectedAs returns v with the clusters that were selected in an earlier view.
func (v View) SelectedAs(earlier View) View {
	v.selected = earlier.selected
	return v
}
