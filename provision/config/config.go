// Package config loads and validates the daemon's configuration file, pgctl.toml, and derives the paths of
// the daemon's files from it.
package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/system/volume"
)

// DefaultPath is the location of the configuration file in a packaged installation.
const DefaultPath = "/etc/pgctl/pgctl.toml"

// Daemon is the daemon's configuration. packaging/pgctl.toml documents every key; a test verifies that it
// matches Default.
type Daemon struct {
	Name           string                 `toml:"name"`           // unique host name; defaults to the OS host name
	DataCenter     string                 `toml:"data_center"`    // failure domain; instances are spread across them
	Witness        bool                   `toml:"witness"`        // is a Raft server, and gets no instances
	Labels         map[string]string      `toml:"labels"`         // matched by placement constraints
	Address        string                 `toml:"address"`        // IP address of PostgreSQL; default for listeners
	DataDir        string                 `toml:"data_dir"`       // holds instance data and the Raft store
	Pools          map[string]volume.Pool `toml:"pools"`          // storage pools by name
	SocketDir      string                 `toml:"socket_dir"`     // Unix sockets; cleared on reboot; see RuntimeDir
	PostgresUser   string                 `toml:"postgres_user"`  // OS user for PostgreSQL if the daemon runs as root
	PostgresPaths  []string               `toml:"postgres_paths"` // glob patterns of PostgreSQL bin directories
	Guard          string                 `toml:"guard"`          // off, auto, required: guard for lease-based primaries
	Watchdog       string                 `toml:"watchdog"`       // off, auto, required: guard arms WatchdogDevice
	WatchdogDevice string                 `toml:"watchdog_device"`
	RequestLimit   int                    `toml:"request_limit"` // API requests per second and caller; 0 is unlimited
	MaxJobs        int                    `toml:"max_jobs"`      // initdb runs, base backups and rewinds at a time
	Listen         Listen                 `toml:"listen"`
	TLS            TLS                    `toml:"tls"`
	Cluster        Cluster                `toml:"cluster"`
	Monitor        Monitor                `toml:"monitor"`
	Log            Log                    `toml:"log"`

	Path string `toml:"-"` // file from which the configuration was loaded
}

// Listen is the [listen] section. Addresses have the form host:port; an empty host means Daemon.Address.
type Listen struct {
	API       string `toml:"api"`       // HTTPS
	Raft      string `toml:"raft"`      // TLS; servers only
	Gossip    string `toml:"gossip"`    // TCP and UDP
	Heartbeat string `toml:"heartbeat"` // UDP
	Discovery string `toml:"discovery"` // plain HTTP, read-only; disabled if empty
	DNS       string `toml:"dns"`       // UDP and TCP; disabled if empty
}

// Ports returns the ports of all listeners that are enabled.
func (l Listen) Ports() (ports []int) {
	for _, address := range []string{l.API, l.Raft, l.Gossip, l.Heartbeat, l.Discovery, l.DNS} {
		_, text, _ := net.SplitHostPort(address) // validated by Load
		if port, err := strconv.ParseUint(text, 10, 16); err == nil {
			ports = append(ports, int(port))
		}
	}
	return ports
}

// TLS is the [tls] section: the paths of the CA certificate, host certificate and host key, all PEM-encoded.
type TLS struct {
	CA   string `toml:"ca"`
	Cert string `toml:"cert"`
	Key  string `toml:"key"`
}

// Cluster is the [cluster] section, which describes how the daemon joins the other daemons. It is unrelated
// to PostgreSQL clusters.
type Cluster struct {
	Server        bool     `toml:"server"`          // start as one of the initial Raft servers
	MayServe      string   `toml:"may_serve"`       // auto, always, never: eligibility to become a server
	Servers       []string `toml:"servers"`         // initial servers as name=host:port; identical on all of them
	Join          []string `toml:"join"`            // gossip addresses (host:port) of existing daemons
	GossipKeyFile string   `toml:"gossip_key_file"` // key shared by all hosts
	SecretKeyFile string   `toml:"secret_key_file"` // key that encrypts secrets; held only by servers
}

// Log is the [log] section. The daemon logs to standard error.
type Log struct {
	Level  string `toml:"level"`  // debug, info, warn, error
	Format string `toml:"format"` // text, json
}

// Voter is a parsed entry of Cluster.Servers.
type Voter struct{ Name, Address string }

