package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/fleet"
	"github.com/pgctl/pgctl/provision/pki"
)

const (
	startTimeout = 40 * time.Second
	logTailLines = 15
	// firstPortSetting is the setting that holds the lowest port assigned to clusters.
	firstPortSetting = "postgres.port.first"
)

// ProgressFunc prints one line of progress. The format has no trailing newline.
type ProgressFunc func(format string, args ...any)

// Plan is like Open, and checks that Prepare would accept the number of hosts. It changes nothing.
func Plan(dir string, hosts int) (*Playground, error) {
	p, err := Open(dir)
	switch {
	case hosts == 0:
	case model.CodeOf(err) == model.CodeNotFound:
		return nil, cmp.Or(checkCount(hosts), err)
	case err == nil && p.Count != hosts:
		return nil, model.Errorf(model.CodeConflict, "the playground in %s has %d hosts", p.Dir, p.Count).
			WithHint("remove it with `pgctl dev down --purge`")
	}
	return p, err
}

// Prepare opens the playground in dir or creates it, redoing an interrupted creation. For an existing
// playground, hosts must be 0 or its number of hosts. It returns CodeConflict if it is not, CodeInvalid if a new
// playground cannot have that many hosts or be created in dir, and the errors of Open other than CodeNotFound.
func Prepare(dir string, hosts int, now time.Time, progress ProgressFunc) (*Playground, error) {
	p, err := Plan(dir, hosts)
	switch {
	case model.CodeOf(err) == model.CodeNotFound:
		p, err = create(dir, hosts)
		if err != nil {
			return nil, err
		}
	case err != nil:
		return nil, err
	}

	if _, err := os.Stat(p.ContextFile()); err == nil {
		return p, p.renewCertificates(now) // the context file is written last, so creation was complete
	}

	progress("creating playground %s", p.Dir)
	if err := p.writeFiles(now); err != nil {
		return nil, err
	}
	return p, p.writeContext()
}

// Up starts all hosts and waits until they have joined the installation. For command, see DaemonCommand. It returns
// CodeConflict if a port is in use, and CodeUnavailable if a daemon exits or the hosts do not join in time. Hosts that
// have started keep running, and Up may be repeated.
func (p *Playground) Up(ctx context.Context, command []string, progress ProgressFunc) error {
	if err := p.checkPorts(); err != nil {
		return err
	}

	for _, h := range p.Hosts() {
		if err := h.Start(command); err != nil {
			return err
		}
		id, _ := h.Daemon()
		progress("%s: daemon on %s, data center %s (process %d)", h.Name, h.Address, h.DataCenter, id.PID)
	}

	api, err := client.New(p.ClientConfig())
	if err != nil {
		return err
	}
	defer api.Close()

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := p.awaitGroup(ctx, api, progress); err != nil {
		return err
	}

	if err := p.approveHosts(ctx, api); err != nil {
		return err
	}

	ca, err := pki.LoadCA(p.file("ca.pem"), p.file("ca-key.pem"))
	if err != nil {
		return err
	}
	if _, err := fleet.EnableCertificateRenewal(ctx, api, ca); err != nil {
		return err
	}

	if err := setDefault(ctx, api, firstPortSetting, firstPostgresPort); err != nil {
		return err
	}
	// The hosts share one disk, and the sizes in manifests are meant for servers.
	if err := setDefault(ctx, api, "overcommit.storage", 0); err != nil {
		return err
	}
	return p.useRepository(ctx, api)
}

// approveHosts approves the hosts that are new. It leaves alone what the user has approved since.
func (p *Playground) approveHosts(ctx context.Context, api *client.Client) error {
	known, err := api.Hosts(ctx, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	unapproved := map[string]bool{}
	for _, h := range known.Hosts {
		unapproved[h.Name] = h.Unapproved
	}

	for _, h := range p.Hosts() {
		if !unapproved[h.Name] {
			continue
		}
		if _, err := api.ApproveHost(ctx, h.Name, model.HostTraits{DataCenter: h.DataCenter}); err != nil {
			return err
		}
	}
	return nil
}

// awaitGroup waits until there is a Raft leader and it has heard from all hosts.
func (p *Playground) awaitGroup(ctx context.Context, api *client.Client, progress ProgressFunc) error {
	reported := ""
	for {
		ready, now := p.groupState(ctx, api)
		if now != reported {
			progress("%s", now)
			reported = now
		}
		if ready {
			return nil
		}

		for _, h := range p.Hosts() {
			if _, running := h.Daemon(); !running {
				return model.Errorf(model.CodeUnavailable, "the daemon on %s exited:\n%s",
					h.Name, tail(h.logFile(), logTailLines)).
					WithHint("the full log is %s; stop the other hosts with `pgctl dev down`", h.logFile())
			}
		}

		select {
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return model.Errorf(model.CodeUnavailable, "timed out waiting for the daemons: %s", reported).
					WithHint("see `pgctl dev logs`")
			}
			return ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (p *Playground) groupState(ctx context.Context, api *client.Client) (ready bool, now string) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()

	servers, err := api.Servers(ctx)
	if err != nil {
		return false, "waiting for the API"
	}
	leader := ""
	for _, s := range servers.Servers {
		if s.Role == "leader" {
			leader = s.Name
		}
	}
	if leader == "" {
		return false, "waiting for a Raft leader"
	}

	hosts, err := api.Hosts(ctx, client.ReadOptions{})
	joined := 0
	for _, h := range hosts.Hosts {
		if h.HeartbeatAgeMs != nil { // until then, placement takes the host for unreachable
			joined++
		}
	}
	if err != nil || joined < p.Count {
		return false, fmt.Sprintf("%s is Raft leader; %d of %d hosts have joined", leader, joined, p.Count)
	}
	return true, fmt.Sprintf("%s is Raft leader; all %d hosts have joined", leader, p.Count)
}
