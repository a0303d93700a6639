package backend

import (
	"context"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/approval"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func (h *handlers) listHosts(w http.ResponseWriter, _ *http.Request, view server.View) error {
	instancesByHost := map[string][]string{}
	for c := range view.Clusters() {
		for i := range view.State.Instances(c.Name) {
			instancesByHost[i.Host] = append(instancesByHost[i.Host], i.Name)
		}
	}

	hosts := h.Live.Hosts()
	out := api.Hosts{Meta: view.Meta, Hosts: []api.HostDetail{}}
	if used := view.State.LevelInUse(); used.Level > 1 {
		out.LevelInUse = &used
	}

	for host := range view.State.Hosts() {
		detail := api.HostDetail{Host: host, Instances: instancesByHost[host.Name]}
		detail.Approved = view.State.ApprovedTraits(host.Name)
		slices.Sort(detail.Instances)
		for pool := range view.State.VirtualIPPools() {
			detail.VirtualIPs = detail.VirtualIPs || slices.Contains(host.Subnets, pool.Subnet)
		}
		for _, fault := range hosts[host.Name].DiskFaults {
			if fault.Instance == "" || slices.Contains(detail.Instances, fault.Instance) { // not those of other teams
				detail.DiskFaults = append(detail.DiskFaults, fault)
			}
		}
		if status := hosts[host.Name]; status.Heard() {
			detail.State = status.State
			detail.HeartbeatAgeMs = new(status.Age.Milliseconds())
		}
		out.Hosts = append(out.Hosts, detail)
	}
	return server.WriteJSON(w, out.Meta, out)
}

// requestedHost returns a consistent view, and the host named in the path.
func requestedHost(r *http.Request) (server.View, *model.Host, error) {
	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return view, nil, err
	}
	name := r.PathValue("name")
	if host, ok := view.State.Host(name); ok {
		return view, &host, nil
	}
	return view, nil, model.Errorf(model.CodeNotFound, "there is no host %q", name).Suggest(name, hostNames(view.State))
}

func hostNames(state *fsm.State) (names []string) {
	for host := range state.Hosts() {
		names = append(names, host.Name)
	}
	return names
}

// approveHost also accepts a host that has not registered yet, so that it never runs without its traits.
func (h *handlers) approveHost(w http.ResponseWriter, r *http.Request, traits model.HostTraits) error {
	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}

	name := r.PathValue("name")
	server.SetAuditDetail(r.Context(), traits)
	message := name + " is approved with " + approval.Describe(traits)
	if old := view.State.ApprovedTraits(name); old != nil && approval.Equal(*old, traits) {
		return server.WriteUnchanged(w, r, view, message)
	}
	return server.CommitChange(w, r, h.Store, message, fsm.ApproveHost{Name: name, Traits: traits})
}

func (h *handlers) planReboot(planned bool) server.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		view, host, err := requestedHost(r)
		if err != nil {
			return err
		}

		message := "no reboot of " + host.Name + " is planned"
		if planned {
			message = "the instances of " + host.Name + " are not replaced until it has booted again"
		}
		if host.Rebooting == planned {
			return server.WriteUnchanged(w, r, view, message)
		}
		return server.CommitChange(w, r, h.Store, message, fsm.PlanReboot{Name: host.Name, Planned: planned})
	}
}

// removeHost removes a host without instances and revokes its certificates. It refuses while the host's daemon may be
// running, since it would register again.
func (h *handlers) removeHost(w http.ResponseWriter, r *http.Request) error {
	view, host, err := requestedHost(r)
	if model.CodeOf(err) == model.CodeNotFound {
		name := r.PathValue("name")
		names := hostNames(view.State)
		if view.State.HadHost(name) || model.Nearest(name, names) == "" { // otherwise it looks like a typo
			return server.WriteUnchanged(w, r, view, server.Gone("host", name, names))
		}
	}
	if err != nil {
		return err
	}

	hosts := h.Live.Hosts()
	if len(hosts) == 0 {
		return model.Errorf(model.CodeUnavailable,
			"cannot confirm that the daemon on %s has stopped: no heartbeat data available", host.Name).
			WithHint("try again in a few seconds")
	}
	if hosts[host.Name].Alive() {
		return model.Errorf(model.CodeRefused, "the daemon on %s is still running and would register the host again",
			host.Name).
			WithHint("run `systemctl disable --now pgctl pgctl-guard` on the host first")
	}

	discard, err := server.ParseBool(r.URL.Query().Get("discardWAL"), "discardWAL")
	if err != nil {
		return err
	}
	return h.lockOut(w, r, "host "+host.Name+" is removed", fsm.RemoveHost{Name: host.Name, DiscardWAL: discard})
}

