package imports

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/hba"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// A split is a logical import from a cluster of this installation. It logs in as postgres, whose password stays on the
// servers.

// resolveSplit completes a request that names a cluster with the addresses, credentials and defaults of that source. It
// does nothing for any other request.
func (h handlers) resolveSplit(ctx context.Context, state *fsm.State, request *api.ImportRequest) error {
	if request.Cluster == "" {
		return nil
	}
	from, found := state.Cluster(request.Cluster)
	if !found || from.Deleted != nil || !server.MayAccess(server.CallerFrom(ctx), from.Team) {
		return model.Errorf(model.CodeNotFound, "there is no cluster %.80q", request.Cluster).At("cluster").
			WithHint("a server outside the installation needs a connection string, such as postgres://postgres@HOST")
	}
	request.Team = cmp.Or(request.Team, from.Team)
	if request.Team != from.Team {
		return model.Invalid("team", "must be that of %s, whose passwords the new cluster gets; move it afterwards",
			from.Name)
	}

	stored, found := state.Secret(from.Name, config.DefaultSuperuser)
	if !found {
		return model.Errorf(model.CodeRefused, "pgctl has no password of role postgres in %s", from.Name).
			WithHint("add `postgres: [superuser]` to its spec.users")
	}
	password, err := h.store.Decrypt(stored.Ciphertext)

	request.Logical = true
	request.Instances = cmp.Or(request.Instances, from.Spec.Instances)
	request.Version = cmp.Or(request.Version, from.Spec.Version)
	request.Standby = model.Standby{
		Hosts: strings.Join(memberAddresses(state, from.Name), ","), Ports: strconv.Itoa(from.Status.Port),
	}
	request.Credentials = map[string]string{
		api.SourceUsernameKey: config.DefaultSuperuser, api.SourcePasswordKey: string(password),
	}
	return err
}

func memberAddresses(state *fsm.State, cluster string) (addresses []string) {
	for i := range state.Instances(cluster) {
		host, _ := state.Host(i.Host)
		addresses = append(addresses, host.Address)
	}
	return addresses
}

// checkSplit returns one error with all that the manifest of the source lacks. Any host may come to plan or run the
// import.
func checkSplit(from *model.Cluster, members []string, hosts []model.Host, databases []string) error {
	var f findings
	if config.Value(from.Spec.Parameters, "wal_level") != "logical" {
		f.refuse("it needs `wal_level: logical` in spec.postgresql.parameters, which restarts it")
	}

	rules, err := config.Settings{
		Members: members, SourceRanges: from.Spec.SourceRanges, HBA: from.Spec.HBA, AddedHBA: from.Spec.AddedHBA,
	}.Admission()
	if err != nil {
		return err
	}
	var lines []string
	for _, host := range hosts {
		address, _ := netip.ParseAddr(host.Address) // the store has only valid ones
		isRefused := func(database string) bool {
			attempt := hba.Attempt{Role: config.DefaultSuperuser, Database: database, Address: address, TLS: true}
			return rules.Admits(attempt) == hba.No
		}
		if slices.ContainsFunc(append([]string{"postgres"}, databases...), isRefused) {
			lines = append(lines, fmt.Sprintf("hostssl all postgres %s/%d scram-sha-256", address, address.BitLen()))
		}
	}
	if lines != nil {
		f.refuse("it must admit pgctl's hosts: add `%s` to %s", strings.Join(lines, "`, `"), model.AddedHBAField)
	}

	if len(f.obstacles) > 0 {
		return f.err()
	}
	return nil
}

// splitOf returns the subscriber c with the rest of the source's manifest, as far as that concerns the databases.
func splitOf(from model.Cluster, c *model.Cluster, databases []string) *model.Cluster {
	split := manifest.CloneOf(from, c.Name, model.Clone{})
	split.Status = c.Status // or it would ask for the port of the source
	s := &split.Spec
	s.Clone = model.Clone{}
	s.Import = c.Spec.Import
	s.Version = c.Spec.Version
	s.Instances = c.Spec.Instances
	s.VolumeSize = c.Spec.VolumeSize
	s.Slots = nil
	s.Publications = nil

	s.Databases = only(s.Databases, databases)
	s.PreparedDatabases = only(s.PreparedDatabases, databases)
	s.DatabaseOptions = only(s.DatabaseOptions, databases)
	s.Parameters = maps.Collect(maps.All(s.Parameters))
	addReplication(s.Parameters, len(databases))
	return split
}

func only[V any](byDatabase map[string]V, databases []string) map[string]V {
	kept := maps.Clone(byDatabase)
	maps.DeleteFunc(kept, func(name string, _ V) bool { return !slices.Contains(databases, name) })
	return kept
}

// storeSplitSecrets stores the credentials for the source, and the passwords that the new cluster is to adopt.
func (h handlers) storeSplitSecrets(
	ctx context.Context, state *fsm.State, request *api.ImportRequest, c *model.Cluster, proof map[string]string,
) error {
	all := map[secrets.Ref]secrets.Data{SecretOf(state, c): {}}
	for _, values := range []map[string]string{request.Credentials, proof} {
		for key, value := range values {
			all[SecretOf(state, c)][key] = []byte(value)
		}
	}

	from, _ := state.Cluster(request.Cluster)
	passwords, err := secrets.Passwords(h.store, state, &from)
	if err != nil {
		return err
	}
	for _, role := range c.Spec.ApplicationRoles() {
		isOfRole := func(s api.Secret) bool { return s.Name == secrets.PasswordName(state.SettingValue, &from, role) }
		if at := slices.IndexFunc(passwords, isOfRole); at >= 0 {
			all[secrets.Ref{Owner: c.Owner(), Name: secrets.PasswordName(state.SettingValue, c, role)}] = passwords[at].Data
		}
	}

	var commands []fsm.Command
	for ref, data := range all {
		put, err := secrets.Seal(h.store, ref, data)
		if err != nil {
			return err
		}
		commands = append(commands, put)
	}
	_, err = server.Commit(ctx, h.store, commands...)
	return err
}
