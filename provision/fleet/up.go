package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

// UpOptions configures Up. Inventory, Passphrase and ShowPlan are required.
type UpOptions struct {
	Options
	Inventory *Inventory
	// Derived is true if no person has written Inventory. A new installation then need not choose its backups.
	Derived bool
	// CADir is a directory with ca.pem and ca-key.pem for a new installation. If it is empty, a CA is generated.
	CADir string
	// PackageDir is a directory of .deb or .rpm files for hosts that cannot download PostgreSQL.
	PackageDir string
	// Replaced names a host that is now a different machine. Its earlier certificates are revoked.
	Replaced string
	// Reinitialize creates the installation again after the loss of all its hosts, with new keys. The old keys and
	// context are renamed. It fails with CodeRefused while one of the old hosts answers.
	Reinitialize bool
	// NewCA makes Reinitialize generate a root CA. Otherwise it keeps the lost one for database clients, from Kit or, if
	// that is nil, from this machine.
	NewCA bool
	Kit   *repository.Kit
	// Passphrase returns the passphrase of the installation's key file. isNew is true if the file will be created.
	Passphrase func(isNew bool) (string, error)
	// ShowPlan is called once, before confirmation.
	ShowPlan func([]HostPlan) error
}

// HostPlan lists the changes that Up or Join will make to a host.
type HostPlan struct {
	Host   string   `json:"host"`
	Server bool     `json:"server"` // whether the host is an initial Raft server
	Steps  []string `json:"steps"`  // descriptions, in order of execution

	writesFile map[int]bool // by index in Steps
}

// Summary joins the steps for a table cell. It only counts those that write a file.
func (p HostPlan) Summary() string {
	var parts []string
	for n, step := range p.Steps {
		if !p.writesFile[n] {
			parts = append(parts, step)
		}
	}
	if files := len(p.Steps) - len(parts); files > 0 {
		parts = append(parts, fmt.Sprintf("write %d files", files))
	}
	return cmp.Or(strings.Join(parts, ", "), "nothing")
}

// UpResult describes a running installation.
type UpResult struct {
	Name           string // name of the installation and of its client context
	Hosts          int
	Servers        int    // number of initial Raft servers
	CurrentContext bool   // whether its client context is the default
	CAFingerprint  string // SHA-256, in hexadecimal

	Omitted []model.Shortfall // optional steps that have failed
}

// installer holds the state of one call to Up or Join.
type installer struct {
	*fleet
	opts         UpOptions
	installation *installation
	earlier      earlier
	renumbering  renumbering
	skipped      []*target // listed hosts that a renumbering goes on without; they have no facts
	serversMoved bool      // since the key file was saved

	credentialsChecked bool          // those for S3
	downgrades         []HostUpgrade // the hosts that get a pgctl of a lower store level; see checkBinary
}

// Up creates an installation or reconciles its hosts with the inventory. It installs PostgreSQL, pgctl, certificates,
// keys, configuration and systemd units, waits for the daemons and adds a client context. It then adds what the
// installation lacks of the inventory's provision.Production. The installation's keys, its inventory and its recovery
// kits are saved next to the client configuration. A dry run returns the zero UpResult.
//
// A host that is listed under a new address is renumbered, with its data. Up then skips the hosts that do not answer,
// and returns CodeRefused if one still answers at its old address, or no majority of the servers is left.
//
// Before it changes anything, it returns CodeInvalid if a new installation neither has nor declines backups,
// CodeUnauthorized for a wrong passphrase, CodeRefused if a preflight check fails, the binary cannot read the store or
// the plan is not confirmed, and CodeUnavailable if the hosts cannot reach each other. A later failure undoes nothing,
// and the next call continues.
func Up(ctx context.Context, opts UpOptions) (UpResult, error) {
	in := &installer{fleet: &fleet{Options: opts.Options}, opts: opts}
	isNew, err := in.open()
	if err != nil {
		return UpResult{}, err
	}
	defer in.close()

	steps, err := in.plan(ctx, isNew)
	if err != nil {
		return UpResult{}, err
	}
	if steps > 0 || isNew {
		if err := in.approve("apply this plan"); err != nil {
			return UpResult{}, err
		}
	}
	if opts.DryRun {
		in.planZone(ctx, isNew)
		return UpResult{}, nil
	}

	current, err := in.saveLocalState(isNew)
	if err != nil {
		return UpResult{}, err
	}
	if err := in.apply(ctx); err != nil {
		return UpResult{}, err
	}
	if err := os.RemoveAll(in.installation.file(unfinishedFile)); err != nil {
		return UpResult{}, err
	}
	if err := in.finishRenumbering(); err != nil {
		return UpResult{}, err
	}
	if err := durable.SyncFileSystems(in.installation.dir); err != nil {
		return UpResult{}, err
	}
	in.reportSourceRanges(ctx)
	in.reportSkipped()

	return UpResult{
		Name:           in.installation.Name,
		Hosts:          len(in.targets),
		Servers:        len(in.installation.Servers),
		CurrentContext: current,
		Omitted:        in.omissions(),
		CAFingerprint:  pki.FingerprintPEM([]byte(in.installation.Certificate)),
	}, nil
}