// admitHost returns the certificate and the gossip configuration for a new host.
func (h *handlers) admitHost(w http.ResponseWriter, r *http.Request, request api.JoinRequest) error {
	server.SetAuditDetail(r.Context(), api.HostAddress{Name: request.Name, Address: request.Address})
	out, err := h.admit(r.Context(), request)
	if err != nil {
		return err
	}
	out.Meta = server.CurrentMeta(h.Store)
	w.Header().Set("Cache-Control", "no-store")
	return server.WriteJSON(w, out.Meta, out)
}

// replaceHost revokes the certificates of the machine that previously had the host's name: those that precede the
// one with the given fingerprint.
func (h *handlers) replaceHost(w http.ResponseWriter, r *http.Request, body api.ReplaceHostRequest) error {
	_, host, err := requestedHost(r)
	if err != nil {
		return err
	}
	return h.lockOut(w, r, "previous certificates of "+host.Name+" are revoked",
		fsm.RecordCertificate{Host: host.Name, Fingerprint: body.Fingerprint, Renewed: true})
}

// lockOut is server.CommitChange for a command that removes a machine. It also rotates the gossip key.
func (h *handlers) lockOut(w http.ResponseWriter, r *http.Request, message string, command fsm.Command) error {
	rotation, err := identity.NewKeyRotation(h.Store)
	if err != nil {
		return err
	}
	return server.CommitChange(w, r, h.Store, message, command, rotation)
}

// admit returns the credentials for a new host. The gossip key is the initial one; if it has been rotated since, the
// host fetches the current keys using its certificate.
func (h *handlers) admit(ctx context.Context, request api.JoinRequest) (response api.JoinResponse, err error) {
	state := h.Store.State()
	if _, exists := state.Host(request.Name); exists {
		return response, model.Errorf(model.CodeConflict, "host %s already exists", request.Name).At("name").
			WithHint("choose another name; if that host is lost, run `pgctl host drain` and `pgctl host remove` first")
	}
	if err := state.LevelInUse().CheckHost(request.Name, request.Level); err != nil {
		return response, err
	}
	key, err := parseJoinRequest(request)
	if err != nil {
		return response, err
	}

	creator := server.CallerFrom(ctx).Name
	certificate, err := identity.Issuer{Store: h.Store}.SignNewHost(ctx, request.Name, request.Address, creator, key)
	if err != nil {
		return response, err
	}

	if request.Traits != nil {
		if _, err := h.Store.Apply(ctx, fsm.ApproveHost{Name: request.Name, Traits: *request.Traits}); err != nil {
			return response, err
		}
	}

	ca, err := os.ReadFile(h.Config.TLS.CA)
	if err != nil {
		return response, err
	}
	gossipKey, err := os.ReadFile(h.Config.Cluster.GossipKeyFile)
	if err != nil {
		return response, err
	}

	response.Certificate = string(certificate)
	response.CA = string(ca)
	response.GossipKey = strings.TrimSpace(string(gossipKey))
	for host := range state.Hosts() {
		if host.Server {
			response.Servers = append(response.Servers, api.HostAddress{Name: host.Name, Address: host.Address})
		}
	}
	return response, nil
}

// parseJoinRequest validates a request and returns the new host's public key.
func parseJoinRequest(r api.JoinRequest) (crypto.PublicKey, error) {
	if !config.HostNamePattern.MatchString(r.Name) {
		return nil, model.Invalid("name",
			"%q is not a valid host name: use 1 to 63 lower-case letters, digits and hyphens", r.Name)
	}
	if ip := net.ParseIP(r.Address); ip == nil || ip.IsUnspecified() {
		return nil, model.Invalid("address", "%q is not a valid IP address for a host", r.Address)
	}

	if r.Traits != nil {
		if err := approval.Check(*r.Traits); err != nil {
			return nil, err
		}
	}

	block, _ := pem.Decode([]byte(r.Key))
	if block == nil {
		return nil, model.Invalid("key", "the public key is not PEM-encoded")
	}
	key, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return nil, model.Invalid("key", "invalid public key: %w", err)
	}
	return key, nil
}
