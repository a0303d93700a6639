package relay

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/pgctl/pgctl/backup/s3"
)

// server answers calls. It keeps nothing of a transfer but a buffer.
type server struct{ grants *openGrants }

func (s server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body := bufio.NewReaderSize(r.Body, maxCallSize)
	var c call
	line, err := body.ReadSlice('\n')
	if err == nil {
		err = json.Unmarshal(line, &c)
	}
	if err != nil || slices.Contains(c.Stanzas, nil) {
		refuse(w, r, errors.New("the call to the relay is malformed"))
		return
	}

	grant, err := s.grants.find(c.Ticket, userOf(r.Context()))
	if err != nil {
		refuse(w, r, err)
		return
	}
	if !c.usesOnlyKeys() {
		select {
		case grant.calls <- struct{}{}:
			defer func() { <-grant.calls }()
		case <-r.Context().Done():
			return
		}
	}

	if c.Method == methodGet {
		download(w, r, grant.target, c)
		return
	}
	lines := json.NewEncoder(w)
	each := func(o s3.Object) { _ = lines.Encode(answer{Object: o}) } // a client that has gone ends the context
	a, err := dispatch(r.Context(), grant.target, c, body, each)
	if err != nil {
		refuse(w, r, err)
		return
	}
	_ = lines.Encode(a) // nobody else could be told
}

// dispatch calls any method but Get. each gets the objects of a listing.
func dispatch(ctx context.Context, t Target, c call, content io.Reader, each func(s3.Object)) (a answer, err error) {
	switch c.Method {
	case methodPut:
		err = t.Put(ctx, c.Upload, content)
	case methodStat:
		a.Object, err = t.Stat(ctx, c.Key)
	case methodWalk:
		err = t.Walk(ctx, c.Key, c.After, each)
	case methodDelete:
		err = t.Delete(ctx, c.Key)
	case methodLockedUntil:
		a.Until, err = t.LockedUntil(ctx, c.Key)
	case methodConfiguration:
		a.Text, err = t.Configuration(ctx, c.Configuration)
	case methodWrap:
		a.Stanzas, err = t.Wrap(ctx, c.File, c.FileKey)
	case methodUnwrap:
		a.Unwrapped, err = t.Unwrap(ctx, c.File, c.Stanzas)
	case methodRenewMarker:
		a.Conflict, err = t.RenewMarker(ctx)
	default:
		err = fmt.Errorf("the relay has no method %.40q", c.Method)
	}
	return a, err
}

// refuse answers with a failure. It first takes the rest of an upload: the client would otherwise see only that its
// connection has broken, and try again.
func refuse(w http.ResponseWriter, r *http.Request, err error) {
	_, _ = io.Copy(io.Discard, r.Body) // a client that has gone needs no answer
	failure := s3.FailureOf(err)
	failure.Message = err.Error()
	_ = json.NewEncoder(w).Encode(answer{Failure: &failure}) // nobody else could be told
}

// download answers a Get. If the content breaks off, so does the response.
func download(w http.ResponseWriter, r *http.Request, t Target, c call) {
	part, err := t.Get(r.Context(), c.Key, c.Range)
	if err != nil {
		refuse(w, r, err)
		return
	}
	defer part.Body.Close()

	_ = json.NewEncoder(w).Encode(answer{Part: part}) // the copy fails too
	if _, err := copyInBulk(w, part.Body); err != nil {
		_ = http.NewResponseController(w).Flush() // what has arrived counts as progress
		panic(http.ErrAbortHandler)
	}
}
