package provision

import (
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/node/model"
)

// HostList is what `pgctl up` is given: the hosts of an installation.
type HostList struct {
	Installation string      `json:"installation"` // its name on this workstation
	SSH          Route       `json:"ssh,omitempty"`
	Hosts        []ListEntry `json:"hosts"`
}

// ListEntry is one host.
type ListEntry struct {
	Name       string            `json:"name"`
	Address    string            `json:"address"` // the IP where applications and other hosts reach it
	DataCenter string            `json:"dataCenter,omitempty"`
	Labels     map[string]string `json:"labels,omitempty"`
	Server     string            `json:"server,omitempty"` // auto, always, never: may it hold a vote?
	SSH        Route             `json:"ssh,omitempty"`
	DataDir    string            `json:"dataDir,omitempty"`    // where the data lies, if not in /var/lib/pgctl
	Pools      map[string]string `json:"pools,omitempty"`      // folders on other disks, by the name that clusters ask for
	KeepKernel bool              `json:"keepKernel,omitempty"` // its settings are left as they are
}

// namePattern: what also works as a DNS label and as a member of a file name.
var namePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// ReadHostList reads YAML strictly. Routes are complete then. Errors are model.CodeInvalid and name the field.
func ReadHostList(text []byte) (*HostList, error) {
	var list HostList
	if err := yaml.UnmarshalStrict(text, &list); err != nil {
		problem := strings.TrimPrefix(strings.TrimPrefix(err.Error(), "error unmarshaling JSON: while decoding JSON: "), "json: ")
		return nil, model.Errorf(model.CodeInvalid, "%s", strings.ReplaceAll(problem, "unknown field", "there is no field"))
	}
	if list.Installation == "" {
		list.Installation = "pgctl"
	}
	if !namePattern.MatchString(list.Installation) {
		return nil, invalid("installation", "%q is no name: 1 to 63 of a-z, 0-9 and -", list.Installation)
	}
	if len(list.Hosts) == 0 {
		return nil, invalid("hosts", "there are none")
	}
	names, addresses := map[string]bool{}, map[netip.Addr]string{}
	for i := range list.Hosts {
		h, at := &list.Hosts[i], fmt.Sprintf("hosts[%d].", i)
		if !namePattern.MatchString(h.Name) {
			return nil, invalid(at+"name", "%q is no name of a host: 1 to 63 of a-z, 0-9 and -", h.Name)
		}
		if names[h.Name] {
			return nil, invalid(at+"name", "there are two hosts %s", h.Name)
		}
		address, err := netip.ParseAddr(h.Address)
		if err != nil || address.IsUnspecified() || address.Zone() != "" {
			return nil, invalid(at+"address", "%q is not the IP address of %s", h.Address, h.Name).
				WithHint("the one where applications and other hosts reach it; for SSH another one can stand in ssh.address")
		}
		if other := addresses[address]; other != "" {
			return nil, invalid(at+"address", "%s has the address of %s", h.Name, other)
		}
		names[h.Name], addresses[address] = true, h.Name
		if h.DataDir != "" && !isDir(h.DataDir) {
			return nil, invalid(at+"dataDir", "%q is no absolute path of a folder", h.DataDir)
		}
		for _, pool := range slices.Sorted(maps.Keys(h.Pools)) {
			if problem := PoolProblem(pool, h.Pools[pool]); problem != "" {
				return nil, invalid(at+"pools."+pool, "%s", problem)
			}
		}
		if h.DataCenter == "" {
			h.DataCenter = "default"
		}
		h.SSH = h.SSH.Or(list.SSH).Or(Route{Address: h.Address})
		if h.SSH.Port < 0 || h.SSH.Port > 65535 {
			return nil, invalid(at+"ssh.port", "%d is no port", h.SSH.Port)
		}
	}
	return &list, nil
}

func isDir(path string) bool {
	return filepath.IsAbs(path) && filepath.Clean(path) == path && path != "/"
}

// PoolProblem says what is wrong with the name of a pool of disks or with its folder; "" when nothing is.
func PoolProblem(name, folder string) string {
	switch {
	case !model.PoolPattern.MatchString(name):
		return fmt.Sprintf("%q is no name of a pool: 1 to 63 of a-z, 0-9, . and -", name)
	case !isDir(folder):
		return fmt.Sprintf("%q is no absolute path of a folder", folder)
	}
	return ""
}

func invalid(field, format string, args ...any) *model.Error {
	return model.Errorf(model.CodeInvalid, format, args...).At(field)
}
