package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"reflect"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
)

// lastServers are the servers as this host last saw them. All that its configuration names may have been replaced while it was
// away: then it finds the group through these.
type lastServers struct {
	Raft   []string `json:"raft"`   // host:port
	Gossip []string `json:"gossip"` // host:port
}

// readServers is empty where nothing is kept: then the configuration has to do.
func (d *daemon) readServers() (last lastServers) {
	text, err := os.ReadFile(d.config.ServersFile())
	if err == nil {
		err = json.Unmarshal(text, &last)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.log.Warn("which servers there were last is not known", "err", err)
	}
	return last
}

// keepServers writes down which servers there are, as they change.
func (d *daemon) keepServers(ctx context.Context) {
	for kept := d.before; clock.Sleep(ctx, 10*time.Second) == nil; {
		var now lastServers
		for _, m := range d.gossip.Members() {
			if m.Tags.Server { // also those that are silent now
				now.Raft, now.Gossip = append(now.Raft, m.Tags.Raft), append(now.Gossip, m.Address)
			}
		}
		if len(now.Raft) == 0 || reflect.DeepEqual(now, kept) {
			continue
		}
		text, err := json.Marshal(now)
		if err == nil {
			err = durable.WriteFile(d.config.ServersFile(), text)
		}
		if err != nil {
			d.log.Warn("which servers there are cannot be noted", "err", err)
			continue
		}
		kept = now
	}
}

// serverAddresses are where an agent finds the store: what gossip knows, the configured list, and who was there before.
func (d *daemon) serverAddresses() []string {
	var addresses []string
	for _, m := range d.gossip.Members() {
		if m.Alive && m.Tags.Server {
			addresses = append(addresses, m.Tags.Raft)
		}
	}
	voters, _ := d.config.Voters() // was checked when the configuration was read
	for _, v := range voters {
		addresses = append(addresses, v.Address)
	}
	return append(addresses, d.before.Raft...)
}
