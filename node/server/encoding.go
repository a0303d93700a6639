package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

// ReadJSON decodes the request body, which must be a single JSON value without unknown fields. An empty body
// leaves into unchanged. Handlers should return its error as is.
func ReadJSON(r *http.Request, into any) error {
	body, err := ReadBody(r)
	if err != nil {
		return err
	}
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}

	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		e := model.Errorf(model.CodeInvalid, "invalid JSON in request body: %w", err).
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

// ReadBody reads the request body. Handlers should return its error as is.
func ReadBody(r *http.Request) ([]byte, error) {
	body, err := untrusted.ReadAll(r.Body, 2*defaultMaxBody) // the route's own limit is normally lower
	if _, large := errors.AsType[*http.MaxBytesError](err); err != nil && !large {
		return nil, model.Errorf(model.CodeInvalid, "cannot read request body: %w", err)
	}
	return body, err
}

// ParseBool parses the value of the query parameter name. Empty means false. It fails with model.CodeInvalid, at name,
// for what strconv.ParseBool does not accept.
func ParseBool(text, name string) (bool, error) {
	if text == "" {
		return false, nil
	}
	value, err := strconv.ParseBool(text)
	if err != nil {
		return false, model.Errorf(model.CodeInvalid, "%q is neither true nor false", text).At(name)
	}
	return value, nil
}

// ParseUint parses the value of the query parameter name. Empty means 0. It fails with model.CodeInvalid, at name, for
// anything but a decimal number that fits.
func ParseUint(text, name string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	value, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, model.Errorf(model.CodeInvalid, "%q is not a number", text).At(name)
	}
	return value, nil
}

// SinceDoc describes the parameter since of [ReadRecent] in Doc.Params.
const SinceDoc = "since=2h: an RFC 3339 time, or a duration before now"

// ReadRecent parses the query parameters since and limit. The default limit applies only if neither is given. It fails
// with model.CodeInvalid at the one that is malformed.
func ReadRecent(r *http.Request, defaultLimit int) (since time.Time, limit int, err error) {
	const unlimited = math.MaxInt32

	limit = defaultLimit
	if text := r.URL.Query().Get("since"); text != "" {
		limit = unlimited
		since, err = model.ParsePastTime(text, "since", time.Now().UTC())
		if err != nil {
			return since, 0, err
		}
	}

	given, err := ParseUint(r.URL.Query().Get("limit"), "limit")
	if given > 0 {
		limit = int(min(given, unlimited))
	}
	return since, limit, err
}

// WriteJSON sends body with status 200, and m in the response headers. It fails only if body cannot be encoded, and has
// then sent nothing. A client that has disconnected is no error.
func WriteJSON(w http.ResponseWriter, m api.Meta, body any) error {
	var buffer bytes.Buffer
	if err := json.NewEncoder(&buffer).Encode(body); err != nil {
		return err
	}
	SetHeaders(w, m, "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(buffer.Len()))
	_, _ = w.Write(buffer.Bytes()) // fails only if the client has disconnected
	return nil
}

// WriteChanged sends an [api.ChangeResult] for the change committed at index. It never fails; the result is for
// handlers to return.
func WriteChanged(w http.ResponseWriter, index uint64, message string) error {
	m := api.Meta{Index: index}
	return WriteJSON(w, m, api.ChangeResult{Meta: m, Changed: true, Message: message})
}

// SetHeaders sets the headers that every successful response has.
func SetHeaders(w http.ResponseWriter, m api.Meta, contentType string) {
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set(api.HeaderIndex, strconv.FormatUint(m.Index, 10))
	h.Set(api.HeaderAge, strconv.FormatInt(m.AgeMs, 10))
}
