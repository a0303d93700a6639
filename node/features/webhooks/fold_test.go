package webhooks

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestOneCauseIsOneLine(t *testing.T) {
	var events []model.Event
	for n := range 300 {
		events = append(events, model.Event{
			Cluster: fmt.Sprintf("c%03d", n), Owner: model.Owner(fmt.Sprint("team", n%3)), Kind: model.EventProblemBegan,
			Severity: model.SeverityWarning, Code: "instance-silent", Message: "db2 is silent",
		})
	}
	events[7].Code = "disk-low"
	events[7].Message = "its disk is nearly full"

	lines := strings.Split(chatText(events), "\n")
	if len(lines) != 2 || !strings.Contains(lines[0], "299 clusters (teams team0, team1, team2)") ||
		!strings.Contains(lines[0], "db2 is silent") || !strings.Contains(lines[1], "c007") {
		t.Errorf("the message is %q", lines)
	}
	if lines := strings.Split(chatText(events[:3]), "\n"); len(lines) != 3 {
		t.Errorf("three clusters are folded: %q", lines)
	}
}
