package transcript

import (
	"slices"
	"strings"
	"testing"
)

const example = "<!-- until: ready -->\n<!-- file: a.yaml -->\n```yaml\na: 1\n```\n" +
	"<!-- exit: 3 -->\n```console\n$ one \\\n  two\nout\n$ three\n```\n```console\n$ four\n```\n"

func TestParseAndUpdate(t *testing.T) {
	page, err := Parse(example)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, s := range page.Steps {
		got = append(got, s.Text+"="+strings.Join(s.Body, "")+strings.Repeat("!", len(s.Exit)))
	}
	if want := []string{"ready=", "a.yaml=a: 1", "one \\\n  two=out!", "three=!", "four="}; !slices.Equal(got, want) {
		t.Errorf("steps = %q, want %q", got, want)
	}

	page.Steps[3].Body = []string{"new"}
	if want := strings.Replace(example, "three\n", "three\nnew\n", 1); page.String() != want {
		t.Errorf("the updated page is %q", page)
	}
	for _, text := range []string{"<!-- rnu: x -->", "```console\nout\n```", "```sh\n", "<!-- exit: x -->"} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestCompare(t *testing.T) {
	for _, c := range []struct {
		shown, actual string
		matches       bool
	}{
		{"shop-0   primary  12 MiB, in 800ms.", "shop-2 primary 900 KiB, in 1.2s.", true},
		{"shop-0 primary", "shop-0 standby", false},
		{"in /var/lib/a", "in /tmp/b", true},
		{"b\n...\na", "a\nb\nc", true},
		{"shop-0 up\nshop-1 up", "shop-0 up", false},
		{"NAME ... LAG", "NAME HOST ROLE LAG", true},
		{"NAME LAG", "NAME LAG AGE", false},
		{" 1000", "1000", true},
		{" 1000", "0", false},
		{"", "surprise", false},
		{"done", "\x1b[1mworking\r\x1b[Kdone\r\n", true},
	} {
		missing := Identifiers{}.Compare(Screen(c.shown), Screen(c.actual))
		if matches := len(missing) == 0; matches != c.matches {
			t.Errorf("%+v: missing %q", c, missing)
		}
	}
}

func TestLaterCommandsGetTheIdentifiersOfThisRun(t *testing.T) {
	ids := Identifiers{}
	ids.Compare([]string{"2027-01-01T10:00:00Z 1@0/2890CA8 shop-0"}, []string{"2028-02-02T11:11:11.5Z 2@0/3000028 shop-1"})
	got := ids.Resolve("x --to-time 2027-01-01T10:00:00Z --before=1@0/2890CA8 shop-0")
	if want := "x --to-time 2028-02-02T11:11:11.5Z --before=2@0/3000028 shop-0"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(example)
	f.Fuzz(func(t *testing.T, text string) {
		if page, err := Parse(text); err == nil && page.String() != text {
			t.Errorf("%q became %q", text, page)
		}
	})
}
