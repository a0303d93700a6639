package gossip

import (
	"bytes"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/pgctl/pgctl/model"
)

// delegate implements memberlist's Delegate, EventDelegate and ConflictDelegate.
type delegate struct{ *Gossip }

// NodeMeta returns the encoded tags of the local host.
func (d *delegate) NodeMeta(int) []byte { return d.tags }

// pgctl sends no application data over gossip.

func (d *delegate) NotifyMsg([]byte)                {}
func (d *delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (d *delegate) LocalState(bool) []byte          { return nil }
func (d *delegate) MergeRemoteState([]byte, bool)   {}

func (d *delegate) NotifyJoin(n *memberlist.Node)   { d.updateMember(n, true) }
func (d *delegate) NotifyUpdate(n *memberlist.Node) { d.updateMember(n, true) }
func (d *delegate) NotifyLeave(n *memberlist.Node)  { d.updateMember(n, false) }

// NotifyConflict reports two hosts with the same name.
func (d *delegate) NotifyConflict(existing, other *memberlist.Node) {
	d.errors.report("name "+existing.Name, model.Errorf(model.CodeConflict,
		"duplicate host name %s: used by %s and %s", existing.Name, existing.Address(), other.Address()).
		WithHint("change the name in the configuration of one of them"))
}

const reportInterval = time.Minute

// errorReporter reports each distinct error at most once per reportInterval.
type errorReporter struct {
	onError func(*model.Error)
	log     *slog.Logger

	mu           sync.Mutex
	lastReported map[string]time.Time
}

func (t *errorReporter) report(key string, e *model.Error) {
	now := time.Now()
	t.mu.Lock()
	// Expire entries so that traffic from arbitrary addresses cannot grow the map without bound.
	maps.DeleteFunc(t.lastReported, func(_ string, at time.Time) bool { return now.Sub(at) >= reportInterval })
	_, suppressed := t.lastReported[key]
	if !suppressed {
		t.lastReported[key] = now
	}
	t.mu.Unlock()
	if suppressed {
		return
	}

	t.log.Warn("gossip: " + e.Error())
	if t.onError != nil {
		t.onError(e)
	}
}

// keyMismatchMessages are memberlist's messages, in lower case, for a peer with a different key.
var keyMismatchMessages = []string{
	"no installed keys could decrypt", "decrypt packet failed",
	"encryption is configured but remote state is not encrypted",
	"remote state is encrypted and encryption is not configured",
}

// reportKeyMismatch reports an error and returns true if text is a memberlist message about a key mismatch.
func (t *errorReporter) reportKeyMismatch(text, from string) bool {
	text = strings.ToLower(text)
	for _, part := range keyMismatchMessages {
		if strings.Contains(text, part) {
			t.report("key "+from, model.Errorf(model.CodeUnauthorized,
				"the gossip key of %s differs from the local key", from).
				WithHint("a new or returning host fetches a rotated key by itself; if this recurs, compare "+
					"cluster.gossip_key_file: all hosts must use the same key"))
			return true
		}
	}
	return false
}

// logWriter receives memberlist's log. It reports key mismatches and logs everything else at debug level.
type logWriter struct {
	log    *slog.Logger
	errors *errorReporter
}

// Write handles one log line.
func (w *logWriter) Write(line []byte) (int, error) {
	text := string(bytes.TrimSpace(line))
	// memberlist also reports a mismatch without a sender in another line that has one.
	if from := sender(text); from == "" || !w.errors.reportKeyMismatch(text, from) {
		w.log.Debug("gossip: " + text)
	}
	return len(line), nil
}

// sender returns the IP address from the "from=IP:PORT" field of a memberlist log line, or "".
func sender(text string) string {
	_, after, found := strings.Cut(text, "from=")
	if !found {
		return ""
	}
	address, _, _ := strings.Cut(after, " ")
	return withoutPort(address)
}
