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
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/logical"
	"github.com/pgctl/pgctl/postgres/source"
	"github.com/pgctl/pgctl/raftstore"
)

// planLogical returns the plan of an import by logical replication, which package migrations carries out.
func planLogical(ctx context.Context, state *raftstore.State, request *api.ImportRequest) (api.ImportPlan, error) {
	login, err := source.ParseLogin(request.Credentials)
	if err != nil {
		return api.ImportPlan{}, model.Invalid("credentials", "%v", err)
	}
	addresses, _ := request.Standby.Addresses() // validated by checkRequest
	inspection, err := logical.Inspect(ctx, logical.Server{Addresses: addresses, Login: login}, request.Databases)
	if err != nil {
		return api.ImportPlan{}, model.Errorf(model.CodeRefused, "cannot examine the source: %v", err).
			WithHint("it must admit %s from pgctl's hosts", login.User)
	}

	f := findings{obstacles: inspection.Obstacles, warnings: slices.Concat(inspection.Losses, inspection.Warnings)}
	f.warnings = append(f.warnings, inspection.Identities...)
	c := f.deriveSubscriber(request, &inspection, cmp.Or(request.Version, newestVersion(state, request.Instances)))
	if major := inspection.Version / 10000; major > c.Spec.Version {
		f.refuse("it runs PostgreSQL %d, which is newer than the cluster's %d", major, c.Spec.Version)
	}

	hosts, err := chooseHosts(state, c)
	if err != nil {
		return api.ImportPlan{}, err
	}
	for _, h := range hosts {
		for _, name := range h.MissingExtensions(c.Spec.Version, inspection.Extensions) {
			if slices.Contains(request.SkipExtensions, name) {
				f.warn("extension %s is left out", name)
			} else {
				f.refuse("extension %s is not installed for PostgreSQL %d on every host; install it, or pass "+
					"--skip-extension %[1]s", name, c.Spec.Version)
			}
		}
	}
	if len(f.obstacles) > 0 {
		return api.ImportPlan{}, f.err()
	}

	f.warn("pg_hba.conf and most parameters are not copied; add allowedSourceRanges and resources to the manifest")
	text, err := manifest.Encode(c)
	return api.ImportPlan{
		Meta:     api.Meta{Index: state.Index()},
		Source:   inspection.Address.String(),
		Version:  formatVersion(inspection.Version),
		Bytes:    inspection.Bytes,
		Warnings: f.warnings,
		Secret:   SecretOf(state, c).Name,
		Manifest: string(text),
		Creates: []string{"publications and a replication slot named " + model.LinkPrefix + "* in each of the databases " +
			strings.Join(inspection.Databases, ", ") + "; the slots retain WAL until the cluster has applied it"},
	}, err
}

// newestVersion returns the newest tested major version that enough hosts have.
func newestVersion(state *raftstore.State, instances int) int {
	for major := config.NewestMajor; major > config.OldestMajor; major-- {
		missing := instances
		for h := range state.Hosts() {
			if _, ok := h.Installation(major); ok {
				missing--
			}
		}
		if missing <= 0 {
			return major
		}
	}
	return config.OldestMajor
}

func (f *findings) deriveSubscriber(request *api.ImportRequest, s *logical.Inspection, version int) *model.Cluster {
	parameters := f.parameters(s.Settings)
	if libraries := parameters["shared_preload_libraries"]; libraries != "" { // those of a managed service are its own
		delete(parameters, "shared_preload_libraries")
		kept := slices.DeleteFunc(strings.Fields(strings.ReplaceAll(libraries, ",", " ")), func(name string) bool {
			return !slices.Contains(s.Extensions, name) || slices.Contains(request.SkipExtensions, name)
		})
		if len(kept) > 0 {
			parameters["shared_preload_libraries"] = strings.Join(kept, ",")
		}
	}

	parameters["wal_level"] = "logical" // for the way back
	if n := len(s.Databases); n > 4 {   // each has a subscription
		parameters["max_logical_replication_workers"] = strconv.Itoa(n + 2)
		for _, name := range []string{"max_worker_processes", "max_replication_slots", "max_wal_senders"} {
			own, _ := strconv.Atoi(config.Value(nil, name))
			parameters[name] = strconv.Itoa(own + n)
		}
	}

	return &model.Cluster{Name: request.Name, Team: request.Team, Spec: model.ClusterSpec{
		Version:    version,
		Instances:  request.Instances,
		Durability: model.Durability{Mode: model.Quorum},
		VolumeSize: cmp.Or(request.VolumeSize, fmt.Sprintf("%dGi", 3*s.Bytes>>30+1)),
		Parameters: parameters,
		Import: model.Import{
			Hosts: request.Standby.Hosts, Ports: request.Standby.Ports, Databases: request.Databases,
			SkipExtensions: request.SkipExtensions,
		},
	}}
}

// checkAbortable returns an error unless the source of a logical import takes the writes.
func checkAbortable(c *model.Cluster) error {
	if m := c.Status.Migration; m.Reversed || m.CutsOver() {
		return model.Errorf(model.CodeRefused, "%s has been cut over, or is being cut over", c.Name).
			WithHint("pgctl cutover %s --back returns to the source, and pgctl import %[1]s --finish lets it go", c.Name)
	}
	return nil
}

// cleanLogical removes what the logical import c has done to its source.
func cleanLogical(ctx context.Context, data secrets.Data, c *model.Cluster) (removed []string, err error) {
	var s logical.Server
	s.Addresses, _ = c.Spec.Import.Source().Addresses() // the manifest was valid
	s.Login, err = source.ParseLogin(data)
	if err != nil {
		return nil, err
	}

	if c.Status.Migration.MustOpenSource() {
		if err := logical.SetReadOnly(ctx, s, c.Status.Migration.Databases, false); err != nil {
			return nil, err
		}
	}
	if err := logical.Release(ctx, s, c.LinkPrefix(), ""); err != nil {
		return nil, err
	}
	return []string{"the slots and publications " + c.LinkPrefix() + "*"}, nil
}
