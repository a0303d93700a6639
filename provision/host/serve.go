package host

import (
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/pgctl/pgctl/model"
)

// Request is an operation for an Executor, sent as one line of JSON. Exactly one field is set.
type Request struct {
	Inspect *Query `json:"inspect,omitempty"`
	Probe   []Port `json:"probe,omitempty"`
	Do      *Step  `json:"do,omitempty"`
}

// Response is the result of a Request.
type Response struct {
	Facts       *Facts            `json:"facts,omitempty"`
	Unreachable map[string]string `json:"unreachable,omitempty"` // result of Probe
	Error       *model.Error      `json:"error,omitempty"`
}

// Executor executes requests on the local host and requires root. Close releases the ports opened by Inspect.
type Executor struct{ Listeners }

// Execute runs a request. It fails like Inspect or Apply, and leaves Response.Error nil. A probe never fails.
func (e *Executor) Execute(ctx context.Context, r Request) (response Response, err error) {
	switch {
	case r.Inspect != nil:
		if err := e.Close(); err != nil {
			return response, err
		}
		response.Facts, err = Inspect(ctx, r.Inspect, &e.Listeners)
	case r.Do != nil:
		if err := e.Close(); err != nil { // the daemon needs its ports
			return response, err
		}
		err = Apply(ctx, *r.Do)
	default:
		response.Unreachable = Probe(ctx, r.Probe)
	}
	return response, err
}

// Serve reads requests from in and writes responses to out until EOF. A step in progress is completed even if
// the connection is lost. The error of a request goes into its response. Serve itself ends with CodeInvalid if it
// cannot decode a request, or with the error of out.
func Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	var executor Executor
	defer executor.Close()

	requests := json.NewDecoder(in)
	responses := json.NewEncoder(out)
	for {
		var r Request
		err := requests.Decode(&r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return model.Errorf(model.CodeInvalid, "malformed request: %w", err)
		}

		response, err := executor.Execute(ctx, r)
		if err != nil {
			response.Error = model.AsError(err)
		}
		if err := responses.Encode(response); err != nil {
			return err
		}
	}
}