// open loads the binary and the installation's keys, and reports whether the installation is new.
func (in *installer) open() (isNew bool, err error) {
	if err := in.loadBinary(); err != nil {
		return false, err
	}

	list := in.opts.Inventory.List
	in.earlier, err = readEarlier(in.opts.Inventory)
	if err != nil {
		return false, err
	}
	in.opts.Reinitialize = in.opts.Reinitialize && !in.earlier.resumes
	isFirst := !in.earlier.wasCreated() && !in.opts.Reinitialize // a recovery brings its own repositories
	if err := list.Backups.CheckChosen(); err != nil && isFirst && !in.opts.Derived {
		return false, err
	}

	in.installation, isNew, err = openInstallation(list.Installation, in.opts, time.Now())
	if err != nil {
		return false, err
	}

	in.installation.dnsPort = list.DNS.Port
	in.installation.extensions = list.ExtensionPackages
	in.installation.postgres = list.Postgres
	if err := in.installation.readPackages(in.opts.PackageDir); err != nil {
		return false, err
	}
	if err := in.installation.chooseServers(list.Hosts); err != nil {
		return false, err
	}
	if err := in.loadRenumbering(); err != nil {
		return false, err
	}

	in.addTargets(list.Hosts, in.installation.dir)
	for _, t := range in.targets {
		t.formerRoute = in.renumbering.Routes[t.entry.Name]
	}
	return isNew, nil
}

// plan inspects all hosts, shows the plan and returns its number of steps.
func (in *installer) plan(ctx context.Context, isNew bool) (int, error) {
	if in.opts.Reinitialize { // the inspection would only say that a host belongs to another installation
		if alive := in.answering(ctx, slices.Concat(in.earlier.context, in.earlier.hosts)); len(alive) > 0 {
			return 0, errNotLost(in.installation.Name, alive)
		}
	}

	in.Progress("inspecting %s", english.Plural(len(in.targets), "host", ""))
	if err := in.inspectAll(ctx); err != nil {
		return 0, err
	}
	in.serversMoved = in.installation.moveServers(in.opts.Inventory.List.Hosts)
	if err := in.checkFounding(ctx, isNew); err != nil {
		return 0, err
	}
	if in.opts.Reinitialize && in.earlier.exists {
		in.Progress("no host of the earlier %s answers; its keys and context will be set aside", in.installation.Name)
	}
	if err := in.forEach(ctx, in.targets, func(t *target) error { return in.checkConnectivity(ctx, t) }); err != nil {
		return 0, err
	}

	if err := in.forEach(ctx, in.targets, in.planSteps); err != nil {
		return 0, err
	}
	if err := in.checkBinary(ctx, isNew); err != nil {
		return 0, err
	}
	in.addRenumberingSteps()
	steps, err := in.showPlan()
	if err != nil {
		return 0, err
	}
	if in.isRenumbering() {
		in.describeRenumbering(ctx)
	}

	steps += in.planApprovals(ctx, isNew)
	more, err := in.planProduction(ctx, isNew)
	return steps + more, err
}

// inspect connects to a host and runs the preflight checks.
func (in *installer) inspect(ctx context.Context, t *target) error {
	if err := in.connectHost(ctx, t); err != nil {
		return err
	}

	desired, err := in.installation.desiredState(t.entry, nil, time.Now())
	if err != nil {
		return err
	}
	resp, err := t.executor.Execute(ctx, host.Request{Inspect: desired.Query()})
	if err != nil {
		return err
	}
	t.facts = resp.Facts

	if problems := desired.Preflight(t.facts, time.Now(), in.installation.Certificate); len(problems) > 0 {
		for _, p := range problems[1:] {
			in.Progress("%s: %s", t.entry.Name, model.Message(p))
		}
		return problems[0]
	}
	return nil
}

// planSteps plans the changes of a host that has been inspected.
func (in *installer) planSteps(t *target) error {
	desired, err := in.installation.desiredState(t.entry, t.facts, time.Now())
	if err != nil {
		return err
	}
	t.steps = desired.Plan(t.facts)
	return nil
}

