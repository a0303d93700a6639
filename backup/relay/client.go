package relay

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/backup/s3"
	"github.com/pgctl/pgctl/model"
)

// silenceTimeout ends a call to a relay that has frozen. One that runs notices a stall of S3 sooner.
const silenceTimeout = 90 * time.Second

// keyConnections is how many calls that use only keys a client makes at once.
const keyConnections = 8

// newTransport lets calls wait once it has the given number of connections, which the relay might otherwise refuse.
func newTransport(socket string, connections int) *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
			return watchedConn{conn}, err
		},
		DisableCompression:  true,
		MaxConnsPerHost:     connections,
		MaxIdleConnsPerHost: connections,
		IdleConnTimeout:     idleTimeout / 2,
	}
}

// watchedConn fails once nothing has moved in either direction for silenceTimeout.
type watchedConn struct{ net.Conn }

func (c watchedConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(silenceTimeout)) // Read reports a closed connection
	return c.Conn.Read(p)
}

func (c watchedConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(silenceTimeout)) // as in Read
	return c.Conn.Write(p)
}

// ReadFrom is how net/http sends a body.
func (c watchedConn) ReadFrom(r io.Reader) (int64, error) { return copyInBulk(c, r) }

// client is a Target in the relay.
type client struct {
	ticket          Ticket
	transfers, keys *http.Transport // see call.usesOnlyKeys
}

// Dial returns the target of a ticket. It does no I/O. A relay that does not answer counts as an outage that may pass.
func Dial(t Ticket) Target {
	return client{t, newTransport(t.Socket, callsPerGrant), newTransport(t.Socket, keyConnections)}
}

// reply is the body of a response.
type reply struct {
	ctx   context.Context
	lines *bufio.Reader
	io.Closer
}

// send makes a call. content may be nil. The caller must close the result.
func (c client) send(ctx context.Context, arguments call, content io.Reader) (reply, error) {
	arguments.Ticket = c.ticket
	line, err := json.Marshal(arguments)
	if err != nil {
		return reply{}, err
	}
	line = append(line, '\n')

	var body io.Reader = bytes.NewReader(line)
	if content != nil {
		body = io.MultiReader(body, content)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://relay/", body)
	if err != nil {
		return reply{}, err
	}
	request.ContentLength = int64(len(line)) + arguments.Upload.Size

	transport := c.transfers
	if arguments.usesOnlyKeys() {
		transport = c.keys
	}
	response, err := transport.RoundTrip(request) //nolint:bodyclose // the caller does
	if err != nil {
		return reply{}, unanswered(ctx, err)
	}
	return reply{ctx, bufio.NewReader(response.Body), response.Body}, nil
}

func unanswered(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return &s3.Failure{Message: cause.Error(), Cause: cause}
	}
	failure := s3.Interrupted("the host's relay does not answer", err)
	failure.Cause = model.ErrNoRelay
	return failure
}

// next reads an answer, and returns its failure as the error.
func (r reply) next() (a answer, err error) {
	line, err := r.lines.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &a)
	}
	switch {
	case err != nil:
		return a, unanswered(r.ctx, err)
	case a.Failure != nil:
		return a, a.Failure
	}
	return a, nil
}

// Read reads the content of a download.
func (r reply) Read(p []byte) (int, error) {
	n, err := r.lines.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		return n, s3.BrokenOff(err)
	}
	return n, err
}

// ask makes a call that has a single answer.
func (c client) ask(ctx context.Context, arguments call, content io.Reader) (answer, error) {
	r, err := c.send(ctx, arguments, content)
	if err != nil {
		return answer{}, err
	}
	defer r.Close()
	return r.next()
}

func (c client) Get(ctx context.Context, key string, wanted s3.Range) (s3.Part, error) {
	r, err := c.send(ctx, call{Method: methodGet, Key: key, Range: wanted}, nil)
	if err != nil {
		return s3.Part{}, err
	}
	a, err := r.next()
	if err != nil {
		_ = r.Close() // nothing follows
		return s3.Part{}, err
	}
	a.Part.Body = r
	return a.Part, nil
}

func (c client) Put(ctx context.Context, u s3.Upload, content io.Reader) error {
	_, err := c.ask(ctx, call{Method: methodPut, Upload: u}, content)
	return err
}

func (c client) Stat(ctx context.Context, key string) (s3.Object, error) {
	a, err := c.ask(ctx, call{Method: methodStat, Key: key}, nil)
	return a.Object, err
}

func (c client) Walk(ctx context.Context, prefix, after string, each func(s3.Object)) error {
	r, err := c.send(ctx, call{Method: methodWalk, Key: prefix, After: after}, nil)
	if err != nil {
		return err
	}
	defer r.Close()

	for {
		a, err := r.next()
		if err != nil || a.Object.Key == "" {
			return err
		}
		each(a.Object)
	}
}

func (c client) Delete(ctx context.Context, key string) error {
	_, err := c.ask(ctx, call{Method: methodDelete, Key: key}, nil)
	return err
}

func (c client) LockedUntil(ctx context.Context, key string) (time.Time, error) {
	a, err := c.ask(ctx, call{Method: methodLockedUntil, Key: key}, nil)
	return a.Until, err
}

func (c client) Configuration(ctx context.Context, part s3.Configuration) ([]byte, error) {
	a, err := c.ask(ctx, call{Method: methodConfiguration, Configuration: part}, nil)
	return a.Text, err
}

func (c client) Wrap(ctx context.Context, file KeyedFile, fileKey []byte) ([]*age.Stanza, error) {
	a, err := c.ask(ctx, call{Method: methodWrap, File: file, FileKey: fileKey}, nil)
	return a.Stanzas, err
}

func (c client) Unwrap(ctx context.Context, file KeyedFile, stanzas []*age.Stanza) (Unwrapped, error) {
	a, err := c.ask(ctx, call{Method: methodUnwrap, File: file, Stanzas: stanzas}, nil)
	return a.Unwrapped, err
}

func (c client) RenewMarker(ctx context.Context) (model.RuleConflict, error) {
	a, err := c.ask(ctx, call{Method: methodRenewMarker}, nil)
	return a.Conflict, err
}
