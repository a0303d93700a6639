package api

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// WebhookFormat selects the body of a webhook's requests.
type WebhookFormat string

// Formats of webhooks.
const (
	WebhookSlack        WebhookFormat = "slack"        // {"text": ...}, which is also the format of Mattermost
	WebhookAlertmanager WebhookFormat = "alertmanager" // the alerts of POST /api/v2/alerts
	WebhookJSON         WebhookFormat = "json"         // {"events": [...]}, as in GET /v1/events
)

// WebhookFormats lists the formats in which a webhook can get events.
var WebhookFormats = []WebhookFormat{WebhookSlack, WebhookAlertmanager, WebhookJSON}

// WebhookRequest is the body of PUT /v1/webhooks/{team}. What it omits stays as it is.
type WebhookRequest struct {
	URL    string        `json:"url,omitempty"`    // http or https; required for a new webhook, and never shown again
	Format WebhookFormat `json:"format,omitempty"` // slack for a new webhook
	// Events lists severities, and kinds in which * matches any text. A new webhook has error, warning and
	// primary.steady.
	Events []string `json:"events,omitempty"`
	NewKey bool     `json:"newKey,omitempty"` // replace the signing key
}

// WebhookResult is the response to a [WebhookRequest].
type WebhookResult struct {
	Meta
	Webhook
	Key     string `json:"key,omitempty"` // the signing key, only if it is new
	Changed bool   `json:"changed"`       // false if the webhook was already as requested
}

// Webhooks is the response to GET /v1/webhooks.
type Webhooks struct {
	Meta
	Webhooks []Webhook `json:"webhooks"` // by team
}

// Webhook describes where the events of a team go, except for the URL and the key.
type Webhook struct {
	Owner     model.Owner   `json:"team"`             // _installation for the webhook that gets the events of all
	Format    WebhookFormat `json:"format,omitempty"` // absent if its secret is malformed
	Events    []string      `json:"events,omitempty"`
	Pending   int           `json:"pending"`            // events that are yet to be delivered
	Delivered time.Time     `json:"delivered,omitzero"` // the last request that succeeded
	Error     string        `json:"error,omitempty"`    // of the last request
}
