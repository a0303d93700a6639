package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// statusError overrides the HTTP status that the code of cause would map to.
type statusError struct {
	status int
	cause  *model.Error
}

func (e *statusError) Error() string { return e.cause.Error() }

func (e *statusError) Unwrap() error { return e.cause }

// statusByCode is documented in docs/rest.md.
var statusByCode = map[model.Code]int{
	model.CodeInvalid:      http.StatusBadRequest,
	model.CodeUnauthorized: http.StatusUnauthorized,
	model.CodeNotFound:     http.StatusNotFound,
	model.CodeConflict:     http.StatusConflict,
	model.CodeRefused:      http.StatusUnprocessableEntity,
	model.CodeUnavailable:  http.StatusServiceUnavailable,
	model.CodeInternal:     http.StatusInternalServerError,
}

// StatusOf returns the HTTP status of errors with the given code.
func StatusOf(code model.Code) int { return cmp.Or(statusByCode[code], http.StatusInternalServerError) }

// writeError sends err as a JSON-encoded model.Error.
func (s *server) writeError(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() == context.Canceled {
		return // the client has disconnected
	}
	status := 0
	if e, ok := errors.AsType[*statusError](err); ok {
		status = e.status
	}
	e, ok := errors.AsType[*model.Error](err)
	if tooLarge, is := errors.AsType[*http.MaxBytesError](err); is {
		e, ok = model.Errorf(model.CodeInvalid, "request body is larger than %d KiB", tooLarge.Limit>>10).
			WithHint("apply a large manifest in several parts"), true
		status = http.StatusRequestEntityTooLarge
	}
	if errors.Is(err, context.DeadlineExceeded) {
		e, ok = model.Errorf(model.CodeUnavailable, "request timed out").
			WithHint("try again; pgctl servers shows whether there is a Raft leader"), true
	}
	if !ok {
		s.Log.Error("request failed", "method", r.Method, "path", r.URL.Path, "error", err)
		e = model.Errorf(model.CodeInternal, "%v", err)
	}
	if status == 0 {
		status = StatusOf(e.Code)
	}
	if e.Code == model.CodeUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	body, _ := json.Marshal(e)
	body = append(body, '\n')
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
}

// ReadJSON decodes the request body, which must be a single JSON value without unknown fields. An empty body
// leaves into unchanged. Handlers should return its error as is.
func ReadJSON(r *http.Request, into any) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return bodyError(err)
	}
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		e := model.Errorf(model.CodeInvalid, "invalid JSON in request body: %v", err).
			WithHint("see %s/openapi.yaml for the schema", api.Prefix)
		if t, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			_ = e.At(t.Field)
		}
		return e
	}
	if decoder.More() {
		return model.Errorf(model.CodeInvalid, "request body contains more than one JSON value")
	}
	return nil
}

// bodyError classifies a failure to read the request body as a client error.
func bodyError(err error) error {
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		return err
	}
	return model.Errorf(model.CodeInvalid, "cannot read request body: %v", err)
}

// clusterNotFound returns an error that suggests a similar cluster name, if there is one.
func clusterNotFound(state State, name string) error {
	e := model.Errorf(model.CodeNotFound, "there is no cluster %q", name)
	var names []string
	for c := range state.Clusters() {
		names = append(names, c.Name)
	}
	if near := model.Nearest(name, names); near != "" {
		return e.WithHint("did you mean %s?", near)
	}
	return e.WithHint("pgctl list shows all clusters")
}
