package panics

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
)

func TestCatch(t *testing.T) {
	if err := Catch(func() error { return io.EOF }); !errors.Is(err, io.EOF) {
		t.Errorf("without a panic: %v", err)
	}

	var missing *error
	for want, run := range map[string]func() error{
		"a bug":       func() error { panic("a bug") },
		"nil pointer": func() error { return *missing },
	} {
		err, ok := errors.AsType[*Error](Catch(run))
		if !ok || !strings.Contains(err.Error(), want) || !strings.HasPrefix(err.Site, "panics_test.go:") {
			t.Errorf("%s: got %v", want, err)
		}
	}
}

func TestToLog(t *testing.T) {
	var journal strings.Builder
	func() {
		defer ToLog(slog.New(slog.NewTextHandler(&journal, nil)), "sweep")
		panic("a bug")
	}()

	for _, want := range []string{"sweep", "a bug", "TestToLog"} {
		if !strings.Contains(journal.String(), want) {
			t.Errorf("the log lacks %q: %s", want, &journal)
		}
	}
}
