package leftovers

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/raftstore"
)

// countTimeout is how long a host may take for the sizes in one answer.
const countTimeout = 2 * time.Second

type request struct {
	Cluster string `json:"cluster,omitempty"`
	ID      string `json:"id,omitempty"` // to remove
}

// directory is what a host says about one of its leftovers.
type directory struct {
	instance.Leftover
	Bytes int64  `json:"bytes,omitempty"`
	Host  string `json:"-"` // that was asked
}

// idOf returns an ID that changes with any of parts, so that a dismissal hits only what its caller has seen.
func idOf(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return fmt.Sprintf("%d%x", sum[0]%10, sum[1:6]) // with a digit first, it is never a cluster's name
}

func (d directory) id() string { return idOf(d.Host, d.Path, d.Diverged) }

// search returns this host's leftovers of a cluster or, for the empty name, of none.
func (h *handlers) search(cluster string) (all []directory, err error) {
	if !h.env.IsCaughtUp() {
		return nil, model.Errorf(model.CodeUnavailable, "%s has not caught up with the servers", h.env.Config.Name)
	}
	found, err := h.janitor.Leftovers(cluster)
	if err != nil {
		return nil, err
	}
	if cluster == "" {
		for _, path := range raftstore.LeftDirs(h.env.Config.RaftDir()) {
			found = append(found, instance.Leftover{Kind: api.LeftoverRaft, Path: path})
		}
	}

	for _, l := range found {
		all = append(all, directory{Leftover: l, Host: h.env.Config.Name})
	}
	return all, nil
}

func (h *handlers) listLocal(ctx context.Context, _ string, in request) ([]directory, error) {
	all, err := h.search(in.Cluster)
	if len(all) == 0 {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	select {
	case h.counting <- struct{}{}:
		defer func() { <-h.counting }()
	case <-ctx.Done():
		return all, nil
	}

	for n, d := range all {
		if size := instance.FileBytes(ctx, append([]string{d.Path}, d.WALDirs...)); ctx.Err() == nil {
			all[n].Bytes = size
		}
	}
	return all, nil
}

func (h *handlers) removeLocal(ctx context.Context, _ string, in request) (none struct{}, err error) {
	if err := h.env.Store.Linearize(ctx); err != nil { // stale state could show assigned data as a leftover
		return none, err
	}
	all, err := h.search(in.Cluster)
	if err != nil {
		return none, err
	}

	for _, d := range all {
		if d.id() == in.ID {
			return none, h.janitor.RemoveLeftover(ctx, d.Leftover)
		}
	}
	return none, model.Errorf(model.CodeNotFound, "%s no longer has that leftover", h.env.Config.Name)
}
