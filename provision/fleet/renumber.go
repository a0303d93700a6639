package fleet

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

// Up renumbers a host by giving it a certificate, a configuration and seeds with the new addresses. The daemons do the
// rest: they find each other, and commit the addresses to the Raft configuration and the host records.

// renumberingFile is in an installation's directory from the start of a renumbering until Up has reached all hosts.
const renumberingFile = "renumbering.json"

// renumbering is the content of that file.
type renumbering struct {
	// Unfinished is set while Up is at work. Its next run then goes on without the hosts that do not answer.
	Unfinished bool `json:"unfinished,omitempty"`
	// Routes says, by host, how it was last reached, and so under which name its SSH host key is known.
	Routes map[string]provision.Route `json:"routes"`
}

// loadRenumbering reads the state of an earlier renumbering, and adds the routes of the saved inventory.
func (in *installer) loadRenumbering() error {
	r := &in.renumbering
	r.Routes = map[string]provision.Route{}
	if in.opts.Reinitialize {
		return nil
	}
	for _, h := range in.earlier.entries {
		r.Routes[h.Name] = h.SSH
	}

	path := in.installation.file(renumberingFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, r)
	}
	if err != nil {
		return model.Errorf(model.CodeInvalid, "cannot read %s: %w", path, err).WithHint("remove it")
	}
	return nil
}

// saveRenumbering records that hosts are being renumbered, if they are.
func (in *installer) saveRenumbering() error {
	if !in.isRenumbering() {
		return nil
	}
	in.renumbering.Unfinished = true
	return in.writeRenumbering()
}

// finishRenumbering keeps only the routes of the hosts that were not reached.
func (in *installer) finishRenumbering() error {
	path := in.installation.file(renumberingFile)
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}

	in.renumbering.Unfinished = false
	for _, t := range in.targets {
		delete(in.renumbering.Routes, t.entry.Name)
	}
	if len(in.renumbering.Routes) == 0 {
		return os.Remove(path)
	}
	return in.writeRenumbering()
}

func (in *installer) writeRenumbering() error {
	text, err := json.Marshal(in.renumbering)
	if err != nil {
		return err
	}
	return durable.WriteFile(in.installation.file(renumberingFile), text)
}

func (in *installer) isRenumbering() bool { return in.renumbering.Unfinished || len(in.moving()) > 0 }

// moving returns the hosts that get a new address.
func (in *installer) moving() []*target {
	return slices.DeleteFunc(slices.Clone(in.targets), func(t *target) bool { return t.formerAddress == "" })
}

// identify returns the host that a machine is and, unless that has address already, its former address. Both are empty
// for a new machine. The certificate comes first, because the configuration may have been edited by hand.
func identify(facts *host.Facts, address string) (name, former string) {
	name = facts.Member.Name
	if facts.Member.Address != address {
		former = facts.Member.Address
	}

	block, _ := pem.Decode([]byte(facts.Certificate))
	if block == nil {
		if !facts.Member.IsServer { // its credentials were deleted to use it again, or it has only a package's example
			return "", ""
		}
		return name, former
	}
	certificate, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return name, former
	}

	if certificate.VerifyHostname(address) != nil && len(certificate.IPAddresses) > 0 {
		former = certificate.IPAddresses[0].String()
	}
	return pki.HostOf(certificate), former
}

// checkIdentity finds out whether an inspected host has moved. It refuses a machine that is another host, and a new
// machine for an initial server at a new address.
func (in *installer) checkIdentity(t *target) error {
	name, former := identify(t.facts, t.entry.Address)
	if name != "" && name != t.entry.Name {
		return model.Errorf(model.CodeRefused, "the machine at %s is host %s", t.entry.Address, name).
			WithHint("list that address for %s; to use the machine for %s instead, drain and remove %[1]s, and "+
				"move /etc/pgctl and %[3]s aside on it", name, t.entry.Name, t.facts.DataDir)
	}

	kept := in.installation.serverAddress(t.entry.Name)
	if name == "" && kept != "" && kept != t.entry.Address {
		return model.Errorf(model.CodeRefused, "the machine at %s is new, and initial server %s has address %s",
			t.entry.Address, t.entry.Name, kept).
			WithHint("only a host with its disks can move; give a new machine the old address or a new host name; " +
				"if all hosts are lost, use --reinitialize")
	}

	t.formerAddress = former
	return nil
}

