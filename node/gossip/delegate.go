package gossip

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/pgctl/pgctl/node/model"
)

// delegate is what memberlist calls.
type delegate struct{ *Gossip }

// NodeMeta is what others get to know about us.
func (d *delegate) NodeMeta(int) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.tags
}

// NotifyMsg, GetBroadcasts, LocalState and MergeRemoteState carry messages of applications: none here.
func (d *delegate) NotifyMsg([]byte) {}

// GetBroadcasts has nothing to send.
func (d *delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState has nothing to say.
func (d *delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState expects nothing.
func (d *delegate) MergeRemoteState([]byte, bool) {}

// NotifyJoin notes a host that came.
func (d *delegate) NotifyJoin(n *memberlist.Node) { d.updateMember(n, true) }

// NotifyUpdate notes new tags.
func (d *delegate) NotifyUpdate(n *memberlist.Node) { d.updateMember(n, true) }

// NotifyLeave notes a host that left or died.
func (d *delegate) NotifyLeave(n *memberlist.Node) { d.updateMember(n, false) }

// NotifyConflict reports that two hosts use one name.
func (d *delegate) NotifyConflict(existing, other *memberlist.Node) {
	d.errors.report("name "+existing.Name, model.Errorf(model.CodeConflict,
		"two hosts call themselves %s: %s and %s", existing.Name, existing.Address(), other.Address()).
		WithHint("give one of them another name in its configuration"))
}

const reportInterval = time.Minute

// errorReporter tells each trouble once a minute.
type errorReporter struct {
	onError func(*model.Error)
	log     *slog.Logger

	mu           sync.Mutex
	lastReported map[string]time.Time
}

func (t *errorReporter) report(key string, e *model.Error) {
	now := time.Now()
	t.mu.Lock()
	// Addresses of strangers must not fill the memory.
	for k, at := range t.lastReported {
		if now.Sub(at) >= reportInterval {
			delete(t.lastReported, k)
		}
	}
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

// keyMismatchMessages is how memberlist words, in lower case, that two keys differ.
var keyMismatchMessages = []string{
	"no installed keys could decrypt", "decrypt packet failed",
	"encryption is configured but remote state is not encrypted",
	"remote state is encrypted and encryption is not configured",
}

// reportKeyMismatch recognizes and reports it.
func (t *errorReporter) reportKeyMismatch(text, from string) bool {
	text = strings.ToLower(text)
	for _, part := range keyMismatchMessages {
		if strings.Contains(text, part) {
			t.report("key "+from, model.Errorf(model.CodeUnauthorized, "the gossip key of %s differs from ours", from).
				WithHint("all hosts of an installation share one key: compare their configurations"))
			return true
		}
	}
	return false
}

// logWriter takes memberlist's log lines. Nearly all are of interest to its developers only.
type logWriter struct {
	log    *slog.Logger
	errors *errorReporter
}

// Write takes one line.
func (w *logWriter) Write(line []byte) (int, error) {
	text := string(bytes.TrimSpace(line))
	if !w.errors.reportKeyMismatch(text, sender(text)) {
		w.log.Debug("gossip: " + text)
	}
	return len(line), nil
}

// sender finds "from=IP:PORT" as memberlist logs it, and keeps the IP: the port of a connection is
// another one each time.
func sender(text string) string {
	_, after, found := strings.Cut(text, "from=")
	if !found {
		return "another host"
	}
	address, _, _ := strings.Cut(after, " ")
	return withoutPort(address)
}
