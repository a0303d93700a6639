package imports

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/migrations"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/logical"
	"github.com/pgctl/pgctl/postgres/source"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// planLogical returns the plan of an import by logical replication, which package migrations carries out.
func (h handlers) planLogical(
	ctx context.Context, state *fsm.State, request *api.ImportRequest,
) (api.ImportPlan, error) {
	from, isSplit := state.Cluster(request.Cluster)
	if isSplit {
		members := memberAddresses(state, from.Name)
		if err := checkSplit(&from, members, slices.Collect(state.Hosts()), request.Databases); err != nil {
			return api.ImportPlan{}, err
		}
	}

	login, err := source.ParseLogin(request.Credentials)
	if err != nil {
		return api.ImportPlan{}, model.Invalid("credentials", "%w", err)
	}
	addresses, _ := request.Standby.Addresses() // validated by checkRequest
	inspection, err := logical.Inspect(ctx, logical.Server{Addresses: addresses, Login: login}, request.Databases)
	if err != nil {
		return api.ImportPlan{}, model.Errorf(model.CodeRefused, "cannot examine the source: %w", err).
			WithHint("it must admit %s from pgctl's hosts", login.User)
	}

	c := deriveSubscriber(request, &inspection, cmp.Or(request.Version, newestVersion(state, request.Instances)))
	if isSplit {
		c = splitOf(from, c, inspection.Databases)
	}
	f := findingsOf(&inspection, c.Spec.Version)
	to, err := h.findDestination(ctx, state, c)
	if err != nil {
		return api.ImportPlan{}, err
	}
	f.checkExtensions(inspection.Extensions, to)
	if len(f.obstacles) > 0 {
		return api.ImportPlan{}, f.err()
	}

	proof, err := prove(ctx, request, logicalLogins(inspection.Databases))
	if err == nil && isSplit && request.StoreSecrets {
		err = h.storeSplitSecrets(ctx, state, request, c, proof)
	}
	if err != nil {
		return api.ImportPlan{}, err
	}

	if !isSplit {
		c.Spec.Parameters = f.carrySettings(inspection.Settings, to)
		addReplication(c.Spec.Parameters, len(inspection.Databases))
		f.warn("pg_hba.conf is not copied; add allowedSourceRanges and resources to the manifest")
	}
	return f.logicalPlan(state, c, &inspection, proof)
}

// findingsOf returns what stands in the way of copying a source to a major version.
func findingsOf(inspection *logical.Inspection, version int) findings {
	f := findings{
		obstacles: inspection.Obstacles,
		warnings:  slices.Concat(inspection.Losses, inspection.Warnings, inspection.Identities),
	}
	if major := inspection.Version / 10000; major > version {
		f.refuse("it runs PostgreSQL %d, which is newer than the cluster's %d", major, version)
	}

	if needed := inspection.Consents(version); len(needed) > 0 {
		f.warn("the copy will wait for pgctl migration retry: %s", model.DescribeConsents(needed))
	} else if needed := inspection.Consents(inspection.Version / 10000); len(needed) > 0 {
		f.warn("a cutover with --reverse may wait: %s", model.DescribeConsents(needed))
	}
	return f
}

func (f *findings) logicalPlan(
	state *fsm.State, c *model.Cluster, inspection *logical.Inspection, proof map[string]string,
) (api.ImportPlan, error) {
	text, err := manifest.Encode(c)
	return api.ImportPlan{
		Meta:     api.Meta{Index: state.Index()},
		Source:   inspection.Address.String(),
		Version:  formatVersion(inspection.Version),
		Bytes:    inspection.Bytes,
		Warnings: f.warnings,
		Secret:   SecretOf(state, c).Name,
		Manifest: string(text),
		Proof:    proof,
		Creates: []string{"publications and a replication slot named " + model.LinkPrefix + "* in each of the databases " +
			strings.Join(inspection.Databases, ", ") + "; the slots retain WAL until the cluster has applied it"},
	}, err
}

// newestVersion returns the newest tested major version that enough hosts have.
func newestVersion(state *fsm.State, instances int) int {
	for major := config.NewestMajor; major > config.OldestMajor; major-- {
		missing := instances
		for h := range state.Hosts() {
			if _, ok := h.Installation(major); ok && !h.Witness {
				missing--
			}
		}
		if missing <= 0 {
			return major
		}
	}
	return config.OldestMajor
}