// inspectAll inspects the hosts. During a renumbering, it sets those aside that it knows and cannot reach.
func (in *installer) inspectAll(ctx context.Context) error {
	failures := make([]error, len(in.targets))
	err := in.forEach(ctx, in.targets, func(t *target) error {
		err := in.inspect(ctx, t)
		if err == nil {
			err = in.checkIdentity(t)
		}
		failures[slices.Index(in.targets, t)] = err
		return nil
	})
	if err != nil {
		return err
	}

	all := in.targets
	maySkip := in.isRenumbering()
	for n, t := range all {
		_, isKnown := in.renumbering.Routes[t.entry.Name]
		isSilent := model.CodeOf(failures[n]) == model.CodeUnavailable && t.remote.Load() == nil
		if failures[n] != nil && maySkip && isKnown && isSilent {
			in.Progress("%s", model.Message(t.wrapError(failures[n])))
			in.skipped = append(in.skipped, t)
			failures[n] = nil
		}
	}

	in.targets = slices.DeleteFunc(slices.Clone(all), func(t *target) bool { return slices.Contains(in.skipped, t) })
	return in.forEach(ctx, all, func(t *target) error { return failures[slices.Index(all, t)] })
}

// checkRenumbering refuses to create a second machine for a host, and a renumbering that cannot lead to a quorum.
func (in *installer) checkRenumbering(ctx context.Context) error {
	if err := in.forEach(ctx, in.moving(), func(t *target) error { return in.checkVacated(ctx, t) }); err != nil {
		return err
	}

	reached, servers := reachedServers(in.targets, in.installation.Servers)
	if len(reached) > len(servers)/2 || in.hasQuorum(ctx) {
		return ctx.Err()
	}
	missing := slices.DeleteFunc(slices.Clone(servers), func(name string) bool { return slices.Contains(reached, name) })
	return model.Errorf(model.CodeRefused, "cannot renumber without a majority of the Raft servers: "+
		"reached %d of %d with their data, but not %s", len(reached), len(servers), strings.Join(missing, ", ")).
		WithHint("nothing was changed. Start and list them; if they are lost for good, see " +
			"pgctl explain hosts-have-new-addresses")
}

// reachedServers returns the names of the Raft servers, and those of them that are among targets and have their Raft
// directories. The hosts may remember different groups. It goes by the one that lacks the fewest for a majority: Raft
// itself ensures that an outdated one commits nothing.
func reachedServers(targets []*target, initial []initialServer) (reached, servers []string) {
	present := func(names []string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return !slices.ContainsFunc(targets, func(t *target) bool {
				return t.entry.Name == name && t.facts.Member.IsServer
			})
		})
	}
	lacking := func(names []string) int { return len(names)/2 + 1 - len(present(names)) }

	for _, t := range targets {
		known := t.facts.Member.Servers
		if len(known) > 0 && (servers == nil || lacking(known) < lacking(servers)) {
			servers = known
		}
	}
	if servers == nil {
		for _, s := range initial {
			servers = append(servers, s.Name)
		}
	}
	return present(servers), servers
}

func (in *installer) hasQuorum(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	if _, err := in.connectAPI(ctx); err != nil {
		return false
	}
	_, err := in.api.Hosts(ctx, client.ReadOptions{Consistent: true})
	return err == nil
}

// checkVacated refuses if this machine or one of the hosts finds the daemon of t at its former address, or another
// machine that is t admits a login there. Without a daemon, that one may still run a primary.
func (in *installer) checkVacated(ctx context.Context, t *target) error {
	dialers := []dialFunc{new(net.Dialer).DialContext}
	for _, other := range in.targets {
		if remote := other.remote.Load(); remote != nil {
			dialers = append(dialers, remote.DialContext)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	address := net.JoinHostPort(t.formerAddress, strconv.Itoa(APIPort))
	found := make([]string, len(dialers))
	var wg sync.WaitGroup
	for n, dial := range dialers {
		wg.Go(func() { found[n] = hostAt(ctx, dial, address, in.installation.ca) })
	}
	hasTwin := in.hasTwin(ctx, t)
	wg.Wait()

	if !hasTwin && !slices.Contains(found, t.entry.Name) {
		return nil
	}
	return model.Errorf(model.CodeRefused, "the host still answers at its old address %s", t.formerAddress).
		WithHint("nothing was changed. If the machine at %s is a copy, power off one of the two for good; "+
			"if it has both addresses, run systemctl stop pgctl on it", t.entry.Address)
}

// hasTwin reports whether the former SSH route of t leads to another machine with a certificate of that host.
func (in *installer) hasTwin(ctx context.Context, t *target) bool {
	if in.SSH == nil || t.formerRoute.Address == "" || t.formerRoute == t.entry.SSH {
		return false
	}
	remote, err := in.SSH.DialKnown(ctx, t.formerRoute)
	if err != nil {
		return false
	}
	defer remote.Close()

	files, err := remote.Run(ctx, "cat "+host.CertificatePath+" "+host.CAPath+" /proc/sys/kernel/random/boot_id", nil)
	name, _ := identify(&host.Facts{Certificate: files}, t.entry.Address)
	isOurs := strings.Contains(files, strings.TrimSpace(in.installation.Certificate))
	return err == nil && isOurs && name == t.entry.Name && !strings.Contains(files, t.facts.BootID)
}

// hostAt returns the name of the installation's host whose daemon listens at address, or "" if anything else or nothing
// does.
func hostAt(ctx context.Context, dial dialFunc, address string, ca *pki.CA) string {
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		return ""
	}
	defer conn.Close()

	// The certificate is verified below, whatever its address and dates.
	unverified := &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13} //nolint:gosec // verified below
	secure := tls.Client(conn, unverified)
	if secure.HandshakeContext(ctx) != nil {
		return ""
	}
	return ca.HostIn(secure.ConnectionState().PeerCertificates)
}

