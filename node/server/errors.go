package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"github.com/pgctl/pgctl/model"
)

// statusError overrides the HTTP status that the code of cause would map to.
type statusError struct {
	status int
	cause  *model.Error
}

func (e *statusError) Error() string { return e.cause.Error() }

func (e *statusError) Unwrap() error { return e.cause }

// statusByCode is documented in docs/reference/rest-conventions.md.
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
	if r.Context().Err() == context.Canceled { // a client that is still connected would take silence for 200 OK
		err = model.Errorf(model.CodeUnavailable, "the request was cut short, because the daemon is stopping").
			WithHint("try again; a change may already have been applied")
	}

	status := 0
	if e, ok := errors.AsType[*statusError](err); ok {
		status = e.status
	}
	e := model.AsError(err)
	_, hasCode := errors.AsType[*model.Error](err)
	switch tooLarge, isTooLarge := errors.AsType[*http.MaxBytesError](err); {
	case isTooLarge:
		e = model.Errorf(model.CodeInvalid, "request body is larger than %d KiB", tooLarge.Limit>>10).
			WithHint("apply a large manifest in several parts")
		status = http.StatusRequestEntityTooLarge
	case hasCode: // even if its cause is a timeout, it says more than the next case
	case errors.Is(err, context.DeadlineExceeded):
		e = model.Errorf(model.CodeUnavailable, "request timed out").
			WithHint("try again; pgctl system raft list shows whether there is a Raft leader")
	default:
		s.Log.Error("request failed", "method", r.Method, "path", r.URL.Path, "error", err)
	}
	if status == 0 {
		status = StatusOf(e.Code)
	}
	if status == http.StatusServiceUnavailable {
		e = s.withQuorumLoss(e)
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
