package config

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/voters"
	"github.com/pgctl/pgctl/provision"
)

// DefaultPath is where the packages put the daemon's configuration.
const DefaultPath = "/etc/pgctl/pgctl.toml"

// Daemon is the daemon's configuration file. packaging/pgctl.toml explains every key; a test holds
// it equal to Default.
type Daemon struct {
	Name           string            `toml:"name"`           // of this host, unique; empty in the file: the host name
	DataCenter     string            `toml:"data_center"`    // two instances of a cluster are put into different ones
	Labels         map[string]string `toml:"labels"`         // for placement
	Address        string            `toml:"address"`        // IP of Postgres, and of listeners that name none
	DataDir        string            `toml:"data_dir"`       // instances and the store
	Pools          map[string]string `toml:"pools"`          // folders for data on other disks, by name
	SocketDir      string            `toml:"socket_dir"`     // Unix sockets of Postgres; lost at a reboot
	PostgresUser   string            `toml:"postgres_user"`  // runs Postgres when the daemon is root
	PostgresPaths  []string          `toml:"postgres_paths"` // patterns of folders with postgres and initdb
	Guard          string            `toml:"guard"`          // off, auto, required: whether leaders by lease need a guard
	Watchdog       string            `toml:"watchdog"`       // off, auto, required: whether the guard arms a watchdog device
	WatchdogDevice string            `toml:"watchdog_device"`
	RequestLimit   int               `toml:"request_limit"` // of the API: a second and caller; 0: none
	Listen         ListenConfig      `toml:"listen"`
	TLS            TLSConfig         `toml:"tls"`
	Cluster        GroupConfig       `toml:"cluster"`
	Log            LogConfig         `toml:"log"`

	Path string // of the file
}

// ListenConfig are the daemon's listeners, host:port. An empty host is filled with the address.
type ListenConfig struct {
	API       string `toml:"api"`       // HTTPS
	Raft      string `toml:"raft"`      // TLS; servers only
	Gossip    string `toml:"gossip"`    // TCP and UDP
	Heartbeat string `toml:"heartbeat"` // UDP
	Discovery string `toml:"discovery"` // plain HTTP, read-only; empty: none
}

// TLSConfig are files in PEM form.
type TLSConfig struct {
	CA   string `toml:"ca"`
	Cert string `toml:"cert"`
	Key  string `toml:"key"`
}

// GroupConfig says how this daemon finds the others.
type GroupConfig struct {
	Server        bool     `toml:"server"`          // it is one of the first servers
	MayServe      string   `toml:"may_serve"`       // auto, always, never: whether it may become one
	Servers       []string `toml:"servers"`         // name=host:port of the first voters; the same on all of them
	Join          []string `toml:"join"`            // host:port of gossip; any daemon that is known
	GossipKeyFile string   `toml:"gossip_key_file"` // the same on all hosts
	SecretKeyFile string   `toml:"secret_key_file"` // the same on all servers, and only there
}

// LogConfig is about what the daemon writes to standard error.
type LogConfig struct {
	Level  string `toml:"level"`  // debug, info, warn, error
	Format string `toml:"format"` // text, json
}

// Voter is one entry of GroupConfig.Servers.
type Voter struct{ Name, Address string }

// Default is what holds where the file says nothing.
func Default() Daemon {
	return Daemon{
		DataCenter:     "default",
		Labels:         map[string]string{},
		DataDir:        "/var/lib/pgctl",
		Pools:          map[string]string{},
		SocketDir:      "/run/pgctl",
		PostgresUser:   "postgres",
		PostgresPaths:  []string{"/usr/lib/postgresql/*/bin"},
		Guard:          GuardAuto,
		Watchdog:       GuardOff,
		WatchdogDevice: "/dev/watchdog",
		RequestLimit:   200,
		Listen:         ListenConfig{API: ":7432", Raft: ":7433", Gossip: ":7434", Heartbeat: ":7435"},
		TLS: TLSConfig{
			CA: "/etc/pgctl/tls/ca.pem", Cert: "/etc/pgctl/tls/host.pem", Key: "/etc/pgctl/tls/host-key.pem",
		},
		Cluster: GroupConfig{
			MayServe: string(voters.Auto), Servers: []string{}, Join: []string{},
			GossipKeyFile: "/etc/pgctl/gossip.key", SecretKeyFile: "/etc/pgctl/secret.key",
		},
		Log: LogConfig{Level: "info", Format: "text"},
	}
}

