package webhooks

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// The values are those with which the libraries of Standard Webhooks test themselves.
func TestSignature(t *testing.T) {
	key := config{key: "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"}.keyBytes()
	got := signature(key, "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`))
	if want := "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="; got != want {
		t.Errorf("signature = %s, want %s", got, want)
	}
}

func TestChatTextIsInert(t *testing.T) {
	text := chatText([]model.Event{{Message: "<!channel> @all [here](http://x)\nERROR forged"}})
	for _, part := range []string{"<", "@all", "](", "\n"} {
		if strings.Contains(text, part) {
			t.Errorf("%q contains %q", text, part)
		}
	}
}

func TestLongChatTextKeepsErrors(t *testing.T) {
	var events []model.Event
	for range maxBatch - 1 {
		events = append(events, model.Event{Severity: model.SeverityWarning, Message: strings.Repeat("&", 100)})
	}
	text := chatText(append(events, model.Event{Severity: model.SeverityError, Message: "the last"}))
	end := fmt.Sprintf("the last\nand %d more; see pgctl events", maxBatch-strings.Count(text, "\n"))
	if len(text) > 4000 || !strings.HasSuffix(text, end) {
		t.Errorf("%d bytes, which should end with %q:\n%s", len(text), end, text)
	}
}

func TestReach(t *testing.T) {
	r := reach{
		own:     []netip.Addr{netip.MustParseAddr("10.0.0.11"), netip.MustParseAddr("203.0.113.11")},
		subnets: []string{"203.0.113.0/24"},
	}
	wide := r
	wide.allowed = []string{"0.0.0.0/0", "::/0", "10.0.0.11:9093"}
	for address, want := range map[string][2]bool{ // by default, and with the widest setting
		"198.51.100.1:443":        {true, true},
		"[2001:db8::1]:443":       {true, true},
		"10.1.2.3:80":             {false, true},
		"[::ffff:10.1.2.3]:80":    {false, true},
		"[64:ff9b::a01:203]:80":   {false, true},
		"[fd00::1%eth0]:80":       {false, true},
		"100.100.100.200:80":      {false, true},
		"203.0.113.12:80":         {false, true},
		"10.0.0.11:9093":          {false, true},
		"10.0.0.11:7432":          {false, false},
		"[::ffff:10.0.0.11]:7432": {false, false},
		"203.0.113.11:443":        {false, false},
		"127.0.0.2:80":            {false, false},
		"[::1]:80":                {false, false},
		"0.0.0.0:80":              {false, false},
		"[::]:80":                 {false, false},
		"169.254.169.254:80":      {false, false},
	} {
		to := netip.MustParseAddrPort(address)
		if got := [2]bool{r.permits(to), wide.permits(to)}; got != want {
			t.Errorf("%s: permitted = %v, want %v", address, got, want)
		}
	}
}

func TestBatchOfLongMessages(t *testing.T) {
	var events []model.Event
	for n := range maxBatch {
		events = append(events, model.Event{Index: uint64(n), Message: strings.Repeat("x", 8<<10)})
	}
	if body, err := encode(api.WebhookJSON, firstBatch(events)); err != nil || len(body) > 64<<10 || len(body) < 8<<10 {
		t.Errorf("a request has %d bytes (%v)", len(body), err)
	}
}

func TestMessagesNameTheRunbook(t *testing.T) {
	const want = "pgctl explain disk-low"
	events := []model.Event{
		{Kind: model.EventProblemBegan, Code: "disk-low", Severity: model.SeverityWarning},
		{Kind: model.EventProblemEnded, Code: "disk-low", Severity: model.SeverityInfo},
	}
	if got := chatText(events); strings.Count(got, want) != 1 {
		t.Errorf("chat message: %s", got)
	}
	if got := alerts(events); got[0].Annotations["runbook"] != want {
		t.Errorf("alerts: %v", got)
	}
}
