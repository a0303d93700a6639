package membership

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"reflect"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/gossip"
)

// Seeds are the addresses of the servers as this host last saw them. They let the host rejoin even if all servers in
// its configuration file have since been replaced.
type Seeds struct {
	Raft   []string `json:"raft"`   // host:port
	Gossip []string `json:"gossip"` // host:port
}

// LoadSeeds reads the addresses that [Locator.SaveSeeds] has cached. A missing or unreadable file yields none.
func LoadSeeds(cfg config.Daemon, log *slog.Logger) Seeds {
	var seeds Seeds
	data, err := os.ReadFile(cfg.ServersFile())
	if err == nil {
		err = json.Unmarshal(data, &seeds)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("failed to read cached server addresses", "error", err)
	}
	return seeds
}

// Locator finds the Raft servers without using the store.
type Locator struct {
	Config config.Daemon
	Gossip *gossip.Gossip
	Seeds  Seeds // as loaded at startup
	Log    *slog.Logger
}

// RaftAddresses returns the addresses at which servers may be found, most promising first: live gossip members,
// configured servers, then seeds. The list may contain duplicates.
func (l *Locator) RaftAddresses() []string {
	var addresses []string
	for _, m := range l.Gossip.Members() {
		if m.Alive && m.Tags.Server {
			addresses = append(addresses, m.Tags.Raft)
		}
	}
	configured, _ := l.Config.Voters() // validated by config.Load
	for _, v := range configured {
		addresses = append(addresses, v.Address)
	}
	return append(addresses, l.Seeds.Raft...)
}

// SaveSeeds keeps the cached server addresses up to date until ctx is canceled.
func (l *Locator) SaveSeeds(ctx context.Context) {
	saved := l.Seeds
	for clock.Sleep(ctx, 10*time.Second) == nil {
		var current Seeds
		for _, m := range l.Gossip.Members() {
			if m.Tags.Server { // including unreachable ones, which may return
				current.Raft = append(current.Raft, m.Tags.Raft)
				current.Gossip = append(current.Gossip, m.Address)
			}
		}
		if len(current.Raft) == 0 || reflect.DeepEqual(current, saved) {
			continue
		}
		data, err := json.Marshal(current)
		if err == nil {
			err = durable.WriteFile(l.Config.ServersFile(), data)
		}
		if err != nil {
			l.Log.Warn("failed to cache server addresses", "error", err)
			continue
		}
		saved = current
	}
}
