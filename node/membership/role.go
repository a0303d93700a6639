package membership

import (
	"context"
	"log/slog"
	"net"
	"os"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/raftstore"
)

// IsServer reports whether the daemon should start as a Raft server. The Raft directory takes precedence over the
// configuration file, which names only the initial servers.
func IsServer(cfg config.Daemon) bool {
	initial := cfg.Cluster.Server && len(cfg.Cluster.Servers) > 0
	return raftstore.IsServerDir(cfg.RaftDir()) || (initial && !raftstore.HasLeft(cfg.RaftDir()))
}

// RemoveStaleSecretKey deletes the secret key if this host has left the Raft group. Failures are only logged, because
// the host's instances need the daemon to start regardless.
func RemoveStaleSecretKey(cfg config.Daemon, log *slog.Logger) {
	if cfg.Cluster.Server || !raftstore.HasLeft(cfg.RaftDir()) {
		return
	}

	for _, path := range cfg.SecretKeyFiles() {
		if _, err := os.Lstat(path); err != nil {
			continue
		}
		if err := os.Remove(path); err != nil {
			log.Error("failed to remove the secret key from this former server", "error", err, "hint", "remove "+path)
		}
	}
}

const methodInvite = "invite"

// invitation asks an agent to become a server. It is sent over mutual TLS and never enters the Raft log.
type invitation struct {
	SecretKey string `json:"secretKey"`
}

// invite asks a host to restart as a server and returns the Raft identity that it will have.
func (g *Group) invite(ctx context.Context, name string) (info raftstore.ServerInfo, err error) {
	host, known := g.Store.State().Host(name)
	if !known {
		return info, model.Errorf(model.CodeNotFound, "host %s does not exist", name)
	}
	key, err := g.Config.ReadSecretKey()
	if err != nil {
		return info, err
	}

	ctx, cancel := context.WithTimeout(ctx, inviteTimeout)
	defer cancel()
	err = g.Peers.Call(ctx, host.API, methodInvite, invitation{SecretKey: string(key)}, &info)
	return info, err
}

// serveInvitation prepares a Raft directory and restarts the daemon as a server. It is idempotent.
func (g *Group) serveInvitation(_ context.Context, from string, request invitation) (raftstore.ServerInfo, error) {
	info := raftstore.ServerInfo{Name: g.Config.Name, Address: g.Config.Listen.Raft}
	if host, known := g.Store.State().Host(from); !known || !host.Server {
		return info, model.Errorf(model.CodeUnauthorized, "%s is not a server and cannot add servers", from)
	}
	if g.Config.Cluster.Server {
		status, err := g.Store.Status()
		info.Incarnation = status.Incarnation
		return info, err
	}
	if request.SecretKey == "" {
		return info, model.Errorf(model.CodeInvalid, "the request contains no secret key")
	}

	// An agent does not listen on the Raft port. If it is taken, the daemon would fail to start as a server.
	listener, err := net.Listen("tcp", g.Config.Listen.Raft)
	if err != nil {
		return info, model.Errorf(model.CodeUnavailable, "%s cannot become a server: %w", g.Config.Name, err)
	}
	if err := listener.Close(); err != nil {
		return info, err
	}

	if err := durable.WriteFile(g.Config.SecretKeyFiles()[0], []byte(request.SecretKey+"\n")); err != nil {
		return info, err
	}
	info.Incarnation, err = raftstore.PrepareJoin(g.Config.RaftDir(), g.Config.GenerationFile())
	if err != nil {
		return info, err
	}

	g.Log.Info("restarting as a Raft server", "inviter", from)
	g.Restart()
	return info, nil
}
