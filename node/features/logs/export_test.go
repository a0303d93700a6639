package logs

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestCheckSetting(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{SettingSyslog, `"tls://logs.example.com"`, ""},
		{SettingSyslog, `"off"`, ""},
		{"other", `1`, ""},
		{SettingSyslog, `"logs.example.com:514"`, "not a URL"},
		{SettingHTTP, `5`, "not a URL"},
		{SettingHTTP, `"https://me:secret@logs.example.com"`, "credentials"},
		{"logs.export", `""`, "unknown setting"},
	} {
		err := CheckSetting(c.key, []byte(c.value))
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s = %s: %v, want %q", c.key, c.value, err, c.want)
		}
	}
}

var anError = exportedEntry{Host: "db1", Cluster: "shop", LogEntry: api.LogEntry{
	Time: epoch, Instance: "shop-0", PID: 7, Severity: "ERROR", Session: "app@shop", Message: "no", Details: "HINT:  h",
}}

func TestSyslogFraming(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	must(t, sendSyslog(t.Context(), &url.URL{Scheme: "tcp", Host: listener.Addr().String()},
		[]exportedEntry{anError, anError}))
	conn, err := listener.Accept()
	must(t, err)
	defer conn.Close()
	got, err := io.ReadAll(conn)
	must(t, err)
	const message = "<132>1 2026-03-01T12:00:00.000Z db1 postgres 7 shop-0 - [shop-0] app@shop ERROR:  no\nHINT:  h"
	if want := strings.Repeat(strconv.Itoa(len(message))+" "+message, 2); string(got) != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// Collector is an HTTP endpoint that records the messages it accepts.
type Collector struct {
	mu       sync.Mutex
	status   int
	messages []string
}

func (c *Collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Header.Get("Authorization") != "Bearer s3cret" {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	w.Header().Set("Location", "/elsewhere")
	w.WriteHeader(c.status)
	var e exportedEntry
	for decoder := json.NewDecoder(r.Body); c.status == http.StatusOK && decoder.Decode(&e) == nil; {
		c.messages = append(c.messages, e.Message)
	}
}

func (c *Collector) SetStatus(status int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.status = status
}

func (c *Collector) Messages() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.messages
}

func TestRedirectIsNoDelivery(t *testing.T) {
	s := httptest.NewServer(&Collector{status: http.StatusFound})
	defer s.Close()
	authFile := filepath.Join(t.TempDir(), authFileName)
	must(t, os.WriteFile(authFile, []byte("Bearer s3cret\n"), 0o600))
	to, err := url.Parse(s.URL)
	must(t, err)
	if err := sendHTTP(t.Context(), to, authFile, []exportedEntry{anError}); err == nil ||
		!strings.Contains(err.Error(), "302") {
		t.Errorf("sendHTTP = %v", err)
	}
	must(t, os.Chmod(authFile, 0o644))
	if err := sendHTTP(t.Context(), to, authFile, nil); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("with a world-readable secret: %v", err)
	}
}

// For the tests in package logs_test, which can import apitest.
var (
	Numbered = numbered
	AppendTo = appendTo
	Must     = must
)
