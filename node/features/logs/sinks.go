package logs

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/system/userfs"
)

// exportedEntry is an entry with its origin. It is the format of the HTTP export.
type exportedEntry struct {
	api.LogEntry
	Cluster string `json:"cluster"`
	Team    string `json:"team,omitempty"`
	Host    string `json:"host"`

	Audit *model.AuditEntry `json:"audit,omitempty"` // set if this is no entry of a PostgreSQL log
}

func exportAudit(e model.AuditEntry) exportedEntry {
	summary := fmt.Sprintf("%s by %s: %s", e.Request, e.Caller.Name, e.Outcome)
	return exportedEntry{
		LogEntry: api.LogEntry{Time: e.At, Severity: "LOG", Message: summary}, Cluster: e.Cluster, Host: e.Host, Audit: &e,
	}
}

// sendHTTP posts entries as JSON lines. authFile, if it exists, holds the value of the Authorization header.
func sendHTTP(ctx context.Context, to *url.URL, authFile string, entries []exportedEntry) error {
	var body bytes.Buffer
	for _, e := range entries {
		if err := json.NewEncoder(&body).Encode(e); err != nil {
			return err
		}
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to.String(), &body)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/x-ndjson")
	if _, err := userfs.Own.Stat(authFile); err == nil {
		value, err := config.ReadKeyFile(authFile, SettingHTTP)
		if err != nil {
			return err
		}
		request.Header.Set("Authorization", string(value))
	}

	// A redirect would turn the POST into a GET, whose success says nothing about the entries.
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(response.Body, 64<<10)) // allows reuse of the connection
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("%s answered with status %d", to.Host, response.StatusCode)
	}
	return nil
}

const (
	facilityLocal0 = 16 // PostgreSQL's default syslog_facility
	facilityAudit  = 13 // "log audit"
	syslogTime     = "2006-01-02T15:04:05.000Z07:00"
	maxSyslogSize  = 8000 // rsyslog splits messages of more than 8096 bytes by default
)

// syslogLevels maps severities to those of RFC 5424 as PostgreSQL does; see "Message Severity Levels" in its manual.
var syslogLevels = map[string]int{
	"DEBUG": 7, "LOG": 6, "INFO": 6, "": 6, "NOTICE": 5, "WARNING": 5, "ERROR": 4, "FATAL": 3, "PANIC": 2,
}

// formatSyslog returns e in the format of RFC 5424, with the instance as the MSGID.
func formatSyslog(e exportedEntry) string {
	stamp := "-"
	if !e.Time.IsZero() {
		stamp = e.Time.Format(syslogTime)
	}
	pid := "-"
	if e.PID != 0 {
		pid = strconv.Itoa(e.PID)
	}
	text := e.Message
	if e.Severity != "" {
		text = e.Severity + ":  " + text
	}
	if e.Details != "" {
		text += "\n" + e.Details
	}

	// The instance is repeated in the text, because the default templates of syslog daemons omit the MSGID.
	message := fmt.Sprintf("<%d>1 %s %s postgres %s %.32s - [%s] %s", facilityLocal0*8+syslogLevels[e.Severity],
		stamp, e.Host, pid, e.Instance, e.Instance, strings.TrimSpace(e.Session+" "+text))
	return strings.ToValidUTF8(message[:min(len(message), maxSyslogSize)], "")
}

// formatAudit returns the JSON of e in the format of RFC 5424. What does not fit follows in further messages.
func formatAudit(e model.AuditEntry) (messages []string) {
	text, _ := json.Marshal(e) // it was stored as JSON
	head := fmt.Sprintf("<%d>1 %s %s pgctl - audit - ",
		facilityAudit*8+syslogLevels["LOG"], e.At.Format(syslogTime), e.Host)
	for part := range slices.Chunk([]rune(string(text)), (maxSyslogSize-len(head))/utf8.UTFMax) {
		messages = append(messages, head+string(part))
	}
	return messages
}

// sendSyslog sends entries as datagrams or, over TCP and TLS, with the octet counting of RFC 6587. Syslog has no
// acknowledgements, so each batch uses a new connection: a write to an old one succeeds even if the server is gone.
func sendSyslog(ctx context.Context, to *url.URL, entries []exportedEntry) (err error) {
	network := to.Scheme
	port := "514"
	dial := new(net.Dialer).DialContext
	if to.Scheme == "tls" {
		network = "tcp"
		port = "6514"
		dial = new(tls.Dialer).DialContext
	}
	conn, err := dial(ctx, network, net.JoinHostPort(to.Hostname(), cmp.Or(to.Port(), port)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()

	var messages []string
	for _, e := range entries {
		if e.Audit != nil {
			messages = append(messages, formatAudit(*e.Audit)...)
		} else {
			messages = append(messages, formatSyslog(e))
		}
	}

	for _, message := range messages {
		if network == "tcp" {
			message = strconv.Itoa(len(message)) + " " + message
		}
		if _, err := io.WriteString(conn, message); err != nil {
			return err
		}
	}
	return nil
}
