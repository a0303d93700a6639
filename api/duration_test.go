package api_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
)

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"7d": 7 * 24 * time.Hour, "1w": 7 * 24 * time.Hour, "1d12h": 36 * time.Hour, "90s": 90 * time.Second, "0s": 0,
	} {
		got, err := api.ParseDuration(text, "keep")
		if err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
		if again, err := api.ParseDuration(api.FormatDuration(got), ""); err != nil || again != want {
			t.Errorf("%s back: %v, %v", api.FormatDuration(got), again, err)
		}
	}
	for _, text := range []string{"", "7", "-1d", "1d-12h", "-3h", "7days", "99999999d"} {
		if got, err := api.ParseDuration(text, "keep"); err == nil {
			t.Errorf("ParseDuration(%q) = %s, want an error", text, got)
		}
	}
}