// checkConnectivity verifies that a host can reach the ports of all others. It skips the UDP ports of running
// daemons, which do not answer probes.
func (in *installer) checkConnectivity(ctx context.Context, t *target) error {
	var ports []host.Port
	owner := map[string]string{}
	for _, other := range in.targets {
		if other == t {
			continue
		}
		for _, p := range in.installation.ports(other.entry) {
			if p.Network == "udp" && other.facts.Units[host.DaemonUnit].Active {
				continue
			}
			ports = append(ports, p)
			owner[p.String()] = other.entry.Name
		}
	}
	return t.probePorts(ctx, ports, owner)
}

// showPlan passes the plan to ShowPlan and returns its total number of steps.
func (in *installer) showPlan() (steps int, err error) {
	var plans []HostPlan
	for _, t := range in.targets {
		p := HostPlan{Host: t.entry.Name, Server: in.installation.isServer(t.entry.Name), Steps: []string{}}
		p.writesFile = map[int]bool{}
		for n, s := range t.steps {
			p.writesFile[n] = s.Kind == host.WriteFile
			p.Steps = append(p.Steps, s.String())
		}
		steps += len(p.Steps)
		plans = append(plans, p)
	}

	var servers []voters.Host
	for _, h := range in.opts.Inventory.List.Hosts {
		if in.installation.isServer(h.Name) {
			servers = append(servers, voters.Host{Name: h.Name, DataCenter: h.DataCenter})
		}
	}
	if len(servers) > 0 && len(servers) == len(in.installation.Servers) {
		if warning, fix := voters.Advice(servers); warning != "" {
			in.Progress("%s; %s", warning, fix)
		}
	}
	return steps, in.opts.ShowPlan(plans)
}

// saveLocalState writes the keys, the inventory and the client context, and reports whether that context is current.
// It must run before any host is changed, or an interruption could leave hosts whose keys were never saved.
func (in *installer) saveLocalState(isNew bool) (current bool, err error) {
	if in.opts.Reinitialize {
		if err := in.setAside(time.Now()); err != nil {
			return false, err
		}
	}
	if isNew || in.serversMoved {
		if err := in.installation.save(); err != nil {
			return false, err
		}
	}
	if isNew {
		in.Progress("the installation's keys are in %s; back up this file and its passphrase",
			in.installation.keyFile())
	}

	if !isNew { // these need the inventory that is replaced below
		if err := errors.Join(in.saveRenumbering(), in.moveContext()); err != nil {
			return false, err
		}
	}
	if err := durable.WriteFile(in.installation.file(inventoryFile), in.opts.Inventory.text); err != nil {
		return false, err
	}
	current, err = in.installation.addContext(in.installation.serverAddresses(APIPort), time.Now())
	if err != nil {
		return false, err
	}
	return current, durable.SyncFileSystems(in.installation.dir)
}

// apply changes the hosts and waits until they form an installation.
func (in *installer) apply(ctx context.Context) error {
	if servers, err := in.connectAPI(ctx); err == nil { // fails if no daemon is running yet
		err := in.checkNoDowngrade(ctx)
		awaitsQuorum := in.isRenumbering() && model.CodeOf(err) == model.CodeUnavailable
		if err != nil && !awaitsQuorum {
			return err
		}
		if !in.isRenumbering() { // before the daemons restart, or their new configuration would be reported as a claim
			if err := in.approveHosts(ctx); err != nil && model.CodeOf(err) != model.CodeUnavailable {
				return err
			}
		}

		servers = in.withListedAddresses(servers)
		in.addSeeds(servers)
		if err := in.installation.addContextAddresses(servers); err != nil {
			return err
		}
	}

	if err := in.reserveLevels(ctx); err != nil {
		return err
	}
	if err := in.applyAllSteps(ctx); err != nil {
		return err
	}
	if err := in.forEach(ctx, in.targets, func(t *target) error { return in.awaitDaemon(ctx, t) }); err != nil {
		return err
	}

	if _, err := in.connectAPI(ctx); err != nil {
		return err
	}
	if err := in.announceRecovery(ctx); err != nil {
		return err
	}
	if err := in.approveHosts(ctx); err != nil {
		return err
	}
	if err := in.enableRenewal(ctx); err != nil {
		return err
	}
	if err := in.setZone(ctx); err != nil {
		return err
	}
	if err := in.revokeReplaced(ctx); err != nil {
		return err
	}
	return in.prepareProduction(ctx)
}

// planZone reports what setZone would do to a running installation.
func (in *installer) planZone(ctx context.Context, isNew bool) {
	zone := in.opts.Inventory.List.DNS.Zone
	if isNew || zone == "" {
		return
	}
	if _, err := in.connectAPI(ctx); err == nil && !in.hasZone(ctx, zone) {
		in.Progress("installation: set %s to %s", names.SettingZone, zone)
		in.Changed()
	}
}

