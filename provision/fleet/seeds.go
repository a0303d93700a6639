package fleet

import (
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
	seeds := config.Seeds{Raft: addressesOf(servers, raftPort), Gossip: addressesOf(servers, gossipPort)}
	text, _ := json.Marshal(seeds) // strings only: cannot fail
	write := host.Step{Kind: host.WriteFile, File: &host.File{Path: seedsPath, Mode: 0o600, Text: text}}
	for _, t := range in.targets {
		if len(servers) > 0 && len(t.steps) > 0 && !t.facts.Units[host.DaemonUnit].Active {
			t.steps = slices.Insert(t.steps, 0, write)
		}
	}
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
