package contexts

import (
	"errors"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// FuzzParse checks that every parse error is a model.Error with a message.
func FuzzParse(f *testing.F) {
	f.Add("current = \"a\"\n[contexts.a]\naddresses = [\"x:1\"]")
	f.Add("[contexts.a]\nadresses = []")
	f.Fuzz(func(t *testing.T, text string) {
		_, err := Parse("config.toml", []byte(text))
		if e, ok := errors.AsType[*model.Error](err); err != nil && (!ok || e.Message == "") {
			t.Fatalf("not a user-facing error: %v", err)
		}
	})
}
