package host

import (
	"context"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/system/systemd"
)

// shutdownPatience is how long PostgreSQL may take for a fast shutdown, which waits for standbys that it has lost.
const shutdownPatience = 20 * time.Second

// Member is what a machine's own files say about its place in an installation.
type Member struct {
	Name     string   `json:"name,omitempty"`
	Address  string   `json:"address,omitempty"`
	IsServer bool     `json:"isServer,omitempty"` // it has a Raft directory
	Servers  []string `json:"servers,omitempty"`  // names of the Raft servers when it last had the state; nil if unknown
}

// readMember returns the zero value for a machine without a valid configuration.
func readMember(configPath string) Member {
	cfg, err := config.Load(configPath)
	if err != nil {
		return Member{}
	}

	var seeds config.Seeds
	text, _ := os.ReadFile(cfg.SeedFiles()[0]) // missing until the daemon has joined
	_ = json.Unmarshal(text, &seeds)           // the servers are then unknown
	return Member{
		Name:     cfg.Name,
		Address:  cfg.Address,
		IsServer: raftstore.IsServerDir(cfg.RaftDir()),
		Servers:  seeds.Names,
	}
}

// leaveAddress ends all that may still listen on the host's former address. It also readmits a machine that was kept
// out as a duplicate, so the caller must have checked that the other one is gone.
func leaveAddress(ctx context.Context, dataDir string) error {
	if !filepath.IsAbs(dataDir) {
		return model.Errorf(model.CodeInvalid, "the data directory must be an absolute path")
	}

	if err := run(ctx, "systemctl", "stop", DaemonUnit+"*"); err != nil { // a pattern may match nothing
		return err
	}
	if err := systemd.ShutDownAll(ctx, shutdownPatience); err != nil {
		return err
	}

	cfg := config.Daemon{DataDir: dataDir}
	return ignore(os.Remove(cfg.DuplicateFile()), fs.ErrNotExist)
}