// setZone stores the inventory's DNS zone, if it names one that the installation does not have yet.
func (in *installer) setZone(ctx context.Context) error {
	zone := in.opts.Inventory.List.DNS.Zone
	if zone == "" || in.hasZone(ctx, zone) {
		return nil
	}

	in.Progress("setting %s to %s", names.SettingZone, zone)
	in.Changed()
	_, err := in.api.PutSetting(ctx, names.SettingZone, []byte(strconv.Quote(zone)), nil)
	return err
}

func (in *installer) hasZone(ctx context.Context, zone string) bool {
	current, err := in.api.Setting(ctx, names.SettingZone)
	return err == nil && string(current.Value) == strconv.Quote(zone)
}

// applyAllSteps changes new and renumbered hosts concurrently, and hosts with a running daemon one at a time to
// preserve the Raft quorum.
func (in *installer) applyAllSteps(ctx context.Context) error {
	if err := in.forEach(ctx, in.targets, func(t *target) error { return t.removePreviousBinary(ctx) }); err != nil {
		return err
	}

	stopped := slices.DeleteFunc(slices.Clone(in.targets), (*target).isRunning)
	if err := in.forEach(ctx, stopped, func(t *target) error { return in.applySteps(ctx, t) }); err != nil {
		return err
	}
	if err := in.forEach(ctx, in.moving(), func(t *target) error { return in.awaitDaemon(ctx, t) }); err != nil {
		return err
	}

	for _, t := range in.targets {
		if !t.isRunning() || len(t.steps) == 0 {
			continue
		}
		if err := in.applySteps(ctx, t); err != nil {
			return t.wrapError(err)
		}
		if err := in.awaitDaemon(ctx, t); err != nil {
			return t.wrapError(err)
		}
	}
	return nil
}

// revokeReplaced revokes all certificates of the replaced host except the new machine's, and waits for the Raft group.
func (in *installer) revokeReplaced(ctx context.Context) error {
	i := slices.IndexFunc(in.targets, func(t *target) bool { return t.entry.Name == in.opts.Replaced })
	if i < 0 {
		return nil
	}

	certificate := []byte(in.targets[i].facts.Certificate) // an interrupted run may have written it
	for _, step := range in.targets[i].steps {
		if step.File != nil && step.File.Path == host.CertificatePath {
			certificate = step.File.Text
		}
	}
	out, err := in.api.ReplaceHost(ctx, in.opts.Replaced, pki.FingerprintPEM(certificate))
	if out.Changed {
		in.Changed()
	}
	if err != nil {
		return err
	}
	return in.awaitServers(ctx)
}

// awaitServers waits until the Raft group has made up for the replaced host. Whoever replaces the next one sooner would
// lose the quorum for good.
func (in *installer) awaitServers(ctx context.Context) error {
	return in.recoveryWaiter().Until(ctx, "", 0, func(ctx context.Context) (bool, string, error) {
		now, err := in.api.Statuses(ctx, client.ReadOptions{})
		for _, p := range now.Raft {
			if p.Host == "" || p.Host == in.opts.Replaced {
				return false, p.Message, err
			}
		}
		return err == nil, "", err
	})
}

// enableRenewal calls EnableCertificateRenewal, and only warns if the CA may not sign intermediates.
func (in *installer) enableRenewal(ctx context.Context) error {
	changed, err := EnableCertificateRenewal(ctx, in.api, in.installation.ca)
	if changed {
		in.Changed()
	}
	if model.CodeOf(err) == model.CodeRefused {
		in.Progress("%s", model.Message(err))
		return nil
	}
	return err
}

// EnableCertificateRenewal gives the Raft servers an intermediate CA with which they renew host certificates, unless
// they already have one signed by root. It returns CodeRefused if root may not sign intermediates.
func EnableCertificateRenewal(ctx context.Context, daemon *client.Client, root *pki.CA) (changed bool, err error) {
	current, err := daemon.CA(ctx)
	if err == nil && root.HasSigned([]byte(current.Certificate)) {
		return false, nil
	}
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return false, err
	}

	err = ReplaceIntermediate(ctx, daemon, root)
	return err == nil, err
}

// ReplaceIntermediate gives the Raft servers a new intermediate CA. It fails like EnableCertificateRenewal.
func ReplaceIntermediate(ctx context.Context, daemon *client.Client, root *pki.CA) error {
	intermediate, err := root.NewIntermediate(time.Now())
	if err != nil {
		return err
	}
	certificate, key, err := intermediate.PEM()
	if err != nil {
		return err
	}

	_, err = daemon.SetCA(ctx, api.CAKey{Certificate: string(certificate), Key: string(key)})
	return err
}
