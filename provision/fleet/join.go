package fleet

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/contexts"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

// JoinOptions configures Join. Options.SSH must be nil, and only PackageDir is optional.
type JoinOptions struct {
	Options
	Inventory  *Inventory             // lists only the local machine
	Server     string                 // API address (host:port) of a Raft server
	CA         *x509.Certificate      // the installation's root CA, already verified by the caller
	Token      func() (string, error) // returns an admin token; called after confirmation
	PackageDir string                 // as in UpOptions
	ShowPlan   func([]HostPlan) error // as in UpOptions
}

// Join adds the local machine to an existing installation. It needs no key file: a Raft server issues the host
// certificate and supplies the gossip key. Before it changes the machine, it returns CodeRefused if a preflight check
// fails or the plan is not confirmed, and CodeUnavailable if a server's port is unreachable. After a later failure, it
// can be run again.
func Join(ctx context.Context, opts JoinOptions) error {
	in := &installer{
		fleet:        &fleet{Options: opts.Options},
		opts:         UpOptions{Inventory: opts.Inventory, ShowPlan: opts.ShowPlan},
		installation: &installation{Certificate: string(pki.EncodeCertificate(opts.CA.Raw))},
	}
	if err := in.installation.readPackages(opts.PackageDir); err != nil {
		return err
	}
	if err := in.loadBinary(); err != nil {
		return err
	}

	in.addTargets(opts.Inventory.List.Hosts, "")
	defer in.close()
	t := in.targets[0]
	if err := in.inspect(ctx, t); err != nil {
		return err
	}
	if t.facts.Units[host.DaemonUnit].Active {
		return in.resumeJoin(ctx, t)
	}

	if err := in.planSteps(t); err != nil {
		return err
	}
	if _, err := in.showPlan(); err != nil {
		return err
	}
	if err := in.approve("add this machine as host " + t.entry.Name); err != nil || in.DryRun {
		return err
	}

	server, done, err := in.adminClient(opts)
	if err != nil {
		return err
	}
	defer done()
	if err := in.requestAdmission(ctx, server, t); err != nil {
		return err
	}

	if err := in.applySteps(ctx, t); err != nil {
		return err
	}
	if err := in.awaitRegistration(ctx, server); err != nil {
		return err
	}
	in.Progress("%s is a host of %s", t.entry.Name, opts.CA.Subject.CommonName)
	return model.Incomplete(in.omissions()...)
}

// resumeJoin starts any units that an interrupted Join left stopped on a host that was already admitted.
func (in *installer) resumeJoin(ctx context.Context, t *target) error {
	// Pretend that the binary and PostgreSQL are up to date, so that nothing is installed.
	facts := *t.facts
	facts.RunningSum = facts.InstalledSum
	facts.PostgresDirs = []string{"installed"}
	facts.LacksLocale = false
	facts.LacksPgBouncer = false
	facts.LacksExtensions = nil
	desired := host.DesiredState{Units: []string{host.DaemonUnit, host.GuardUnit}}
	t.steps = desired.Plan(&facts)
	if len(t.steps) > 0 {
		in.Changed()
	}

	if !in.DryRun {
		if err := in.applySteps(ctx, t); err != nil {
			return err
		}
	}
	in.Progress("this machine is already a host of the installation; see pgctl host list")
	return nil
}

// adminClient returns a client that authenticates with the admin token. done closes it and deletes the token file.
func (in *installer) adminClient(opts JoinOptions) (server *client.Client, done func(), err error) {
	dir, err := os.MkdirTemp("", "pgctl-join-")
	if err != nil {
		return nil, nil, err
	}
	cleanup := func() { _ = os.RemoveAll(dir) } // a leftover is readable only by root

	ca := filepath.Join(dir, "ca.pem")
	token := filepath.Join(dir, "token")
	if err := durable.WriteFile(ca, []byte(in.installation.Certificate)); err != nil {
		cleanup()
		return nil, nil, err
	}
	if err := contexts.WriteToken(token, opts.Token); err != nil {
		cleanup()
		return nil, nil, err
	}

	server, err = client.New(client.Config{
		Addresses: []string{opts.Server},
		CA:        ca,
		Token:     token,
		UserAgent: "pgctl/" + in.Version,
	})
	if err != nil {
		cleanup()
		return nil, nil, err
	}
	done = func() {
		server.Close()
		cleanup()
	}
	return server, done, nil
}

// requestAdmission obtains the host's certificate and the gossip key from a server, checks connectivity and plans the
// host's steps again.
func (in *installer) requestAdmission(ctx context.Context, server *client.Client, t *target) error {
	key, public, err := pki.NewKeyForSigning()
	if err != nil {
		return err
	}
	secret, err := key.PEM()
	if err != nil {
		return err
	}

	request := api.JoinRequest{
		Name:    t.entry.Name,
		Address: t.entry.Address,
		Traits:  new(t.entry.Traits()),
		Key:     string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})),
	}
	known, err := server.Hosts(ctx, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	if known.LevelInUse != nil { // otherwise the server may be too old for the field
		request.Level = max(t.facts.RunningLevel, 1)
	}

	admission, err := server.AdmitHost(ctx, request)
	if err != nil {
		return err
	}
	in.installation.GossipKey = admission.GossipKey

	var ports []host.Port
	owner := map[string]string{}
	for _, s := range admission.Servers {
		in.installation.Servers = append(in.installation.Servers, initialServer(s))
		for _, port := range []int{APIPort, raftPort, gossipPort} {
			p := host.Port{Network: "tcp", Address: net.JoinHostPort(s.Address, strconv.Itoa(port))}
			ports = append(ports, p)
			owner[p.String()] = s.Name
		}
	}
	if err := t.probePorts(ctx, ports, owner); err != nil {
		return err
	}

	desired, err := in.installation.desiredState(t.entry, t.facts, time.Now())
	if err != nil {
		return err
	}
	addCertificate(desired, []byte(admission.Certificate), secret)
	t.steps = desired.Plan(t.facts)
	return nil
}

// LocalAddress returns the local machine's global unicast IP address. It fails unless there is exactly one.
func LocalAddress() (string, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return "", err
	}

	var found []string
	for _, a := range all {
		if network, ok := a.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			found = append(found, network.IP.String())
		}
	}
	if len(found) != 1 {
		return "", model.Invalid("advertise-address", "cannot choose among the %d addresses of this machine: %s",
			len(found), strings.Join(found, ", ")).
			WithHint("use --advertise-address with the one that other hosts can reach")
	}
	return found[0], nil
}
