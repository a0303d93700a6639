package relay_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/backup/relay"
	"github.com/pgctl/pgctl/backup/relay/relaytest"
	"github.com/pgctl/pgctl/backup/s3"
	"github.com/pgctl/pgctl/model"
)

// target names itself in each Stat. Package repository has the tests with real services.
type target struct {
	relay.Target
	name    string
	hanging chan struct{} // gets a value for each Delete, which then hangs
}

func (t target) Stat(context.Context, string) (s3.Object, error) { return s3.Object{Key: t.name}, nil }

func (t target) Delete(ctx context.Context, _ string) error {
	t.hanging <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

func (target) Unwrap(context.Context, relay.KeyedFile, []*age.Stanza) (relay.Unwrapped, error) {
	return relay.Unwrapped{}, nil
}

func (target) Put(_ context.Context, u s3.Upload, _ io.Reader) error {
	if u.Metadata != nil {
		return errors.New("metadata has arrived")
	}
	return &s3.Failure{Message: "taken", Status: 412, Code: "PreconditionFailed"}
}

type fixture struct {
	*relaytest.Relay
	t       *testing.T
	hanging chan struct{}
}

func start(t *testing.T) fixture {
	hanging := make(chan struct{}, 1000)
	open := func(description []byte) (relay.Target, error) {
		return target{name: strings.Trim(string(description), `"`), hanging: hanging}, nil
	}
	return fixture{relaytest.Start(t, open), t, hanging}
}

func grantOf(name, holder string) relay.Grant {
	return relay.Grant{User: uint32(os.Getuid()), Holder: holder, Target: json.RawMessage(`"` + name + `"`)}
}

func (f fixture) issue(g relay.Grant) relay.Ticket {
	f.t.Helper()
	ticket, err := f.Issue(g)
	if err != nil {
		f.t.Fatal(err)
	}
	return ticket
}

// want checks the name of the target that a ticket leads to. "" stands for a final refusal.
func (f fixture) want(what string, ticket relay.Ticket, name string) {
	f.t.Helper()
	got, err := relay.Dial(ticket).Stat(f.t.Context(), "")
	if got.Key != name || s3.FailureOf(err).Retry != "" || errors.Is(err, fs.ErrNotExist) {
		f.t.Errorf("%s leads to %q, want %q: %v", what, got.Key, name, err)
	}
}

func TestTicketNeedsItsUserAndSecret(t *testing.T) {
	f := start(t)
	own := f.issue(grantOf("shop", ""))
	f.want("the ticket", own, "shop")

	theirs := grantOf("bank", "")
	theirs.User++
	f.want("another user's ticket", f.issue(theirs), "")

	for what, change := range map[string]func(*relay.Ticket){
		"no secret":              func(t *relay.Ticket) { t.Secret = "" },
		"another grant's name":   func(t *relay.Ticket) { t.Grant = f.issue(grantOf("bank", "")).Grant },
		"a path instead of that": func(t *relay.Ticket) { t.Grant = "../grants/" + t.Grant },
	} {
		changed := own
		change(&changed)
		f.want(what, changed, "")
	}

	f.Revoke(own)
	f.want("a revoked ticket", own, "")
}

func TestReplacedGrant(t *testing.T) {
	f := start(t)
	first := f.issue(grantOf("old credentials", "/holder"))
	f.want("the ticket", first, "old credentials")

	f.Grants = relay.NewGrants(f.Place) // the daemon restarts
	if second := f.issue(grantOf("new credentials", "/holder")); second != first {
		t.Error("new credentials have changed the ticket")
	}
	f.want("the ticket of a running job", first, "new credentials")

	moved := grantOf("elsewhere", "/holder")
	moved.Location = "s3://other"
	f.want("the ticket for another repository", f.issue(moved), "elsewhere")
	f.want("the ticket for the former repository", first, "")
}

func TestGrantLastsAsLongAsItsHolder(t *testing.T) {
	f := start(t)
	dir := t.TempDir()
	tickets := map[string]relay.Ticket{"job": f.issue(grantOf("job", ""))}
	for _, name := range []string{"kept", "removed", "overwritten"} {
		tickets[name] = f.issue(grantOf(name, filepath.Join(dir, name)))
	}
	if left, err := f.Sweep(); left != 4 || err != nil {
		t.Errorf("before the tickets have reached their holders, %d grants are left: %v", left, err)
	}

	err := errors.Join(
		os.WriteFile(filepath.Join(dir, "kept"), []byte(tickets["kept"].Secret), 0o600),
		os.WriteFile(filepath.Join(dir, "overwritten"), []byte("a password file"), 0o600),
		os.WriteFile(filepath.Join(f.Place.Grants, ".interrupted"), []byte(`{"secret": "cut`), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if left, err := relay.NewGrants(f.Place).Sweep(); left != 1 || err != nil {
		t.Errorf("the next daemon leaves %d grants: %v", left, err)
	}
	for name, want := range map[string]string{"kept": "kept", "removed": "", "overwritten": "", "job": ""} {
		f.want(name, tickets[name], want)
	}
	if files, _ := os.ReadDir(f.Place.Grants); len(files) != 1 {
		t.Errorf("the files %v are left", files)
	}
}

// A client that sees only a broken connection would repeat the upload until its patience ends.
func TestEarlyRefusalOfLargeUpload(t *testing.T) {
	f := start(t)
	content := make([]byte, 16<<20)
	upload := s3.Upload{Size: int64(len(content)), Metadata: map[string]string{"x-amz-acl": "public-read"}}
	err := relay.Dial(f.issue(grantOf("shop", ""))).Put(t.Context(), upload, bytes.NewReader(content))
	if got := s3.FailureOf(err); got.Code != "PreconditionFailed" || got.Retry != "" {
		t.Errorf("the refusal arrives as %+v", got)
	}
}

func TestBusyGrantHoldsUpNoOther(t *testing.T) {
	f := start(t)
	ctx, cancel := context.WithCancel(t.Context())
	busy := f.issue(grantOf("busy", ""))
	var calls sync.WaitGroup
	for range 2 * relay.CallsPerGrant {
		calls.Go(func() {
			if err := relay.Dial(busy).Delete(ctx, ""); !errors.Is(err, context.Canceled) {
				t.Errorf("a canceled call: %v", err)
			}
		})
	}
	for range relay.CallsPerGrant {
		<-f.hanging
	}

	f.want("another ticket", f.issue(grantOf("calm", "")), "calm")
	if len(f.hanging) > 0 {
		t.Errorf("%d calls exceed the limit", len(f.hanging))
	}
	cancel()
	calls.Wait()
	f.want("the ticket whose calls were canceled", busy, "busy")
}

// A restore with many workers begins more downloads than the relay serves, and none goes on without its key.
func TestKeysDoNotWaitForTransfers(t *testing.T) {
	f := start(t)
	ticket := f.issue(grantOf("busy", ""))
	client := relay.Dial(ticket)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var calls sync.WaitGroup
	for range 2 * relay.ConnectionsPerUser {
		calls.Go(func() {
			if err := client.Delete(ctx, ""); !errors.Is(err, context.Canceled) {
				t.Errorf("a call that should have waited for its turn: %v", err)
			}
		})
	}
	for range relay.CallsPerGrant {
		<-f.hanging
	}

	for _, asker := range []relay.Target{client, relay.Dial(ticket)} {
		if _, err := asker.Unwrap(ctx, relay.KeyedFile{}, nil); err != nil {
			t.Errorf("while all turns are taken, Unwrap: %v", err)
		}
	}
	cancel()
	calls.Wait()
}

func TestConnectionsOfOneUserAreLimited(t *testing.T) {
	f := start(t)
	var last net.Conn
	for range relay.ConnectionsPerUser + 1 {
		conn, err := new(net.Dialer).DialContext(t.Context(), "unix", f.Place.Socket)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		last = conn
	}
	if _, err := last.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a connection beyond the limit: %v", err)
	}
}

// Recovery would take a missing file for the end of the WAL.
func TestAbsentRelayIsAnOutage(t *testing.T) {
	f := start(t)
	ticket := f.issue(grantOf("shop", ""))
	f.Stop()
	_, err := relay.Dial(ticket).Get(t.Context(), "file", s3.Range{End: -1})
	if s3.FailureOf(err).Retry != s3.RetryPatiently || !errors.Is(err, model.ErrNoRelay) ||
		errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without a relay: %v", err)
	}

	f.Resume()
	f.want("the ticket", ticket, "shop")
	if err := relay.Serve(t.Context(), f.Place, nil); err == nil {
		t.Error("a second relay has taken the socket")
	}
}