// findDestination describes the hosts that c would probably get. The first that answers speaks for all.
func (h handlers) findDestination(ctx context.Context, state *fsm.State, c *model.Cluster) (destination, error) {
	hosts, err := chooseHosts(state, c)
	if err != nil {
		return destination{}, err
	}

	to := destination{major: c.Spec.Version, hosts: hosts, skipped: c.Spec.Import.SkipExtensions}
	for _, host := range slices.AppendSeq(slices.Clone(hosts), state.Hosts()) { // if they are down, c goes elsewhere
		ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
		err = h.peers.Call(ctx, host.API, methodInstallation, to.major, &to.installation)
		cancel()
		if err == nil {
			return to, nil
		}
	}
	return to, model.Errorf(model.CodeUnavailable, "no host with PostgreSQL %d answers: %v", to.major, err)
}

func (f *findings) checkExtensions(extensions logical.Extensions, to destination) {
	for _, h := range to.hosts {
		for _, name := range h.MissingExtensions(to.major, extensions.Names()) {
			if slices.Contains(to.skipped, name) {
				f.warn("extension %s is left out", name)
			} else {
				f.refuse("extension %s is not installed for PostgreSQL %d on every host; install it, or pass "+
					"--skip-extension %[1]s", name, to.major)
			}
		}
	}

	changes, obstacles := extensions.Review(to.Extensions, to.skipped)
	f.warnings = append(f.warnings, changes...)
	f.obstacles = append(f.obstacles, obstacles...)
}

// addReplication adds the parameters for the way back, and for a subscription in each database.
func addReplication(parameters map[string]string, databases int) {
	raise := func(name string, by int) {
		n, _ := config.Limit(parameters, name)
		parameters[name] = strconv.Itoa(n + by)
	}

	parameters["wal_level"] = "logical"
	if databases > 4 {
		parameters["max_logical_replication_workers"] = strconv.Itoa(databases + 2)
		raise("max_replication_slots", databases)
		raise("max_wal_senders", databases)
	}
	if databases > 4 || parameters["max_worker_processes"] != "" { // the source may need all that it has
		raise("max_worker_processes", databases)
	}
}

// deriveSubscriber returns the cluster without its parameters.
func deriveSubscriber(request *api.ImportRequest, s *logical.Inspection, version int) *model.Cluster {
	return &model.Cluster{Name: request.Name, Team: request.Team, Spec: model.ClusterSpec{
		Version:    version,
		Instances:  request.Instances,
		Durability: model.Durability{Mode: model.Quorum},
		VolumeSize: cmp.Or(request.VolumeSize, fmt.Sprintf("%dGi", 3*s.Bytes>>30+1)),
		Import: model.Import{
			Hosts: request.Standby.Hosts, Ports: request.Standby.Ports, Databases: request.Databases,
			SkipExtensions: request.SkipExtensions,
		},
	}}
}

// checkAbortable returns an error unless the source of a logical import takes the writes. The deletion of a
// cluster ends its cutover for good.
func checkAbortable(c *model.Cluster) error {
	if m := c.Status.Migration; m.Reversed || (m.CutsOver() && c.Deleted == nil) {
		return model.Errorf(model.CodeRefused, "%s has been cut over, or is being cut over", c.Name).
			WithHint("pgctl migration rollback %s returns to the source, and pgctl migration finish %[1]s lets it go", c.Name)
	}
	return nil
}

// cleanLogical removes what the logical import c has done to its source.
func cleanLogical(ctx context.Context, login source.Login, c *model.Cluster) (removed []string, err error) {
	s := logical.Server{Login: login}
	s.Addresses, _ = c.Spec.Import.Source().Addresses() // the manifest was valid

	if err := migrations.OpenSource(ctx, s, c); err != nil {
		return nil, err
	}
	if err := logical.Release(ctx, s, c.LinkPrefix(), ""); err != nil {
		return nil, err
	}
	return []string{"the slots and publications " + c.LinkPrefix() + "*"}, nil
}
