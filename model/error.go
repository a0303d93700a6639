package model

import (
	"errors"
	"fmt"
)

// Code classifies an error. It determines the HTTP status and the exit status of the CLI.
type Code string

// Error codes. An error without a code is reported as CodeInternal.
const (
	CodeInvalid      Code = "invalid"      // the request is malformed; a retry cannot succeed
	CodeNotFound     Code = "not_found"    // the named object does not exist
	CodeConflict     Code = "conflict"     // the state differs from what the request expected
	CodeUnavailable  Code = "unavailable"  // temporary failure, such as a lost Raft quorum; retry
	CodeUnauthorized Code = "unauthorized" // the caller is unauthenticated or lacks permission
	CodeRefused      Code = "refused"      // the request would endanger data; see the hint
	CodeInternal     Code = "internal"     // unexpected failure
)

// Error is an error for users. Field optionally names the offending input, and Hint suggests a fix.
type Error struct {
	Code    Code   `json:"code"`
	Message string `json:"message"`
	Field   string `json:"field,omitempty"`
	Hint    string `json:"hint,omitempty"`
	// Details holds the problems that Message lists, each with its own field.
	Details []Error `json:"details,omitempty"`
}

// Error formats e as "field: message (hint)".
func (e *Error) Error() string { return e.format(" (%s)") }

func (e *Error) format(hintFormat string) string {
	text := e.Message
	if e.Field != "" {
		text = e.Field + ": " + text
	}
	if e.Hint != "" {
		text += fmt.Sprintf(hintFormat, e.Hint)
	}
	return text
}

// Errorf returns an Error with the given code and a formatted message.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// At sets the offending field and returns e.
func (e *Error) At(field string) *Error {
	e.Field = field
	return e
}

// WithHint sets the suggested fix and returns e.
func (e *Error) WithHint(format string, args ...any) *Error {
	e.Hint = fmt.Sprintf(format, args...)
	return e
}

// CodeOf returns the code of the first Error in err's chain, CodeInternal if there is none, and "" if err is
// nil.
func CodeOf(err error) Code {
	if err == nil {
		return ""
	}
	return AsError(err).Code
}

// AsError returns the first Error in err's chain, or else one with CodeInternal and the text of err.
func AsError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return Errorf(CodeInternal, "%v", err)
}

// InFile prefixes the message of the first Error in err's chain with path. It returns err.
func InFile(path string, err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		e.Message = path + ": " + e.Message
	}
	return err
}

// Invalid returns a CodeInvalid error about the field or configuration key named key.
func Invalid(key, format string, args ...any) *Error {
	return Errorf(CodeInvalid, format, args...).At(key)
}

// Message formats err for a terminal, with the hint on a second, indented line.
func Message(err error) string { return AsError(err).format("\n  %s") }
