package webhooks

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func checkEvents(choices ...string) error {
	return config{}.with(api.WebhookRequest{URL: "https://example.com", Events: choices}).check()
}

func TestEveryKindCanBeChosen(t *testing.T) {
	for _, kind := range model.EventKinds() {
		if err := checkEvents(kind.String(), kind.Subject()+".*", "*", "*.failed", "info"); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	}
}

func TestChoiceThatMatchesNothingIsRefused(t *testing.T) {
	for choice, hint := range map[string]string{
		"primary.faild":   "did you mean primary.failed?",
		"backup.failure":  "did you mean backup.failed?",
		"backups.*":       "did you mean backup.*?",
		"backup":          "did you mean backup.*?",
		"errors":          "did you mean error?",
		"nothing.alike":   choiceHint,
		"backup.[":        choiceHint,
		"https://a/t0ken": choiceHint,
		"":                choiceHint,
	} {
		err := checkEvents("failover.*", choice)
		if err == nil {
			t.Errorf("%q was accepted", choice)
			continue
		}

		e := model.AsError(err)
		if e.Code != model.CodeInvalid || e.Field != "events" || e.Hint != hint || strings.Contains(e.Message, "t0ken") {
			t.Errorf("%q: got %#v, want the hint %q", choice, e, hint)
		}
	}
}
