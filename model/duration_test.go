package model

import (
	"testing"
	"time"
)

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"7d": 7 * 24 * time.Hour, "1w": 7 * 24 * time.Hour, "1d12h": 36 * time.Hour, "90s": 90 * time.Second, "0s": 0,
	} {
		got, err := ParseDuration(text, "keep")
		if err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
		if again, err := ParseDuration(FormatDuration(got), ""); err != nil || again != want {
			t.Errorf("%s back: %v, %v", FormatDuration(got), again, err)
		}
	}
	for _, text := range []string{"", "7", "-1d", "1d-12h", "-3h", "7days", "99999999d", "99999w", "106751d24h"} {
		if got, err := ParseDuration(text, "keep"); err == nil {
			t.Errorf("ParseDuration(%q) = %s, want an error", text, got)
		}
	}
}

func FuzzParseDuration(f *testing.F) {
	f.Add("1w2d3h4.5s")
	f.Add("15250w1d23h")
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseDuration(text, "keep")
		if err != nil {
			return
		}
		if again, err := ParseDuration(FormatDuration(d), "keep"); err != nil || again != d {
			t.Errorf("%q is %s, but then %s, %v", text, d, again, err)
		}
	})
}
