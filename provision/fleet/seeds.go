package fleet

import (
	"cmp"
	"encoding/json"
	"net"
	"slices"
	"strconv"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/contexts"
	"github.com/pgctl/pgctl/provision/host"
)

// seedsPath is the second of [config.Daemon.SeedFiles].
const seedsPath = "/etc/pgctl/tls/servers.json"

// addSeeds tells the hosts that are being set up where the current servers are; the initial ones may all be gone. The
// addresses are not part of pgctl.toml, because every change to that file restarts the daemon. Running daemons keep
// their seeds up to date themselves.
func (in *installer) addSeeds(servers []api.Server) {
	write := seedsStep(config.Seeds{Raft: addressesOf(servers, raftPort), Gossip: addressesOf(servers, gossipPort)})
	for _, t := range in.targets {
		if len(servers) > 0 && len(t.steps) > 0 && !t.facts.Units[host.DaemonUnit].Active && t.formerAddress == "" {
			t.steps = slices.Insert(t.steps, 0, write)
		}
	}
}

func seedsStep(seeds config.Seeds) host.Step {
	text, _ := json.Marshal(seeds) // strings only: cannot fail
	return host.Step{Kind: host.WriteFile, File: &host.File{Path: seedsPath, Mode: 0o600, Text: text}}
}

// withListedAddresses returns servers with the addresses that the inventory has for them, which may be newer.
func (in *installer) withListedAddresses(servers []api.Server) []api.Server {
	servers = slices.Clone(servers)
	for n, s := range servers {
		for _, h := range in.opts.Inventory.List.Hosts {
			if h.Name == s.Name {
				servers[n].Address = net.JoinHostPort(h.Address, strconv.Itoa(raftPort))
			}
		}
	}
	return servers
}

// moveContext replaces the former addresses of the listed hosts in the installation's client context. An address that
// is listed stays, whichever host has it now, so that the call can be repeated.
func (in *installer) moveContext() error {
	successors := map[string]string{}
	for _, t := range slices.Concat(in.targets, in.skipped) {
		former := []string{t.formerAddress}
		for _, h := range in.earlier.entries {
			if h.Name == t.entry.Name {
				former = append(former, h.Address)
			}
		}
		for _, address := range former {
			successors[net.JoinHostPort(address, strconv.Itoa(APIPort))] = t.apiAddress()
		}
	}
	for _, t := range slices.Concat(in.targets, in.skipped) {
		delete(successors, t.apiAddress())
	}

	var addresses []string
	for _, address := range in.earlier.context {
		if next := cmp.Or(successors[address], address); !slices.Contains(addresses, next) {
			addresses = append(addresses, next)
		}
	}
	if slices.Equal(addresses, in.earlier.context) {
		return nil
	}

	path, err := contexts.DefaultPath()
	if err != nil {
		return err
	}
	return contexts.SetAddresses(path, in.installation.Name, addresses)
}

// addContextAddresses adds the servers that the installation's client context lacks.
func (i *installation) addContextAddresses(servers []api.Server) error {
	path, err := contexts.DefaultPath()
	if err != nil {
		return err
	}
	current, err := contexts.Load(path, i.Name, true)
	if err != nil {
		return err
	}

	missing := slices.DeleteFunc(addressesOf(servers, APIPort), func(address string) bool {
		return slices.Contains(current.Addresses, address)
	})
	return contexts.SetAddresses(path, i.Name, slices.Concat(current.Addresses, missing))
}

func addressesOf(servers []api.Server, port int) (addresses []string) {
	for _, s := range servers {
		if address, _, err := net.SplitHostPort(s.Address); err == nil {
			addresses = append(addresses, net.JoinHostPort(address, strconv.Itoa(port)))
		}
	}
	return addresses
}