// Default returns the values used for keys that the file does not set.
func Default() Daemon {
	return Daemon{
		DataCenter:     "default",
		Labels:         map[string]string{},
		DataDir:        "/var/lib/pgctl",
		Pools:          map[string]volume.Pool{},
		SocketDir:      "/run/pgctl",
		PostgresUser:   "postgres",
		PostgresPaths:  []string{"/usr/lib/postgresql/*/bin"},
		Guard:          GuardAuto,
		Watchdog:       GuardOff,
		WatchdogDevice: "/dev/watchdog",
		RequestLimit:   200,
		MaxJobs:        2,
		Listen:         Listen{API: ":7432", Raft: ":7433", Gossip: ":7434", Heartbeat: ":7435", DNS: ":7453"},
		TLS: TLS{
			CA:   "/etc/pgctl/tls/ca.pem",
			Cert: "/etc/pgctl/tls/host.pem",
			Key:  "/etc/pgctl/tls/host-key.pem",
		},
		Cluster: Cluster{
			MayServe:      string(voters.Auto),
			Servers:       []string{},
			Join:          []string{},
			GossipKeyFile: "/etc/pgctl/gossip.key",
			SecretKeyFile: "/etc/pgctl/secret.key",
		},
		Monitor: Monitor{HistoryHours: 24, HistorySizeMB: 1024},
		Log:     Log{Level: "info", Format: "text"},
	}
}

// localFile holds host-specific overrides. It is next to the main file, which pgctl up overwrites.
const localFile = "local.toml"

// Load reads the file at path, applies local.toml from the same directory if present, fills in the host name
// and listen addresses, and validates the result. An invalid configuration yields a model.CodeInvalid error
// that names the file and the line or key.
func Load(path string) (Daemon, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return Daemon{}, model.Errorf(model.CodeInvalid, "configuration file %s does not exist", path).
			WithHint("copy the commented example pgctl.toml there, or specify a file with --config")
	}
	if err != nil {
		return Daemon{}, model.Errorf(model.CodeInvalid, "cannot read the configuration: %w", err)
	}
	cfg, err := parse(path, text)
	if err != nil {
		return Daemon{}, err
	}

	local := filepath.Join(filepath.Dir(path), localFile)
	source := path
	text, err = os.ReadFile(local)
	if err == nil {
		source += " with " + localFile
		err = DecodeTOML(local, text, &cfg)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return Daemon{}, err
	}

	if cfg.Name == "" {
		cfg.Name, err = os.Hostname()
		if err != nil {
			return Daemon{}, model.Errorf(model.CodeInvalid, "cannot determine the host name: %w", err).At("name")
		}
		cfg.Name, _, _ = strings.Cut(cfg.Name, ".")
	}
	if err := cfg.complete(); err != nil {
		return Daemon{}, model.InFile(source, err)
	}
	cfg.Path = path
	return cfg, nil
}

// parse decodes a file over the defaults without validating it.
func parse(path string, text []byte) (Daemon, error) {
	cfg := Default()
	return cfg, DecodeTOML(path, text, &cfg)
}

// typeErrorPattern extracts the line, key, actual type and expected type from the TOML library's type mismatch error.
var typeErrorPattern = regexp.MustCompile(
	`^line (\d+) \(last key "(.*)"\): incompatible types: TOML value has type (\S+); destination has type (\S+)$`)

// DecodeTOML decodes text into the struct that into points to. Syntax errors, type mismatches and unknown
// keys yield a model.CodeInvalid error that names path and the position.
func DecodeTOML(path string, text []byte, into any) error {
	meta, err := toml.NewDecoder(bytes.NewReader(text)).Decode(into)
	if parse, ok := errors.AsType[toml.ParseError](err); ok {
		e := model.Errorf(model.CodeInvalid, "%s, line %d: %s", path, parse.Position.Line, parse.Message)
		if parse.LastKey != "" {
			_ = e.At(parse.LastKey)
		}
		return e
	}
	if err != nil {
		text := strings.TrimPrefix(err.Error(), "toml: ")
		if m := typeErrorPattern.FindStringSubmatch(text); m != nil {
			return model.Errorf(model.CodeInvalid, "%s, line %s: must be %s, not %s", path, m[1], m[4], m[3]).At(m[2])
		}
		return model.Errorf(model.CodeInvalid, "%s: %s", path, text)
	}

	unknown := meta.Undecoded()
	if len(unknown) == 0 {
		return nil
	}
	key := unknown[0].String()
	e := model.Errorf(model.CodeInvalid, "%s: unknown key", path).At(key)
	return e.Suggest(key, tomlKeys(reflect.TypeOf(into).Elem(), "", unknown[0]))
}

