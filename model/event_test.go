package model

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestKindOfALaterReleaseIsKept(t *testing.T) {
	var events []Event
	if err := json.Unmarshal([]byte(`[{"kind":"primary.failed"}, {"kind":"not.yet"}]`), &events); err != nil {
		t.Fatal(err)
	}
	if events[0].Kind != EventPrimaryFailed {
		t.Errorf("got the kind %q", events[0].Kind)
	}

	text, err := json.Marshal(events[1])
	if err != nil || !strings.Contains(string(text), `"kind":"not.yet"`) {
		t.Errorf("got %s, %v", text, err)
	}
}
