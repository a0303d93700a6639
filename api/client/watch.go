package client

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
)

const (
	maxEndpointsAge = 2 * time.Second  // a daemon announces when its state gets this old
	maxSilence      = 40 * time.Second // more than two keep-alive intervals
	reconnectPause  = time.Second
)

// WatchEndpoints calls handle with the endpoints of a cluster, at once and whenever they may have changed, until ctx is
// done. It listens to all configured daemons, because the host that fails may be one of them, and ignores those that
// have lost the Raft leader. The epoch can go back when the best-informed daemon is lost. Calls do not overlap.
func (c *Client) WatchEndpoints(ctx context.Context, name string, handle func(api.Endpoints)) {
	var mu sync.Mutex
	views := make([]*api.Endpoints, len(c.baseURLs))

	var wg sync.WaitGroup
	defer wg.Wait()
	for i, base := range c.baseURLs {
		update := func(view *api.Endpoints) {
			mu.Lock()
			defer mu.Unlock()
			if view == nil && views[i] == nil {
				return
			}
			views[i] = view
			if best := bestView(views); best != nil && ctx.Err() == nil {
				handle(*best)
			}
		}

		wg.Go(func() {
			for ctx.Err() == nil {
				c.streamEndpoints(ctx, base, name, update)
				update(nil)
				_ = clock.Sleep(ctx, reconnectPause)
			}
		})
	}
}

// bestView returns the view with the highest epoch, or nil. Within an epoch it prefers one that has a primary, since
// daemons learn of its opening from heartbeats, which have no index.
func bestView(views []*api.Endpoints) (best *api.Endpoints) {
	for _, v := range views {
		switch {
		case v == nil:
		case best == nil || v.Epoch > best.Epoch:
			best = v
		case v.Epoch < best.Epoch:
		case (v.Primary == nil) != (best.Primary == nil):
			if v.Primary != nil {
				best = v
			}
		case v.Index > best.Index:
			best = v
		}
	}
	return best
}

// streamEndpoints passes the events of one daemon to update until the stream fails. A stale one is passed as nil.
func (c *Client) streamEndpoints(ctx context.Context, base, name string, update func(*api.Endpoints)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(maxSilence, cancel)
	defer silence.Stop()

	response, err := c.send(ctx, base,
		request{method: http.MethodGet, path: clusterPath(name, "/endpoints"), accept: "text/event-stream"})
	if err != nil {
		return
	}
	defer response.Body.Close()

	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		silence.Reset(maxSilence)
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		if !ok {
			continue
		}

		view := &api.Endpoints{}
		if json.Unmarshal(data, view) != nil || view.AgeMs >= maxEndpointsAge.Milliseconds() {
			view = nil
		}
		update(view)
	}
}