// tomlKeys lists the dotted keys of a struct type, as suggestions for an unknown key. For a map of structs it
// borrows the map key from unknown.
func tomlKeys(t reflect.Type, prefix string, unknown toml.Key) []string {
	var keys []string
	for field := range t.Fields() {
		if !field.IsExported() || field.Tag.Get("toml") == "-" {
			continue
		}

		key := prefix + field.Tag.Get("toml")
		fieldType := field.Type
		if fieldType.Kind() == reflect.Map && fieldType.Elem().Kind() == reflect.Struct && len(unknown) > 1 {
			key = key + "." + unknown[1]
			fieldType = fieldType.Elem()
		}
		keys = append(keys, key)
		if fieldType.Kind() == reflect.Struct {
			keys = append(keys, tomlKeys(fieldType, key+".", unknown)...)
		}
	}
	return keys
}

// HostNamePattern matches valid host names: lower-case DNS labels, which are also safe in file names and
// output.
var HostNamePattern = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// complete fills in the listen addresses and validates the configuration.
func (c *Daemon) complete() error {
	if !HostNamePattern.MatchString(c.Name) {
		return model.Invalid("name", "%q is not a valid host name", c.Name).
			WithHint("use 1 to 63 lower-case letters, digits and hyphens, with no leading or trailing hyphen")
	}
	if c.DataCenter == "" {
		return model.Invalid("data_center", "must not be empty").WithHint(`omit the key to use "default"`)
	}
	if ip := net.ParseIP(c.Address); ip == nil || ip.IsUnspecified() {
		return model.Invalid("address", "%q is not the IP address of this host", c.Address).
			WithHint(`set the address at which applications reach PostgreSQL, for example address = "10.0.0.11"`)
	}

	for _, pool := range slices.Sorted(maps.Keys(c.Pools)) {
		if err := c.Pools[pool].Check(pool); err != nil {
			return model.Invalid("pools."+pool, "%w", err)
		}
	}
	for _, path := range []struct{ key, value string }{
		{"data_dir", c.DataDir},
		{"socket_dir", c.SocketDir},
		{"tls.ca", c.TLS.CA},
		{"tls.cert", c.TLS.Cert},
		{"tls.key", c.TLS.Key},
		{"cluster.gossip_key_file", c.Cluster.GossipKeyFile},
	} {
		if !strings.HasPrefix(path.value, "/") {
			return model.Invalid(path.key, "%q is not an absolute path", path.value)
		}
	}

	if len(c.SocketDir) > 80 {
		return model.Invalid("socket_dir", "path is too long for Unix sockets (at most 80 characters)")
	}
	if c.RequestLimit < 0 {
		return model.Invalid("request_limit", "%d is negative", c.RequestLimit).WithHint("use 0 to disable the limit")
	}
	if c.MaxJobs < 1 {
		return model.Invalid("max_jobs", "must be at least 1, not %d", c.MaxJobs)
	}
	if len(c.PostgresPaths) == 0 {
		return model.Invalid("postgres_paths", "must list at least one PostgreSQL bin directory")
	}
	if err := oneOf("log.level", c.Log.Level, "debug", "info", "warn", "error"); err != nil {
		return err
	}
	if err := oneOf("log.format", c.Log.Format, "text", "json"); err != nil {
		return err
	}

	if err := c.completeListeners(); err != nil {
		return err
	}
	return cmp.Or(c.Monitor.validate(), c.validateGuard(), c.validateCluster())
}

func oneOf(key, value string, valid ...string) error {
	if !slices.Contains(valid, value) {
		return model.Invalid(key, "%q is not one of %s", value, strings.Join(valid, ", "))
	}
	return nil
}

// completeListeners defaults the host of each listen address and rejects duplicate addresses.
func (c *Daemon) completeListeners() error {
	tcp := map[string]string{}
	for _, l := range []struct {
		key   string
		value *string
	}{
		{"listen.api", &c.Listen.API},
		{"listen.raft", &c.Listen.Raft},
		{"listen.gossip", &c.Listen.Gossip},
		{"listen.discovery", &c.Listen.Discovery},
		{"listen.dns", &c.Listen.DNS},
		{"listen.heartbeat", &c.Listen.Heartbeat},
	} {
		if *l.value == "" && (l.key == "listen.discovery" || l.key == "listen.dns") {
			continue
		}

		host, port, err := splitAddress(*l.value)
		if err != nil {
			return model.Invalid(l.key, "%w", err)
		}
		if host == "" {
			host = c.Address
		}
		if net.ParseIP(host) == nil {
			return model.Invalid(l.key, "%q is not an IP address", host)
		}
		*l.value = net.JoinHostPort(host, port)

		// Heartbeats use UDP, so they can conflict only with gossip and DNS, which use both UDP and TCP.
		if l.key == "listen.heartbeat" && *l.value != c.Listen.Gossip && *l.value != c.Listen.DNS {
			continue
		}
		if other := tcp[*l.value]; other != "" {
			return model.Invalid(l.key, "%s is already used by %s", *l.value, other)
		}
		tcp[*l.value] = l.key
	}
	return nil
}

