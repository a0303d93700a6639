package host

import (
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/pgctl/pgctl/node/model"
)

// Request is one line of JSON from who makes an installation; one of its fields is set.
type Request struct {
	Look  *Question `json:"look,omitempty"`
	Reach []Port    `json:"reach,omitempty"`
	Do    *Step     `json:"do,omitempty"`
}

// Answer is the line that follows it.
type Answer struct {
	Facts     *Facts            `json:"facts,omitempty"`
	Unreached map[string]string `json:"unreached,omitempty"` // why, by port
	Error     *model.Error      `json:"error,omitempty"`
}

// Hand works on this host, as root. Close ends what it listens on.
type Hand struct{ Listeners }

// Ask carries out a request.
func (h *Hand) Ask(ctx context.Context, r Request) (a Answer, err error) {
	switch {
	case r.Look != nil:
		if err = h.Close(); err == nil {
			a.Facts, err = Look(ctx, r.Look, &h.Listeners)
		}
	case r.Do != nil:
		if err = h.Close(); err == nil { // the daemon needs its ports
			err = Do(ctx, *r.Do)
		}
	default:
		a.Unreached = Reach(ctx, r.Reach)
	}
	return a, err
}

// Serve answers requests until there are no more. A step that was begun is finished when the connection breaks.
func Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	var hand Hand
	defer hand.Close()
	requests, answers := json.NewDecoder(in), json.NewEncoder(out)
	for {
		var r Request
		if err := requests.Decode(&r); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return model.Errorf(model.CodeInvalid, "unreadable request: %v", err)
		}
		answer, err := hand.Ask(ctx, r)
		if err != nil {
			answer.Error = asError(err)
		}
		if err := answers.Encode(answer); err != nil {
			return err
		}
	}
}

// asError keeps what a person is told.
func asError(err error) *model.Error {
	if e, ok := errors.AsType[*model.Error](err); ok {
		return e
	}
	return model.Errorf(model.CodeInternal, "%v", err)
}
