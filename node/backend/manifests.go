package backend

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
)

// parseTimeout limits the parameter validation for one manifest file.
const parseTimeout = 10 * time.Second

// readDocuments parses the manifest in the body of r. It returns the classes in that only for a dry run.
func (h *handlers) readDocuments(r *http.Request, dryRun bool) ([]manifest.Document, []model.Class, error) {
	body, err := server.ReadBody(r)
	if err != nil {
		return nil, nil, err
	}

	name := fileName(r.URL.Query().Get("file"))
	options := h.parseOptions(r.Context())
	options.ExpectClasses = dryRun
	documents, err := manifest.Parse(name, body, options)
	if err != nil {
		return nil, nil, asModelError(model.CodeInvalid, err)
	}
	if len(documents) == 0 {
		return nil, nil, model.Errorf(model.CodeInvalid, "the manifest contains no clusters")
	}
	if !dryRun || !slices.Contains(manifest.Kinds(body), manifest.KindClass) {
		return documents, nil, nil
	}

	classes, err := manifest.ParseClasses(name, body)
	if err != nil {
		return nil, nil, asModelError(model.CodeInvalid, err)
	}
	return documents, classes, nil
}

// parseOptions has PostgreSQL check the parameters, for at most parseTimeout in all.
func (h *handlers) parseOptions(ctx context.Context) manifest.Options {
	deadline := time.Now().Add(parseTimeout)
	check := func(version int, parameters map[string]string) []model.Error {
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		problems := h.Parameters.validate(ctx, version, parameters).Problems
		for i, p := range problems { // the parser prepends the manifest path
			if field := strings.TrimPrefix(p.Field, "parameters."); field != "" {
				problems[i].Field = field
			}
		}
		return problems
	}

	return manifest.Options{
		CheckParameters: check,
		DefaultVersion:  func(c *model.Cluster) int { return defaultVersion(h.Store.State(), c) },
	}
}

// warningsOf describes the fields of d that pgctl ignores.
func warningsOf(d manifest.Document) (warnings []string) {
	for _, w := range d.Warnings {
		warnings = append(warnings, w.String())
	}
	return warnings
}

// fileName returns the client's name for a manifest, or "manifest" if that name is unsafe to print.
func fileName(name string) string {
	if name == "" || len(name) > 1024 || !strings.ContainsFunc(name, unicode.IsPrint) ||
		strings.ContainsFunc(name, unicode.IsControl) {
		return "manifest"
	}
	return name
}

// asModelError is like model.AsError, but gives code to an error that has none.
func asModelError(code model.Code, err error) *model.Error {
	if _, ok := errors.AsType[*model.Error](err); ok {
		return model.AsError(err)
	}
	return model.Errorf(code, "%w", err)
}
