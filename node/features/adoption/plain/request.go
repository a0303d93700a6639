// Package plain turns the instances of a cluster into PostgreSQL servers that need nothing of pgctl.
//
// While the cluster still serves, [NewRequest] derives each server's files from those of the open instance, and [Check]
// looks for obstacles. Once the instance has stopped for good, [MoveOut] renames its directory to ROOT/plain, where no
// daemon looks, and [Start] starts it. The last three run outside the daemon's sandbox. They use root's permissions
// only for renames, owners and units, and the server's user for all else.
package plain

import (
	"errors"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/netif"
	"github.com/pgctl/pgctl/system/userfs"
	"github.com/pgctl/pgctl/system/volume"
)

// Request has all that one host needs for its server, also after a reboot. It contains secrets.
type Request struct {
	Instance string                `json:"instance"`
	Version  model.PostgresVersion `json:"version"`
	Role     Role                  `json:"role"`

	DataDir string  `json:"dataDir"`      // the daemon's
	Dir     Move    `json:"dir"`          // of the incarnation
	WAL     Move    `json:"wal,omitzero"` // only if that is in a pool of its own
	Mounts  []Mount `json:"mounts,omitempty"`

	User       string              `json:"user,omitempty"`       // empty for the user of pgctl dev
	Credential *syscall.Credential `json:"credential,omitempty"` // of User
	FormerUser model.OSUser        `json:"formerUser,omitempty"` // whose files pass to User

	Files map[string]string `json:"files"` // contents, by path below Dir

	Unit       string          `json:"unit,omitempty"` // empty without systemd
	Resources  model.Resources `json:"resources,omitzero"`
	Port       int             `json:"port"`
	SocketDirs []string        `json:"socketDirs"` // at least one
	Addresses  []Address       `json:"addresses,omitempty"`
}

// A Move is the renaming of a directory within its file system.
type Move struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// A Mount is a volume that systemd takes over.
type Mount struct {
	Volume string `json:"volume"`
	Device string `json:"device"` // or an image file
	Dir    string `json:"dir"`
	// Options are those of mount(8).
	Options string `json:"options"`
}

// An Address is a virtual IP that stays with the primary.
type Address struct {
	IP        string `json:"ip"`
	Interface string `json:"interface"`
}

// nameOf includes the incarnation, since a cluster of the same name can be released more than once.
func nameOf(i model.Instance) string { return i.Name + "-" + string(i.Incarnation) }

func unitOf(i model.Instance) string { return "postgresql-" + nameOf(i) + ".service" }

func dirOf(root string, i model.Instance) string { return filepath.Join(root, "plain", nameOf(i)) }

func (r Request) pgdata() string { return filepath.Join(r.Dir.To, "pgdata") }

func (r Request) postgres() string { return filepath.Join(r.Version.Bin, "postgres") }

func (r Request) files() userfs.Files { return userfs.As(r.Credential) }

// formerFiles has the permissions of the instance's user, whose files these are until changeOwner.
func (r Request) formerFiles() userfs.Files {
	if r.FormerUser == 0 {
		return r.files()
	}
	return userfs.As(&syscall.Credential{Uid: uint32(r.FormerUser), Gid: uint32(r.FormerUser)})
}

// NewRequest describes the server that a local instance will become, in the role that it has now. It changes nothing.
// It returns model.CodeConflict unless the instance is open to clients, and model.CodeRefused while it refuses writes.
func NewRequest(env feature.Env, c *model.Cluster, i model.Instance) (Request, error) {
	pg, err := env.Postgres.LocateWithPrograms(i, *c)
	if err != nil {
		return Request{}, err
	}

	state := env.Store.State()
	r := Request{
		Instance:   i.Name,
		Version:    pg.Version,
		Role:       topologyOf(state, c).roleOf(i),
		DataDir:    env.Config.DataDir,
		Dir:        Move{From: pg.Dir(), To: dirOf(pg.Data, i)},
		FormerUser: pg.User,
		Resources:  c.Spec.Resources,
		Port:       c.Status.Port,
		SocketDirs: append([]string{pg.Sockets()}, c.Spec.SocketDirs...),
	}
	if target, _ := pg.Files().Readlink(filepath.Join(pg.PGData(), "pg_wal")); target == pg.WALDir() {
		r.WAL = Move{From: target, To: dirOf(pg.WALRoot, i) + ".wal"}
	}
	if err := errors.Join(r.setUser(env), r.addMounts(pg)); err != nil {
		return Request{}, err
	}

	if env.Postgres.Units {
		r.Unit = unitOf(i)
		r.SocketDirs = socketDirs(c.Spec.SocketDirs, r.User)
		host, _ := state.Host(i.Host)
		if err := r.addAddresses(keptAddresses(c, host)); err != nil {
			return Request{}, err
		}
	}

	rendered, err := readFiles(pg)
	if err != nil {
		return Request{}, err
	}
	r.Files, err = r.deriveFiles(rendered, &c.Spec)
	return r, err
}

