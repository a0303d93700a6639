package webhooks

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

const (
	maxBatch = 200 // events in one request
	// maxMessages bounds their bytes. A receiver that refuses a large request would refuse it for ever.
	maxMessages = 32 << 10
	maxText     = 3500 // bytes of a chat message; Slack splits one of more than 4000 characters
)

// chosen reports whether e goes to the webhook of owner. A team gets nothing about hosts or other teams.
func chosen(e model.Event, owner model.Owner, choices []string) bool {
	if e.Kind == model.EventWebhookTest {
		return e.Owner == owner
	}
	return (e.Owner == owner || owner == model.Installation) && slices.ContainsFunc(choices, func(choice string) bool {
		return matchesKind(choice, e.Kind) || choice == string(e.Severity)
	})
}

// matchesKind reports whether choice names kind. An asterisk stands for any text.
func matchesKind(choice string, kind model.EventKind) bool {
	matches, _ := path.Match(choice, kind.String()) // config.check admits no malformed pattern
	return matches
}

// firstBatch returns the events for one request. It keeps those of one index together, since a cursor cannot part them.
func firstBatch(events []model.Event) []model.Event {
	size := 0
	for n, e := range events {
		size += len(e.Message) + e.Details.Size()
		if n > 0 && (n >= maxBatch || size > maxMessages) && e.Index != events[n-1].Index {
			return events[:n]
		}
	}
	return events
}

func eventID(e model.Event) string { return fmt.Sprintf("%d-%d", e.Index, e.Seq) }

// runbookOf returns the command that explains the problem of e, or "" if nothing needs doing about one.
func runbookOf(e model.Event) string {
	if e.Code == "" || e.Severity == model.SeverityInfo {
		return ""
	}
	return api.Runbook(e.Code)
}

// encode returns the body of a request.
func encode(format api.WebhookFormat, events []model.Event) ([]byte, error) {
	switch format {
	case api.WebhookSlack:
		return json.Marshal(map[string]string{"text": chatText(events)})
	case api.WebhookAlertmanager:
		return json.Marshal(alerts(events))
	}
	return json.Marshal(map[string][]model.Event{"events": events})
}

// chatEscaper keeps a message, which can quote a database user, from mentioning people or hiding a link. Slack
// prescribes the three entities. Mattermost also acts on @name and on Markdown.
var chatEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "@", "@\u200b", "](", "] (")

var severities = []model.Severity{model.SeverityError, model.SeverityWarning, model.SeverityInfo}

// chatText returns a line for each of fold, in order. If they do not fit, it has the most severe and counts the others.
func chatText(events []model.Event) string {
	events = fold(events)
	lines := make([]string, len(events))
	size := 0
	omitted := len(events)
	for _, severity := range severities {
		for n, e := range events {
			if cmp.Or(e.Severity, model.SeverityInfo) != severity {
				continue
			}

			at := e.At.UTC().Format("2006-01-02 15:04:05 UTC")
			subject := cmp.Or(e.Instance, e.Cluster, e.Host, "pgctl")
			text := fmt.Sprintf("%s %s %s (%s): %.500s", at, strings.ToUpper(string(severity)), subject, e.Kind, e.Message)
			if runbook := runbookOf(e); runbook != "" {
				text += "; runbook: " + runbook
			}
			line := chatEscaper.Replace(untrusted.Line(text)) + "\n"
			if size+len(line) <= maxText {
				lines[n] = line
				size += len(line)
				omitted--
			}
		}
	}

	if omitted > 0 {
		lines = append(lines, fmt.Sprintf("and %d more; see pgctl events", omitted))
	}
	return strings.TrimSpace(strings.Join(lines, ""))
}

// alert has no times, so Alertmanager starts it on arrival and resolves it after its resolve_timeout. A delayed event
// thus still fires.
type alert struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
}

// alerts uses the labels and severities of packaging/prometheus-rules.yaml. The label event keeps Alertmanager from
// merging two events, and makes it merge an event that is sent twice.
func alerts(events []model.Event) (all []alert) {
	for _, e := range events {
		labels := map[string]string{
			"alertname": e.Kind.String(), "severity": e.Severity.AlertLabel(), "job": "pgctl", "event": eventID(e),
			"team": string(e.Owner), "cluster": e.Cluster, "pg_instance": e.Instance, "host": e.Host,
			"code": string(e.Code), "subject": e.Details.Subject,
		}
		maps.DeleteFunc(labels, func(_, value string) bool { return value == "" })

		annotations := map[string]string{
			"summary": untrusted.Line(fmt.Sprintf("%.1000s", e.Message)), "time": e.At.UTC().Format(time.RFC3339),
		}
		if runbook := runbookOf(e); runbook != "" {
			annotations["runbook"] = runbook
		}
		all = append(all, alert{labels, annotations})
	}
	return all
}

// signature returns the header Webhook-Signature of https://www.standardwebhooks.com.
func signature(key []byte, id, timestamp string, body []byte) string {
	mac := hmac.New(sha256.New, key)
	mac.Write(slices.Concat([]byte(id+"."+timestamp+"."), body))
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}