// localFile is beside the file that pgctl up writes, and has what this host has of its own.
const localFile = "local.toml"

// Load reads, completes (host name, address of listeners) and checks a file, and what local.toml beside it says. Errors are
// model.CodeInvalid and name file, line or key, and what to write instead.
func Load(path string) (Daemon, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return Daemon{}, model.Errorf(model.CodeInvalid, "there is no configuration at %s", path).
			WithHint("copy the commented example pgctl.toml there, or name another file with --config")
	}
	if err != nil {
		return Daemon{}, model.Errorf(model.CodeInvalid, "cannot read the configuration: %v", err)
	}
	cfg, err := parse(path, text)
	if err != nil {
		return Daemon{}, err
	}
	local := filepath.Join(filepath.Dir(path), localFile)
	if text, err = os.ReadFile(local); err == nil {
		err = DecodeTOML(local, text, &cfg)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return Daemon{}, err
	}
	if cfg.Name == "" {
		if cfg.Name, err = os.Hostname(); err != nil {
			return Daemon{}, model.Errorf(model.CodeInvalid, "cannot find the host's name: %v", err).At("name")
		}
		cfg.Name, _, _ = strings.Cut(cfg.Name, ".")
	}
	if err := cfg.complete(); err != nil {
		return Daemon{}, model.InFile(path, err)
	}
	cfg.Path = path
	return cfg, nil
}

// parse reads a file over the defaults, without checking how values relate.
func parse(path string, text []byte) (Daemon, error) {
	cfg := Default()
	return cfg, DecodeTOML(path, text, &cfg)
}

// typeErrorPattern is what the TOML library says of a value of another type: line, key, type found and wanted.
var typeErrorPattern = regexp.MustCompile(`^line (\d+) \(last key "(.*)"\): incompatible types: TOML value has type (\S+); ` +
	`destination has type (\S+)$`)

// DecodeTOML reads TOML strictly: syntax, types and unknown keys are errors that name file and place.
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
			return model.Errorf(model.CodeInvalid, "%s, line %s: it must be %s, not %s", path, m[1], m[4], m[3]).At(m[2])
		}
		return model.Errorf(model.CodeInvalid, "%s: %s", path, text)
	}
	unknown := meta.Undecoded()
	if len(unknown) == 0 {
		return nil
	}
	key := unknown[0].String()
	e := model.Errorf(model.CodeInvalid, "%s: there is no such key", path).At(key)
	if near := model.Nearest(key, tomlKeys(reflect.TypeOf(into).Elem(), "", unknown[0])); near != "" {
		_ = e.WithHint("did you mean %s?", near)
	}
	return e
}

// tomlKeys lists the dotted keys of a struct. A map stands for whatever name the wrong key has there.
func tomlKeys(t reflect.Type, prefix string, unknown toml.Key) []string {
	var keys []string
	for field := range t.Fields() {
		if !field.IsExported() {
			continue
		}
		key, fieldType := prefix+field.Tag.Get("toml"), field.Type
		if fieldType.Kind() == reflect.Map && fieldType.Elem().Kind() == reflect.Struct && len(unknown) > 1 {
			key, fieldType = key+"."+unknown[1], fieldType.Elem()
		}
		keys = append(keys, key)
		if fieldType.Kind() == reflect.Struct {
			keys = append(keys, tomlKeys(fieldType, key+".", unknown)...)
		}
	}
	return keys
}