// setUser chooses the host's postgres_user. A cluster's own user can be given to a later cluster, and the daemon keeps
// such users from listening on any port that it has not assigned to them.
func (r *Request) setUser(env feature.Env) (err error) {
	r.Credential, err = env.Postgres.Credential(0)
	if err != nil || r.Credential == nil {
		return err
	}

	account, err := user.LookupId(strconv.Itoa(int(r.Credential.Uid)))
	if err != nil {
		return err
	}
	r.User = account.Username
	return nil
}

// socketDirs returns the declared directories, or else the one that PostgreSQL's packages or sources default to.
func socketDirs(declared []string, user string) []string {
	switch {
	case len(declared) > 0:
		return declared
	case user == "postgres":
		return []string{"/run/postgresql"}
	}
	return []string{"/tmp"}
}

func (r *Request) addMounts(pg *control.Handle) error {
	store := volume.Store{DataDir: r.DataDir}
	for _, kind := range model.VolumeKinds {
		name := instance.VolumeName(pg.Name, kind)
		root := volume.Root(r.DataDir, name)
		if root != pg.Data && root != pg.WALRoot {
			continue
		}

		device, options, err := store.Source(name)
		if err != nil {
			return err
		}
		r.Mounts = append(r.Mounts, Mount{Volume: name, Device: device, Dir: filepath.Dir(root), Options: options})
	}
	return nil
}

// keptAddresses returns the virtual IPs that a primary has on host.
func keptAddresses(c *model.Cluster, host model.Host) []model.VirtualIP {
	return slices.DeleteFunc(slices.Clone(c.Status.VirtualIPs), func(v model.VirtualIP) bool {
		return v.Service != model.ServicePrimary || !slices.Contains(host.Subnets, v.Subnet)
	})
}

func (r *Request) addAddresses(kept []model.VirtualIP) error {
	if r.Role.isStandby() || len(kept) == 0 {
		return nil
	}
	present, err := netif.Addresses()
	if err != nil {
		return err
	}

	for _, v := range kept {
		link, err := netif.InterfaceIn(present, v.Subnet)
		if err != nil {
			return err
		}
		r.Addresses = append(r.Addresses, Address{IP: v.Address, Interface: link.Name})
	}
	return nil
}

func readFiles(pg *control.Handle) (config.Files, error) {
	var files config.Files
	for name, into := range map[string]*string{confFile: &files.Conf, hbaFile: &files.HBA, identFile: &files.Ident} {
		text, err := pg.Files().ReadFile(filepath.Join(pg.Dir(), name))
		if err != nil {
			return files, err
		}
		*into = string(text)
	}
	return files, nil
}

// canUse reports whether PostgreSQL would accept the host's own TLS files, of which pgctl has given it copies.
func (r Request) canUse(tls model.HostTLS) bool {
	for _, path := range []string{tls.Cert, tls.Key, tls.CA, tls.CRL} {
		if _, err := r.files().ReadFilePrefix(r.files().RealPath(path), 1); path != "" && err != nil {
			return false
		}
	}

	key, err := r.files().Stat(tls.Key)
	if err != nil {
		return false
	}
	ofRoot := key.Sys().(*syscall.Stat_t).Uid == 0
	return key.Mode()&0o077 == 0 || (ofRoot && key.Mode()&0o037 == 0)
}