// validateCluster checks that the [cluster] section lets the daemon form or join a Raft group.
func (c *Daemon) validateCluster() error {
	initial, err := c.Voters()
	if err != nil {
		return err
	}
	for i, address := range c.Cluster.Join {
		if host, _, err := splitAddress(address); err != nil || host == "" {
			key := fmt.Sprintf("cluster.join[%d]", i)
			return model.Invalid(key, "%q is not an address such as 10.0.0.12:7434", address)
		}
	}

	names := make([]string, 0, len(initial))
	for _, v := range initial {
		names = append(names, v.Name)
	}
	switch {
	case !slices.Contains(voters.Policies, voters.Policy(c.Cluster.MayServe)):
		return model.Invalid("cluster.may_serve", "%q is not one of auto, always, never", c.Cluster.MayServe)
	case c.Witness && c.Cluster.MayServe == string(voters.Never):
		return model.Invalid("cluster.may_serve", "cannot be never on a witness, which is always a server")
	case c.Cluster.Server && !strings.HasPrefix(c.Cluster.SecretKeyFile, "/"):
		return model.Invalid("cluster.secret_key_file", "%q is not an absolute path", c.Cluster.SecretKeyFile)
	case c.Cluster.Server && len(initial) == 0 && len(c.Cluster.Join) == 0:
		return model.Invalid("cluster.servers", "must list the initial servers, including this one").
			WithHint(`set servers = ["%s=%s"], or join = ["HOST:7434"] for an existing group`, c.Name, c.Listen.Raft)
	case c.Cluster.Server && len(initial) > 0 && len(c.Cluster.Join) == 0 && !slices.Contains(names, c.Name):
		return model.Invalid("cluster.servers", "this server, %q, is not among %s", c.Name, strings.Join(names, ", ")).
			WithHint("set name to one of them, or join a running group with cluster.join")
	case !c.Cluster.Server && slices.Contains(names, c.Name):
		return model.Invalid("cluster.server", "%q is one of cluster.servers, but server is false", c.Name)
	case !c.Cluster.Server && len(initial) == 0 && len(c.Cluster.Join) == 0:
		return model.Invalid("cluster.join", "no daemon to join is configured").
			WithHint(`set join = ["HOST:7434"] (any daemon's gossip address), or server = true for an initial server`)
	case c.Cluster.Server && len(initial) > 0 && (len(initial)%2 == 0 || len(initial) > 7):
		return model.Invalid("cluster.servers", "cannot start a Raft group with %d servers", len(initial)).
			WithHint("list 1, 3, 5 or 7 servers; an even number adds no fault tolerance")
	}
	return nil
}

// Voters parses Cluster.Servers. It does not fail for a configuration returned by Load.
func (c *Daemon) Voters() ([]Voter, error) {
	var voters []Voter
	for i, entry := range c.Cluster.Servers {
		key := fmt.Sprintf("cluster.servers[%d]", i)
		name, address, _ := strings.Cut(entry, "=")
		if host, _, err := splitAddress(address); err != nil || host == "" || !HostNamePattern.MatchString(name) {
			return nil, model.Invalid(key, "%q is not of the form name=10.0.0.11:7433", entry)
		}
		for _, v := range voters {
			if v.Name == name || v.Address == address {
				return nil, model.Invalid(key, "%s names a server that is already in the list", entry)
			}
		}
		voters = append(voters, Voter{Name: name, Address: address})
	}
	return voters, nil
}

// splitAddress splits host:port and validates the port. The host may be empty.
func splitAddress(address string) (host, port string, err error) {
	host, port, err = net.SplitHostPort(address)
	if err != nil {
		return "", "", fmt.Errorf("%q is not of the form host:port", address)
	}
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
		return "", "", fmt.Errorf("%q is not a port between 1 and 65535", port)
	}
	return host, port, nil
}

// OwnsNetwork reports whether the daemon may change the machine's interfaces. The hosts of a playground have loopback
// addresses and share the machine.
func (c Daemon) OwnsNetwork() bool {
	addr, err := netip.ParseAddr(c.Address)
	return err != nil || !addr.IsLoopback()
}
