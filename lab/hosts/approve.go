package hosts

import (
	"context"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

const approvalTimeout = 2 * time.Minute

// roleLabel lets tests place clusters on or off the servers.
func (h Host) roleLabel() string {
	if h.Server {
		return "server"
	}
	return "data"
}

// approveAgents does what pgctl up would do for the hosts that are no initial servers.
func (l *Lab) approveAgents(ctx context.Context) error {
	o := l.Operator()
	api, err := client.New(client.Config{Addresses: o.Addresses, CA: o.CA, Cert: o.Cert, Key: o.Key, Dial: l.Dial})
	if err != nil {
		return err
	}
	defer api.Close()

	ctx, cancel := context.WithTimeout(ctx, approvalTimeout)
	defer cancel()
	for _, h := range l.Hosts() {
		if h.Server {
			continue
		}
		if err := approve(ctx, api, h); err != nil {
			return fmt.Errorf("approve %s: %w", h.Name, err)
		}
	}
	return nil
}

// approve tries until the servers have elected a Raft leader.
func approve(ctx context.Context, api *client.Client, h Host) error {
	traits := model.HostTraits{DataCenter: h.DataCenter, Labels: map[string]string{"role": h.roleLabel()}}
	for {
		_, err := api.ApproveHost(ctx, h.Name, traits)
		if model.CodeOf(err) == model.CodeNotFound { // an earlier build, as the baseline of a measurement
			return nil
		}
		if err == nil || clock.Sleep(ctx, 200*time.Millisecond) != nil {
			return err
		}
	}
}
