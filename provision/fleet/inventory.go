package fleet

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/contexts"
)

// inventoryFile is the copy of the inventory that Up saves in the installation's directory.
const inventoryFile = "hosts.yaml"

// Inventory is a validated host list together with its YAML source; see examples/hosts.yaml.
type Inventory struct {
	List *provision.HostList // read-only; change it with AddHost and ReplaceHost
	text []byte
}

// ParseInventory parses and validates a host list in YAML. It fails like provision.ReadHostList.
func ParseInventory(text []byte) (*Inventory, error) {
	list, err := provision.ReadHostList(text)
	if err != nil {
		return nil, err
	}
	return &Inventory{List: list, text: text}, nil
}

// NewInventory validates a host list and fills in its defaults. It fails like provision.ReadHostList.
func NewInventory(list *provision.HostList) (*Inventory, error) {
	inv := &Inventory{List: list}
	if err := inv.normalize(); err != nil {
		return nil, err
	}
	return inv, nil
}

// SavedInventoryPath returns the path of the inventory that Up last saved for the named client context, or for the
// current one if name is empty. It returns CodeInvalid if there is none.
func SavedInventoryPath(name string) (string, error) {
	configPath, err := contexts.DefaultPath()
	if err != nil {
		return "", err
	}
	name, err = contexts.ResolveName(configPath, name)
	if err != nil {
		return "", err
	}

	path := filepath.Join(filepath.Dir(configPath), name, inventoryFile)
	if _, err := os.Stat(path); name == "" || errors.Is(err, fs.ErrNotExist) {
		return "", model.Errorf(model.CodeInvalid, "no host list specified").
			WithHint("use -f hosts.yaml; see examples/hosts.yaml for the format")
	}
	return path, nil
}

// AddHost adds the machine at dest, [USER@]ADDRESS[:PORT], to the inventory. It logs in to discover the machine's
// address and, if entry has no name, its host name. Adding an identical entry again has no effect. It fails like
// provision.Dialer.Dial, or with CodeInvalid if dest is malformed or the list would be invalid; after the latter, inv
// is unusable.
func (inv *Inventory) AddHost(ctx context.Context, ssh *provision.Dialer, entry provision.HostEntry, dest string,
) error {
	if err := inv.discover(ctx, ssh, &entry, dest); err != nil {
		return err
	}

	// Existing entries have their defaults filled in, which the comparison must allow for.
	entry.DataCenter = cmp.Or(entry.DataCenter, "default")
	identical := func(h provision.HostEntry) bool {
		h.SSH = entry.SSH
		return reflect.DeepEqual(h, entry)
	}
	if !slices.ContainsFunc(inv.List.Hosts, identical) {
		inv.List.Hosts = append(inv.List.Hosts, entry)
	}
	return inv.normalize()
}

// ReplaceHost points the named entry at the machine at dest; an empty dest keeps its address. Pass the name in
// UpOptions.Replaced to revoke the old machine's certificates. It returns CodeNotFound if the name is not listed, and
// otherwise fails like AddHost.
func (inv *Inventory) ReplaceHost(ctx context.Context, ssh *provision.Dialer, name, dest string) error {
	i := slices.IndexFunc(inv.List.Hosts, func(h provision.HostEntry) bool { return h.Name == name })
	if i < 0 {
		return hostNotListed(name)
	}
	if dest != "" {
		if err := inv.discover(ctx, ssh, &inv.List.Hosts[i], dest); err != nil {
			return err
		}
	}
	return inv.normalize()
}

func hostNotListed(name string) error {
	return model.Errorf(model.CodeNotFound, "host %s is not in the host list", name).At("HOST")
}

// discover logs in to dest and sets h's SSH route, its address and, if empty, its name.
func (inv *Inventory) discover(ctx context.Context, ssh *provision.Dialer, h *provision.HostEntry, dest string) error {
	user, address, found := strings.Cut(dest, "@")
	if !found {
		user = ""
		address = dest
	}
	h.SSH = provision.Route{User: user, Address: address}
	if name, port, err := net.SplitHostPort(address); err == nil {
		h.SSH.Address = name
		h.SSH.Port, err = strconv.Atoi(port)
		if err != nil {
			return model.Invalid("ADDRESS", "invalid port %q", port)
		}
	}

	remote, err := ssh.Dial(ctx, h.SSH.Or(inv.List.SSH))
	if err != nil {
		return err
	}
	defer remote.Close()

	// SSH_CONNECTION is "client-address client-port server-address server-port"; see ssh(1).
	out, err := remote.Run(ctx, `echo "$(uname -n) $SSH_CONNECTION"`, nil)
	if err != nil {
		return err
	}
	fields := strings.Fields(out)
	if len(fields) != 5 {
		return model.Errorf(model.CodeUnavailable, "cannot determine the address of %s", dest).
			WithHint("add the host to the host list and run `pgctl up -f`")
	}

	h.Address = fields[3]
	if h.Name == "" {
		h.Name, _, _ = strings.Cut(strings.ToLower(fields[0]), ".")
	}
	return nil
}

// normalize regenerates the YAML from List and parses it again, which validates it and fills in defaults.
func (inv *Inventory) normalize() error {
	text, err := yaml.Marshal(inv.List)
	if err != nil {
		return err
	}
	inv.text = text
	inv.List, err = provision.ReadHostList(text)
	return err
}
