package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/raftstore"
)

// A daemon is a server or an agent for as long as it works. To become the other it stops all that it does and starts
// anew, in the same process; Postgres goes on, as with every restart of the daemon.

// errOtherRole ends a daemon that is to start anew: it was invited to the servers, is to make a new group, or follows others.
var errOtherRole = errors.New("this daemon starts anew")

// Run works until ctx ends or something fails that only a new process can put right.
func Run(ctx context.Context, cfg config.Daemon, version string) error {
	aside, first := "", cfg.Cluster.Server && len(cfg.Cluster.Servers) > 0
	for {
		// The role is on the disk, too.
		if err := instance.AwaitDisk(ctx, cfg, newLogger(cfg.Log)); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		now := cfg
		now.Cluster.Server = raftstore.Serves(cfg.RaftDir()) || first && !raftstore.HasLeft(cfg.RaftDir())
		err := workAs(ctx, now, version, aside)
		switch aside = ""; {
		case errors.Is(err, raftstore.ErrExcluded):
			if aside, err = raftstore.Leave(cfg.RaftDir()); err != nil {
				return model.Errorf(model.CodeUnavailable, "the former part of this host in the replicated state cannot be put aside: %v", err)
			}
		case !errors.Is(err, errOtherRole):
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// forgetKey removes the key for secrets from a host that is no server any more. Its PostgreSQL servers need a daemon also
// where that fails.
func (d *daemon) forgetKey() {
	if d.config.Cluster.Server || !raftstore.HasLeft(d.config.RaftDir()) {
		return
	}
	for _, path := range d.config.KeyFiles() {
		if _, err := os.Lstat(path); err != nil {
			continue
		}
		if err := os.Remove(path); err != nil {
			d.log.Error("the key for secrets stays on a host that is no server any more", "err", err, "hint", "remove "+path)
		}
	}
}

// invitation asks a daemon to become a server. It travels from one host's certificate to another's, and is in no log.
type invitation struct {
	SecretKey string `json:"secretKey"`
}

// serveInvitation makes this daemon a server: it answers as whom, and starts anew.
func (d *daemon) serveInvitation(_ context.Context, from string, body json.RawMessage) (any, error) {
	if host, known := d.store.State().Host(from); !known || !host.Server {
		return nil, model.Errorf(model.CodeUnauthorized, "%s is no server, and invites nobody", from)
	}
	as := raftstore.ServerInfo{Name: d.config.Name, Address: d.config.Listen.Raft}
	if d.config.Cluster.Server {
		own, err := d.store.Standing()
		as.Incarnation = own.Incarnation
		return as, err
	}
	var i invitation
	if err := json.Unmarshal(body, &i); err != nil || i.SecretKey == "" {
		return nil, model.Errorf(model.CodeInvalid, "unreadable request")
	}
	// As an agent it never listened there: a port that is taken must not cost this host its daemon.
	free, err := net.Listen("tcp", d.config.Listen.Raft)
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "%s cannot be a server: %v", d.config.Name, err)
	}
	if err := free.Close(); err != nil {
		return nil, err
	}
	_, err = durable.WriteFunc(d.config.KeyFiles()[0], func(w io.Writer) (int64, error) {
		n, err := io.WriteString(w, i.SecretKey+"\n")
		return int64(n), err
	})
	if err == nil {
		as.Incarnation, err = raftstore.Prepare(d.config.RaftDir(), d.config.GenerationFile())
	}
	if err != nil {
		return nil, err
	}
	d.log.Info("this daemon becomes a server", "invited by", from)
	d.startAnew()
	return as, nil
}

// startAnew ends this run of the daemon, once its present answers are given.
func (d *daemon) startAnew() {
	select {
	case d.anew <- errOtherRole:
	default: // it does already
	}
}

// tellAside records that this host left the servers, and where its part of the state is kept.
func (d *daemon) tellAside(ctx context.Context, aside string) {
	for aside != "" && !d.current.Load() {
		if clock.Sleep(ctx, 200*time.Millisecond) != nil {
			return
		}
	}
	if aside != "" {
		d.note(model.Event{
			Severity: model.SeverityInfo, Host: d.config.Name, Kind: "server.left",
			Message: "the servers go on without " + d.config.Name + ", which is an agent now; its former part of the state is kept in " + aside,
		})
	}
}
