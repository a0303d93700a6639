package logs

import (
	"encoding/base64"
	"encoding/json"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// A cursor is a place in the merged logs of a cluster.
type cursor struct {
	Positions map[string]position `json:"positions"` // by incarnation
	// Since is where an instance without a position starts: one that is new, or has not been reachable.
	Since time.Time `json:"since"`
}

func (c cursor) String() string {
	text, _ := json.Marshal(c) // Since was parsed from RFC 3339, or is close to now
	return base64.RawURLEncoding.EncodeToString(text)
}

func parseCursor(text string) (c cursor, err error) {
	decoded, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || json.Unmarshal(decoded, &c) != nil || c.Positions == nil || c.Since.IsZero() {
		return c, model.Invalid("after", "not a cursor").WithHint("pass the cursor of an earlier response unchanged")
	}
	return c, nil
}

// earliest returns the index of the page whose first record is the oldest, or -1 if all pages are empty.
func earliest(pages []page) int {
	best := -1
	for i, p := range pages {
		if len(p.Records) > 0 && (best < 0 || p.Records[0].Entry.Time.Before(pages[best].Records[0].Entry.Time)) {
			best = i
		}
	}
	return best
}

// mergeForward merges the pages of the named instances into at most limit entries, and advances c past them. It stops
// where a page with More ends, because that instance's next entry may precede all that remain.
func mergeForward(names []string, pages []page, limit int, c cursor) (entries []api.LogEntry, more bool) {
	for {
		for i, p := range pages {
			if len(p.Records) == 0 {
				c.Positions[names[i]] = p.Next
				more = more || p.More
			}
		}

		i := earliest(pages)
		if i < 0 || more || len(entries) == limit {
			return entries, more || i >= 0
		}
		first := pages[i].Records[0]
		entries = append(entries, first.Entry)
		c.Positions[names[i]] = first.End
		pages[i].Records = pages[i].Records[1:]
	}
}

// mergeTails merges the tails of the named instances into their last limit entries, and advances c past them. It
// omits entries that precede a page with More, where that instance's entries would be missing.
func mergeTails(names []string, pages []page, limit int, c cursor) (entries []api.LogEntry, more bool) {
	for i, p := range pages {
		c.Positions[names[i]] = p.Next
	}

	for i := earliest(pages); i >= 0; i = earliest(pages) {
		if pages[i].More {
			entries = nil
			pages[i].More = false
		}
		entries = append(entries, pages[i].Records[0].Entry)
		pages[i].Records = pages[i].Records[1:]
	}
	return entries[max(0, len(entries)-limit):], false
}
