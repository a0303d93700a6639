package settings

import (
	"strings"
	"testing"
)

func TestNormalize(t *testing.T) {
	r := NewRegistry(Key[string]{Name: "text"}, Key[[]string]{Name: "list"}, Key[map[string]string]{Name: "map"},
		Key[[]struct{ A int }]{Name: "objects"})
	for _, c := range []struct{ name, value, want string }{
		{"text", `18`, `"18"`},
		{"text", `["a"]`, "text: must be a string"},
		{"list", `"a, b"`, `["a","b"]`},
		{"list", `""`, `[]`},
		{"map", `"url:http://x,b:2"`, `{"b":"2","url":"http://x"}`},
		{"map", `"a"`, "map: must be a map"},
		{"objects", `[{"B":1}]`, `unknown field "B"`},
		{"lists", `1`, "did you mean list?"},
		{"custom.note", `{"any":1}`, `{"any":1}`},
	} {
		got, err := r.Normalize(c.name, []byte(c.value))
		if (err == nil && string(got) != c.want) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s = %s: got %s, %v, want %s", c.name, c.value, got, err, c.want)
		}
	}
}

func TestGetFallsBackToDefault(t *testing.T) {
	key := Key[int]{Name: "days", Default: 90}
	for stored, want := range map[string]int{"": 90, Unset: 90, `"many"`: 90, "0": 0, "7": 7} {
		if got := key.Get(func(string) string { return stored }); got != want {
			t.Errorf("Get with %q = %d, want %d", stored, got, want)
		}
	}
}
