package daemon

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/system/netif"
	"github.com/pgctl/pgctl/system/systemd"
)

const (
	admissionInterval = time.Second
	standDownTimeout  = 5 * time.Second // for PostgreSQL to exit; below the unit's WatchdogSec

	renumberHint = "if the host has a new address, change it in hosts.yaml and run pgctl up; " +
		"see pgctl explain hosts-have-new-addresses"
)

// awaitAdmission returns once this machine may act as its host, or ctx is done. Until then it has no vote, sends no
// heartbeat and starts no instance. It only tells the servers that it exists, and clients why it waits. It fails if the
// configuration is unusable, or no socket can be opened.
func (d *daemon) awaitAdmission(ctx context.Context, keys identity.KeySet) error {
	var refusals sync.WaitGroup
	defer refusals.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var first, last *model.Error
	for ctx.Err() == nil {
		isDuplicate, err := d.claim(ctx, keys)
		if err != nil {
			return err
		}
		if isDuplicate {
			d.standDown(ctx)
		}

		obstacle := d.obstacle(isDuplicate)
		if obstacle == nil && first != nil {
			notifySystemd(d.log, "STATUS=")
			return errRestart // what prepareHost has found is outdated
		}
		if obstacle == nil {
			return nil
		}

		if first == nil {
			first = obstacle
			d.refuseClients(ctx, &refusals, obstacle)
		}
		if last == nil || obstacle.Code != last.Code {
			d.log.Error("waiting: "+obstacle.Message, "hint", obstacle.Hint)
			notifySystemd(d.log, sd.SdNotifyReady+"\nSTATUS=waiting: "+obstacle.Error())
		}
		last = obstacle
		notifySystemd(d.log, sd.SdNotifyWatchdog)
		_ = clock.Sleep(ctx, admissionInterval) // the loop ends with ctx
	}
	return nil
}

// obstacle returns why this machine must not act as its host, or nil.
func (d *daemon) obstacle(isDuplicate bool) *model.Error {
	cfg := d.config
	if _, err := os.Stat(cfg.DuplicateFile()); err == nil || isDuplicate {
		return model.Errorf(model.CodeConflict, "this machine is the second one that reports as host %s", cfg.Name).
			WithHint("power it off; only if it is the one to keep, power off the other and remove %s; "+
				"see pgctl explain duplicate-host", cfg.DuplicateFile())
	}

	address, _, _ := net.SplitHostPort(cfg.Listen.API) // validated by config.Load
	switch {
	case netif.IsForeign(address):
		return model.Errorf(model.CodeUnavailable, "this machine does not have %s, the address of host %s",
			address, cfg.Name).WithHint(renumberHint)
	case !net.ParseIP(address).IsUnspecified() && d.identity.Leaf().VerifyHostname(address) != nil:
		return model.Errorf(model.CodeInvalid, "the certificate of host %s is not valid for its address %s",
			cfg.Name, address).WithHint(renumberHint)
	}
	return nil
}

// claim reports whether one of the servers that this host knew last hears another machine as this host.
func (d *daemon) claim(ctx context.Context, keys identity.KeySet) (isDuplicate bool, err error) {
	own, _ := netip.ParseAddrPort(d.config.Listen.Heartbeat) // if it is malformed, openHeartbeats says so
	hasAddress := own.IsValid() && !netif.IsForeign(own.Addr().String())

	var servers []netip.AddrPort
	for _, h := range d.hostKeys.Hosts {
		if h.Address.IsValid() && (h.Address != own || !hasAddress) {
			servers = append(servers, h.Address)
		}
	}
	if len(servers) == 0 {
		return false, nil
	}

	from := own.Addr() // that of the heartbeats, so that a restarted daemon counts as the same machine
	if !hasAddress && servers[0].Addr().Is4() {
		from = netip.IPv4Unspecified()
	} else if !hasAddress {
		from = netip.IPv6Unspecified()
	}
	socket, err := peer.Listen(d.heartbeatConfig(netip.AddrPortFrom(from, 0).String(), keys))
	if err != nil {
		return false, err
	}
	return socket.Claim(ctx, servers), socket.Close()
}

// standDown ends the instances of this machine, and keeps it out until an operator decides. Otherwise it would take the
// host over, with its older data, as soon as the other machine reboots.
func (d *daemon) standDown(ctx context.Context) {
	var err error
	if systemd.IsService() {
		ctx, cancel := context.WithTimeout(ctx, standDownTimeout)
		defer cancel()
		err = systemd.ShutDownAll(ctx, 0)
	}

	path := d.config.DuplicateFile()
	if _, missing := os.Stat(path); missing != nil {
		text := "Another machine reports as this host. See pgctl explain duplicate-host.\n"
		err = errors.Join(err, durable.WriteFile(path, []byte(text)))
	}
	if err != nil {
		d.log.Error("failed to withdraw this machine, which is the duplicate of a host", "error", err)
	}
}

// refuseClients fails every request to the API with the obstacle until ctx is done. A machine that lacks its address
// listens on those that it has.
func (d *daemon) refuseClients(ctx context.Context, wg *sync.WaitGroup, obstacle *model.Error) {
	listen := d.config.Listen.API
	if address, port, _ := net.SplitHostPort(listen); netif.IsForeign(address) {
		listen = ":" + port
	}

	// Clients try the next daemon only after this code.
	refusal := model.Errorf(model.CodeUnavailable, "%s", obstacle.Message).WithHint("%s", obstacle.Hint)
	server := refusingServer(listen, d.identity, d.log, func() *model.Error { return refusal })
	ignore := func(error) {} // the log has the obstacle too
	if err := startHTTP(ctx, wg, server, ignore); err != nil {
		d.log.Debug("cannot tell clients why the daemon waits", "error", err)
	}
}
