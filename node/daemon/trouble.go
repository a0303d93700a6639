package daemon

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/pki"
)

const (
	troubleAgain = time.Hour // the same trouble with the same host becomes an event again
)

// troubles takes what goes wrong between daemons from wherever it is noticed, to be recorded when the
// store is there.
type troubles chan model.Event

// tell never blocks; what nobody takes is in the log.
func (t troubles) tell(e model.Event) {
	select {
	case t <- e:
	default:
	}
}

// connectionFailed says why another daemon cannot be talked to, and tells people if only they can change
// that: a certificate of another authority, or one that expired.
func (d *daemon) connectionFailed(peer string, err error) error {
	err = pki.Explain(err)
	if e, ok := errors.AsType[*model.Error](err); ok {
		d.troubles.tell(model.Event{
			Severity: model.SeverityWarning, Host: d.config.Name, Kind: "connection.refused",
			Message: fmt.Sprintf("%s and this daemon (%s) refuse each other: %v", peer, d.config.Name, e),
		})
	}
	return err
}

// gossipFailed does the same for gossip. What comes without an address comes with one as well.
func (d *daemon) gossipFailed(e *model.Error) {
	if strings.Contains(e.Message, "another host") {
		return
	}
	d.troubles.tell(model.Event{Severity: model.SeverityWarning, Host: d.config.Name, Kind: "gossip.refused", Message: e.Error()})
}

// recordTroubles records each trouble once an hour, on the daemon that leads the Raft group: all of them
// notice the same.
func (d *daemon) recordTroubles(ctx context.Context) {
	said := map[string]time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-d.troubles:
			now := time.Now()
			for text, at := range said {
				if now.Sub(at) >= troubleAgain {
					delete(said, text)
				}
			}
			if _, known := said[e.Message]; known || !d.config.Cluster.Server || !d.store.IsLeader() {
				continue
			}
			said[e.Message] = now
			d.note(e)
		}
	}
}