// addRenumberingSteps puts the steps that only a host with a new address needs before its others. They precede the
// certificate and the configuration, by which the next run would tell that they are still due.
func (in *installer) addRenumberingSteps() {
	var seeds config.Seeds
	for _, t := range slices.Concat(in.targets, in.skipped) {
		seeds.Gossip = append(seeds.Gossip, net.JoinHostPort(t.entry.Address, strconv.Itoa(gossipPort)))
		if t.facts == nil || t.facts.Member.IsServer {
			seeds.Raft = append(seeds.Raft, net.JoinHostPort(t.entry.Address, strconv.Itoa(raftPort)))
		}
	}

	for _, t := range in.moving() {
		leave := host.Step{Kind: host.LeaveAddress, Address: t.formerAddress, Path: t.dataDir()}
		t.steps = slices.Insert(t.steps, 0, leave, seedsStep(seeds))
	}
}

// describeRenumbering adds to the plan what moves, what does not, and what in the list no longer fits.
func (in *installer) describeRenumbering(ctx context.Context) {
	for _, t := range in.moving() {
		in.Progress("%s: move from %s to %s", t.entry.Name, t.formerAddress, t.entry.Address)
	}
	in.reportSkipped()
	for _, note := range misfits(in.opts.Inventory.List.Production, in.targets) {
		in.Progress("note: %s", note)
	}
	if in.DryRun && in.hasQuorum(ctx) {
		in.reportSourceRanges(ctx)
	}
}

func (in *installer) reportSkipped() {
	for _, t := range in.skipped {
		in.Progress("%s does not answer and is left as it is; run pgctl up again when it is back", t.entry.Name)
	}
}

// misfits describes the networks of an inventory that the hosts have left. It does no I/O.
func misfits(wanted provision.Production, targets []*target) (notes []string) {
	var subnets []string
	for _, t := range targets {
		subnets = append(subnets, t.facts.Subnets...)
	}
	for _, text := range wanted.VirtualIPs {
		if first, _, _ := model.ParseAddressRange(text); !inAny(subnets, first.String()) {
			notes = append(notes, fmt.Sprintf("the virtual IPs %s are in no subnet of the hosts; clusters run without "+
				"them until virtualIPs has a range that is, and pgctl dsn lists the hosts instead", text))
		}
	}

	if left := leftNetworks(wanted.ClientNetworks, targets); left != "" {
		notes = append(notes, "clientNetworks "+left+"; if the clients have moved too, add their new network")
	}
	return notes
}

// leftNetworks completes a sentence about networks that have the former address of a host, but not its new one. It
// returns "" if there is no such host.
func leftNetworks(networks []string, targets []*target) string {
	for _, t := range targets {
		if inAny(networks, t.formerAddress) && !inAny(networks, t.entry.Address) {
			return fmt.Sprintf("includes %s but not %s", t.formerAddress, t.entry.Address)
		}
	}
	return ""
}

func inAny(networks []string, address string) bool {
	ip, _ := netip.ParseAddr(address) // no network contains a malformed one
	return slices.ContainsFunc(networks, func(text string) bool {
		network, _ := netip.ParsePrefix(text)
		return network.Contains(ip)
	})
}

// reportSourceRanges names the clusters that admit clients from a network that hosts have left, but not from their new
// one. It is only advice, so it skips what it cannot read.
func (in *installer) reportSourceRanges(ctx context.Context) {
	if len(in.moving()) == 0 {
		return
	}

	all, _ := in.api.Clusters(ctx, client.ReadOptions{})
	for _, c := range all.Clusters {
		detail, _ := in.api.Cluster(ctx, c.Name, client.ReadOptions{})
		if left := leftNetworks(detail.Cluster.Spec.SourceRanges, in.targets); left != "" {
			in.Progress("note: allowedSourceRanges of %s %s; if its clients have moved too, run pgctl cluster edit %[1]s",
				c.Name, left)
		}
	}
}
