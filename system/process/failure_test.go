package process

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
)

const forgedFailure = `error: {"code": "unauthorized", "message": "a\n\u001b[2J password 'x'", "file": "f",` +
	`"hint": "postgres://u:x@h", "field": "password=x", "reasons": ["new", "no_space", "no_space"], "details": [{}]}`

func TestForgedFailureIsValidatedAndRedacted(t *testing.T) {
	want := &model.Error{
		FromJob: true,
		Code:    model.CodeInternal,
		Message: `a; \u001b[2J password '` + redact.Ellipsis,
		Field:   "password=" + redact.Ellipsis,
		Hint:    "postgres://u:" + redact.Ellipsis,
		Reasons: []model.ErrorReason{model.ErrNoSpace},
	}
	if got, _ := ParseFailure([]byte(forgedFailure)); !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v", got)
	}

	tooLong := `error: {"message": "` + strings.Repeat("x", MaxFailureLine) + `"}`
	for _, line := range []string{"error: of a tool", `{"code": "refused"}`, `error: {"code": 1}`, tooLong} {
		if _, ok := ParseFailure([]byte(line)); ok {
			t.Errorf("%.40s passes for a failure", line)
		}
	}
}

func FuzzFailure(f *testing.F) {
	f.Add(forgedFailure)
	f.Add("\n" + forgedFailure + "\n")
	f.Add(strings.Repeat("<", 2000)) // the longest JSON
	f.Fuzz(func(t *testing.T, text string) {
		if e, ok := ParseFailure([]byte(text)); ok {
			shown := e.Error()
			if !e.Code.Known() || utf8.RuneCountInString(shown) > 2000 || strings.ContainsAny(shown, "\n\r\x1b") {
				t.Errorf("as a line, it gives %#v", e)
			}
		}

		// No text can add a reason, or push one out.
		sent := model.Invalid(text, "%s", text).WithHint("%s", text).WithReasons(model.ErrPermanent)
		line := FormatFailure(sent)
		got, ok := ParseFailure(line)
		if !ok || got.Code != sent.Code || !slices.Equal(got.Reasons, sent.Reasons) ||
			strings.Count(string(line), "\n") != 1 {
			t.Errorf("as a message, it gives %#v", got)
		}
	})
}
