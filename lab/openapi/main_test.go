package main

import (
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
)

// bodies holds valid requests, by operation. The others are sent without a body, and may fail.
var bodies = map[string]string{
	"apply":              apitest.Manifest("blog", 1),
	"approveHost":        `{"dataCenter":"a"}`,
	"convert":            apitest.Manifest("blog", 1),
	"createToken":        `{"name":"ci","role":"viewer"}`,
	"putSecrets":         `{"secrets":[{"name":"s3","data":{"key":"AAAA"}}]}`,
	"putSetting":         `4`,
	"requestMaintenance": `{"action":"pause"}`,
}

// The document is valid OpenAPI, and the real handlers respond as it says. scripts/lint checks that it is the one that
// daemons serve.
func TestDocument(t *testing.T) {
	text, err := generate("../..", routes())
	if err != nil {
		t.Fatal(err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(text)
	if err != nil {
		t.Fatal(err)
	}
	if err := doc.Validate(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, schema := range doc.Components.Schemas { // clients must expect new fields, but this version has none
		schema.Value.AdditionalProperties.Has = new(false)
	}

	handler := server.New(apitest.New(t).Options())
	names := strings.NewReplacer("/hosts/{name}", "/hosts/db3", "/tokens/{name}", "/tokens/ci", "/secrets/{name}",
		"/secrets/s3", "{name}", "shop", "{user}", "app", "{key}", "workers", "{id}", "1")
	all, order := routes(), []string{"POST", "PUT", "GET", "DELETE"} // so that the lists are not empty
	slices.SortStableFunc(all, func(a, b server.Route) int {
		return cmp.Compare(slices.Index(order, a.Method), slices.Index(order, b.Method))
	})
	succeeded := 0
	for _, r := range all {
		if r.TLSOnly || r.Doc.ID == "getMetrics" || r.Doc.ID == "getLogs" { // they need a provider or a daemon
			continue
		}
		path := api.Prefix + names.Replace(r.Path)
		w := apitest.Do(handler, r.Method, path, bodies[r.Doc.ID])
		if w.Code == http.StatusOK {
			succeeded++
		}
		operation := doc.Paths.Value(r.Path).GetOperation(r.Method)
		err := openapi3filter.ValidateResponse(t.Context(), &openapi3filter.ResponseValidationInput{
			RequestValidationInput: &openapi3filter.RequestValidationInput{
				Request: httptest.NewRequest(r.Method, path, nil), Route: &routers.Route{Spec: doc, Operation: operation},
			},
			Status: w.Code, Header: w.Header(), Body: io.NopCloser(w.Body),
			Options: &openapi3filter.Options{ExcludeResponseBody: r.Path == "/openapi.yaml"}, // it would be parsed
		})
		if err != nil {
			t.Errorf("%s %s: %d: %v", r.Method, path, w.Code, err)
		}
	}
	if succeeded < len(all)/3 {
		t.Errorf("only %d of %d requests succeeded", succeeded, len(all))
	}
}

func TestRouteWithoutSummary(t *testing.T) {
	all := routes()
	all[0].Doc.Summary = ""
	if _, err := generate("../..", all); err == nil || !strings.Contains(err.Error(), all[0].Path+" needs a Doc") {
		t.Errorf("got %v, want an error that names the route", err)
	}
}
