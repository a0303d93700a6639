package imports

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node/placer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/source"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// plan checks a source against the hosts that would get the cluster. It returns all obstacles at once.
func (h handlers) plan(w http.ResponseWriter, r *http.Request, request api.ImportRequest) error {
	ctx := r.Context()
	state := h.store.State()
	if err := h.resolveSplit(ctx, state, &request); err != nil {
		return err
	}
	server.SetAuditDetail(ctx, struct {
		Name  string `json:"name"`
		Hosts string `json:"hosts"`
	}{request.Name, request.Standby.Hosts})
	if c, _ := state.Cluster(request.Name); isImporting(&c, &request) && server.MayAccess(server.CallerFrom(ctx), c.Team) {
		meta := api.Meta{Index: state.Index()}
		return server.WriteJSON(w, meta, api.ImportPlan{Meta: meta, Source: request.Standby.String(), Exists: true})
	}
	if err := checkRequest(server.CallerFrom(ctx), state, &request); err != nil {
		return err
	}

	release, err := h.planSlots.Acquire(ctx, server.CallerFrom(ctx).Share())
	if err != nil {
		return err
	}
	defer release()

	planKind := h.planPhysical
	if request.Logical {
		planKind = h.planLogical
	}
	plan, err := planKind(ctx, state, &request)
	if err != nil {
		return err
	}
	return server.WriteJSON(w, plan.Meta, plan)
}

// planPhysical returns the plan of an import as a standby cluster.
func (h handlers) planPhysical(
	ctx context.Context, state *fsm.State, request *api.ImportRequest,
) (plan api.ImportPlan, err error) {
	primary, description, err := describeSource(ctx, request)
	if err != nil {
		return plan, err
	}
	f := findings{allowCollationChange: request.AllowCollationChange, allowDataLoss: request.AllowDataLoss}
	f.checkSource(&description)
	if len(f.obstacles) > 0 {
		return plan, f.err()
	}

	var locations []model.Reference
	for _, path := range description.Tablespaces {
		locations = append(locations, model.Reference{Kind: model.DirectoryReference, Value: path, Field: "tablespaces"})
	}
	if err := state.CheckAllowed(server.CallerFrom(ctx), request.Team, locations); err != nil {
		return plan, err
	}

	proof, err := prove(ctx, request, physicalLogins())
	if err != nil {
		return plan, err
	}
	maps.Copy(request.Credentials, proof) // the hosts must be able to demand it too

	f.checkMembers(&description, request.Standby)
	c := f.deriveCluster(request, &description)
	hosts, err := chooseHosts(state, c)
	if err != nil {
		return plan, err
	}
	for i, probe := range h.probe(ctx, hosts, ProbeRequest{c.Spec.Standby, request.Credentials, description.Tablespaces}) {
		f.checkHost(&hosts[i], probe, &description, request.Credentials[api.SourceUsernameKey])
	}
	if len(f.obstacles) > 0 {
		return plan, f.err()
	}

	text, err := manifest.Encode(c)
	return api.ImportPlan{
		Meta:     api.Meta{Index: state.Index()},
		Source:   primary.String(),
		Version:  formatVersion(description.Version),
		Bytes:    description.Bytes,
		Creates:  creations(c.Spec.Standby, !description.HasRole),
		Warnings: f.warnings,
		Secret:   SecretOf(state, c).Name,
		Manifest: string(text),
		Proof:    proof,
	}, err
}

// isImporting reports whether c is the import that a request asks for, and has not been cut over.
func isImporting(c *model.Cluster, r *api.ImportRequest) bool {
	isSource := func(s model.Standby) bool {
		return s.Streams() && s.Hosts == r.Standby.Hosts && s.Ports == r.Standby.Ports
	}

	switch i := c.Spec.Import; {
	case c.Deleted != nil || c.Team != r.Team || c.Spec.Instances != r.Instances:
		return false
	case r.Version != 0 && r.Version != c.Spec.Version:
		return false
	case r.Logical:
		return c.IsSubscriber() && isSource(i.Source()) &&
			slices.Equal(i.Databases, r.Databases) && slices.Equal(i.SkipExtensions, r.SkipExtensions)
	}
	return isSource(c.Spec.Standby)
}

func checkRequest(caller model.Caller, state *fsm.State, request *api.ImportRequest) error {
	if !server.MayAccess(caller, request.Team) {
		return server.Forbidden("permission denied: %s is restricted to the clusters of team %s; name it with --team",
			caller.Name, caller.Team)
	}
	if _, exists := state.Cluster(request.Name); exists {
		return model.Errorf(model.CodeConflict, "cluster %s already exists", request.Name).At("name").
			WithHint("pgctl status %s shows an import in progress; pgctl migration abort %[1]s ends it", request.Name)
	}
	if request.Instances < 1 || !request.Standby.Streams() {
		return model.Errorf(model.CodeInvalid, "an import needs a source and at least one instance")
	}
	if !request.Logical && (request.Version != 0 || len(request.Databases)+len(request.SkipExtensions) > 0) {
		return model.Invalid("logical", "is needed to choose a version, databases or extensions")
	}
	return cmp.Or(request.Standby.Check(), state.CheckAllowed(caller, request.Team, request.Standby.References()))
}

// describeSource examines the first host of the source that is a primary.
func describeSource(ctx context.Context, request *api.ImportRequest) (model.Address, source.Description, error) {
	login, err := source.ParseLogin(request.Credentials)
	if err != nil {
		return model.Address{}, source.Description{}, model.Invalid("credentials", "%w", err)
	}

	addresses, _ := request.Standby.Addresses() // validated by checkRequest
	var reasons []string
	for _, a := range addresses {
		description, err := login.Describe(ctx, a)
		switch {
		case err != nil:
			reasons = append(reasons, err.Error())
		case description.InRecovery:
			reasons = append(reasons, a.String()+" is a standby")
		default:
			return a, description, nil
		}
	}
	return model.Address{}, source.Description{}, model.Errorf(model.CodeRefused, "cannot reach the source's primary: %s",
		strings.Join(reasons, "; ")).WithHint("its pg_hba.conf must admit %s from pgctl's hosts to all databases", login.User)
}

// chooseHosts returns the hosts that the cluster would probably get. It leaves what they lack to checkHost, which can
// name it.
func chooseHosts(state *fsm.State, c *model.Cluster) (hosts []model.Host, err error) {
	request := placer.Request(state, nil, c)
	request.Cluster.Spec.InitDB = nil
	request.Cluster.Spec.Parameters = nil
	plan, err := placement.Place(request)
	if err != nil {
		return nil, model.Errorf(model.CodeRefused, "no place for a copy with PostgreSQL %d and a volume of %s: %w",
			c.Spec.Version, c.Spec.VolumeSize, err).
			WithHint("the hosts need that major version; see also --instances and --volume-size")
	}

	for _, a := range plan.Add {
		h, _ := state.Host(a.Host)
		hosts = append(hosts, h)
	}
	return hosts, nil
}

// probe returns the response of each host, or nil for one that does not respond.
func (h handlers) probe(ctx context.Context, hosts []model.Host, request ProbeRequest) []*HostProbe {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	probes := make([]*HostProbe, len(hosts))
	service.Each(hosts, func(i int, host model.Host) {
		if p := new(HostProbe); h.peers.Call(ctx, host.API, MethodProbe, request, p) == nil {
			probes[i] = p
		}
	})
	return probes
}

// formatVersion formats a server_version_num of PostgreSQL 10 or later.
func formatVersion(number int) string { return fmt.Sprintf("%d.%d", number/10000, number%10000) }