// HostNamePattern: what also works as a DNS label, as member of a file name and on every line we print.
var HostNamePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// complete fills in what follows from the address and checks how the values relate.
func (c *Daemon) complete() error {
	if !HostNamePattern.MatchString(c.Name) {
		return model.Invalid("name", "%q is not a name of a host", c.Name).
			WithHint("1 to 63 of a-z, 0-9 and -, not at the ends")
	}
	if c.DataCenter == "" {
		return model.Invalid("data_center", "it must not be empty").WithHint(`leave it out for "default"`)
	}
	if ip := net.ParseIP(c.Address); ip == nil || ip.IsUnspecified() {
		return model.Invalid("address", "%q is not the IP address of this host", c.Address).
			WithHint(`the one where applications reach Postgres: address = "10.0.0.11"`)
	}
	for _, pool := range slices.Sorted(maps.Keys(c.Pools)) {
		if problem := provision.PoolProblem(pool, c.Pools[pool]); problem != "" {
			return model.Invalid("pools."+pool, "%s", problem)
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
		return model.Invalid("socket_dir", "it is longer than 80 characters, too long for a Unix socket below it")
	}
	if c.RequestLimit < 0 {
		return model.Invalid("request_limit", "%d is no limit", c.RequestLimit).WithHint("0 is none")
	}
	if len(c.PostgresPaths) == 0 {
		return model.Invalid("postgres_paths", "it names no folder with Postgres")
	}
	if !slices.Contains([]string{"debug", "info", "warn", "error"}, c.Log.Level) {
		return model.Invalid("log.level", "%q is none of debug, info, warn, error", c.Log.Level)
	}
	if !slices.Contains([]string{"text", "json"}, c.Log.Format) {
		return model.Invalid("log.format", "%q is none of text, json", c.Log.Format)
	}
	if err := c.completeListeners(); err != nil {
		return err
	}
	if err := c.validateGuard(); err != nil {
		return err
	}
	return c.validateCluster()
}

// completeListeners gives every listener a host, and refuses two on one port.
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
		{"listen.heartbeat", &c.Listen.Heartbeat},
	} {
		if *l.value == "" && l.key == "listen.discovery" {
			continue
		}
		host, port, err := splitAddress(*l.value)
		if err != nil {
			return model.Invalid(l.key, "%v", err)
		}
		if host == "" {
			host = c.Address
		}
		if net.ParseIP(host) == nil {
			return model.Invalid(l.key, "%q is not an IP address", host)
		}
		*l.value = net.JoinHostPort(host, port)
		// UDP heartbeats may share a number with TCP, but not with gossip, which has both.
		if l.key == "listen.heartbeat" && *l.value != c.Listen.Gossip {
			continue
		}
		if other := tcp[*l.value]; other != "" {
			return model.Invalid(l.key, "%s is also %s", *l.value, other)
		}
		tcp[*l.value] = l.key
	}
	return nil
}

// validateCluster holds what makes a daemon able to find the others.
func (c *Daemon) validateCluster() error {
	initial, err := c.Voters()
	if err != nil {
		return err
	}
	for i, address := range c.Cluster.Join {
		if host, _, err := splitAddress(address); err != nil || host == "" {
			return model.Invalid(fmt.Sprintf("cluster.join[%d]", i), "%q is not an address such as 10.0.0.12:7434", address)
		}
	}
	names := make([]string, 0, len(initial))
	for _, v := range initial {
		names = append(names, v.Name)
	}
	switch {
	case !slices.Contains([]string{string(voters.Auto), string(voters.Always), string(voters.Never)}, c.Cluster.MayServe):
		return model.Invalid("cluster.may_serve", "%q is none of auto, always, never", c.Cluster.MayServe)
	case c.Cluster.Server && !strings.HasPrefix(c.Cluster.SecretKeyFile, "/"):
		return model.Invalid("cluster.secret_key_file", "%q is not an absolute path", c.Cluster.SecretKeyFile)
	case c.Cluster.Server && len(initial) == 0 && len(c.Cluster.Join) == 0:
		return model.Invalid("cluster.servers", "a server needs the list of the first servers, itself among them").
			WithHint(`servers = ["%s=%s"]; or join = ["any-daemon:7434"] for a later one`, c.Name, c.Listen.Raft)
	case c.Cluster.Server && len(initial) > 0 && len(c.Cluster.Join) == 0 && !slices.Contains(names, c.Name):
		return model.Invalid("cluster.servers", "this server, %q, is not among %s", c.Name, strings.Join(names, ", ")).
			WithHint("set name to one of them, or join a running group with cluster.join")
	case !c.Cluster.Server && slices.Contains(names, c.Name):
		return model.Invalid("cluster.server", "%q is one of cluster.servers, but server is false", c.Name)
	case !c.Cluster.Server && len(initial) == 0 && len(c.Cluster.Join) == 0:
		return model.Invalid("cluster.join", "there is nobody to join").
			WithHint(`join = ["10.0.0.11:7434"], the gossip address of any daemon; or server = true for a first server`)
	case c.Cluster.Server && len(initial) > 0 && (len(initial)%2 == 0 || len(initial) > 7): // an agent takes the group as it is
		return model.Invalid("cluster.servers", "%d servers", len(initial)).
			WithHint("1, 3, 5 or 7: an even number tolerates no more failures than one less")
	}
	return nil
}

// Voters reads the list of the first voters.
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

// splitAddress takes host:port apart; the host may be empty, the port must be one.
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
