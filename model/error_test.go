package model_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestMessageHasTheWholeChainAndTheHintOnce(t *testing.T) {
	refuse := func(format string, args ...any) *model.Error { return model.Errorf(model.CodeRefused, format, args...) }
	away := errors.New("connection refused")
	damaged := refuse("pack 7 is damaged")
	small := refuse("too small").At("size").WithHint("add 1Gi")

	for _, c := range []struct {
		err  error
		want string
	}{
		{
			fmt.Errorf("%w; from the other repository: %w", away, damaged),
			"connection refused; from the other repository: pack 7 is damaged",
		},
		{errors.Join(away, damaged), "connection refused\npack 7 is damaged"},
		{fmt.Errorf("host a: %w; giving up", small), "size: host a: too small; giving up\n  add 1Gi"},
		{model.InFile("b", model.InFile("a", small)), "size: b: a: too small\n  add 1Gi"},
		{errors.Join(small, small), "size: too small\nsize: too small\n  add 1Gi"},
		{refuse("no room: %w", small), "no room: size: too small\n  add 1Gi"},
		{refuse("no room: %w", small).WithHint("move it"), "no room: size: too small (add 1Gi)\n  move it"},
		{model.AsError(small).WithHint("move it"), "size: too small\n  move it"},
		{small, "size: too small\n  add 1Gi"}, // the cases above have not changed it
	} {
		for _, err := range []error{c.err, model.AsError(c.err), throughJSON(t, c.err)} {
			if got := model.Message(err); got != c.want || model.CodeOf(err) != model.CodeRefused {
				t.Errorf("got %q with code %s, want %q", got, model.CodeOf(err), c.want)
			}
		}
	}
}

func throughJSON(t *testing.T, err error) (received *model.Error) {
	t.Helper()
	data, err := json.Marshal(model.AsError(err))
	if err := errors.Join(err, json.Unmarshal(data, &received)); err != nil {
		t.Fatal(err)
	}
	return received
}

func TestCausesStayInTheProcessAndReasonsTravel(t *testing.T) {
	full := model.Errorf(model.CodeUnavailable, "").WithReasons(model.ErrNoSpace)
	damaged := model.Errorf(model.CodeRefused, "").WithReasons(model.ErrDamaged)
	err := errors.Join(model.Errorf(model.CodeConflict, "%w, %w", fs.ErrNotExist, full), damaged)
	if !errors.Is(model.AsError(err), fs.ErrNotExist) {
		t.Error("the cause is lost")
	}

	received := throughJSON(t, err).Bounded()
	for target, want := range map[error]bool{
		model.ErrNoSpace: true, model.ErrDamaged: true, model.ErrPermanent: false, fs.ErrNotExist: false,
	} {
		if errors.Is(received, target) != want {
			t.Errorf("errors.Is(%v) is not %t", target, want)
		}
	}
}

func TestBoundedError(t *testing.T) {
	long := strings.Repeat("x", 5000)
	e := model.Errorf(model.Code(long), "%s", long).At(long).WithHint("%s", long)
	e.Details = []model.Error{*e}
	for n := range 100 {
		e = e.WithReasons(model.ErrorReason(fmt.Sprint(n, long)))
	}
	if data, err := json.Marshal(e.Bounded()); err != nil || len(data) > 2100 {
		t.Errorf("%d bytes, %v", len(data), err)
	}
}
