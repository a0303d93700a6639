package provision

import (
	"cmp"
	"context"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Route describes how to reach a host over SSH. Empty fields default to ~/.ssh/config, then to OpenSSH's
// defaults.
type Route struct {
	Address string `json:"address,omitempty"` // IP, name, or alias in ~/.ssh/config
	User    string `json:"user,omitempty"`
	Port    int    `json:"port,omitempty"`
	Jump    string `json:"jump,omitempty"` // as ProxyJump: comma-separated user@host:port, or "none"
	Key     string `json:"key,omitempty"`  // private key file
}

// Or returns r with its empty fields taken from other.
func (r Route) Or(other Route) Route {
	return Route{
		Address: cmp.Or(r.Address, other.Address),
		User:    cmp.Or(r.User, other.User),
		Port:    cmp.Or(r.Port, other.Port),
		Jump:    cmp.Or(r.Jump, other.Jump),
		Key:     cmp.Or(r.Key, other.Key),
	}
}

// hop holds the resolved SSH settings of a jump host or the target. Paths are expanded.
type hop struct {
	user, address string
	configFile    string // for ssh -F; empty for the usual files
	command       string // ProxyCommand, for the shell; empty for a TCP connection

	keys         []string // key files, private or public
	certificates []string // certificates of the user, beyond those next to the keys
	agent        string   // socket of ssh-agent; may be empty
	keysOnly     bool     // use no key of the agent that is not in keys

	keyAlias         string   // replaces the address in known_hosts; may be empty
	knownHosts       []string // the user's known_hosts files; new keys are added to the first
	systemKnownHosts []string
	acceptNew        bool // trust an unknown host key without asking
	knownOnly        bool // never ask about its host key
	former           *hop // how the same host was reached before it moved; may be nil
}

func (h hop) name() string {
	host, _, _ := net.SplitHostPort(h.address)
	return host
}

func (h hop) port() string {
	_, port, _ := net.SplitHostPort(h.address)
	return port
}

// sshCommand returns the command with which a person can try the same login.
func (h hop) sshCommand() string {
	command := "ssh"
	if h.configFile != "" {
		command += " -F " + h.configFile
	}
	return command + " -p " + h.port() + " " + h.user + "@" + h.name()
}

const maxHops = 8

// resolve applies the SSH configuration to r and returns the jump hosts followed by the target.
// depth counts the hosts that are reached through this one.
func (d *Dialer) resolve(ctx context.Context, r Route, depth int) ([]hop, error) {
	config, err := readSSHConfig(ctx, d.ConfigFile, r)
	if err != nil {
		return nil, err
	}

	target := hop{
		user:             config.value("user"),
		address:          net.JoinHostPort(config.value("hostname"), config.value("port")),
		configFile:       d.ConfigFile,
		command:          config.expandTokens(config.value("proxycommand")),
		keys:             config.paths("identityfile"),
		certificates:     config.paths("certificatefile"),
		agent:            agentSocket(config),
		keysOnly:         config.value("identitiesonly") == "yes",
		keyAlias:         config.value("hostkeyalias"),
		knownHosts:       config.pathList("userknownhostsfile"),
		systemKnownHosts: config.pathList("globalknownhostsfile"),
		acceptNew:        slices.Contains([]string{"accept-new", "false"}, config.value("stricthostkeychecking")),
	}
	if r.Key != "" {
		target.keys = []string{expandHome(r.Key)}
	}
	if r.Jump != "" {
		target.command = ""
	}
	return d.resolveJumps(ctx, cmp.Or(r.Jump, config.value("proxyjump")), target, depth)
}

// agentSocket interprets IdentityAgent, which is a path, "none", or the name of an environment variable.
func agentSocket(config sshConfig) string {
	setting := config.value("identityagent")
	switch {
	case len(config["identityagent"]) == 0, setting == "SSH_AUTH_SOCK":
		return os.Getenv("SSH_AUTH_SOCK")
	case strings.HasPrefix(setting, "$"):
		return os.ExpandEnv(setting)
	default:
		return setting
	}
}

// resolveJumps returns the hosts of a ProxyJump value followed by target.
func (d *Dialer) resolveJumps(ctx context.Context, jumps string, target hop, depth int) ([]hop, error) {
	if jumps == "" || jumps == "none" {
		return []hop{target}, nil
	}
	if depth >= maxHops {
		return nil, model.Errorf(model.CodeInvalid, "the SSH jump hosts of %s form a loop", target.address).At("jump").
			WithHint("set ProxyJump none for the first jump host")
	}

	var path []hop
	for jump := range strings.SplitSeq(jumps, ",") {
		var r Route
		jump = strings.TrimPrefix(jump, "ssh://")
		if at := strings.LastIndex(jump, "@"); at >= 0 {
			r.User = jump[:at]
			jump = jump[at+1:]
		}
		r.Address = strings.Trim(jump, "[]")
		if host, port, err := net.SplitHostPort(jump); err == nil {
			r.Address = host
			r.Port, err = strconv.Atoi(port)
			if err != nil {
				return nil, model.Errorf(model.CodeInvalid, "%q is not a port", port).At("jump")
			}
		}

		if len(path) > 0 {
			r.Jump = "none" // only the first jump host may have its own ProxyJump
		}
		hops, err := d.resolve(ctx, r, depth+1)
		if err != nil {
			return nil, err
		}
		for _, h := range hops {
			h.keys = slices.Concat(h.keys, target.keys) // the target's key often works for the jump host too
			path = append(path, h)
		}
	}

	if len(path) >= maxHops {
		return nil, model.Errorf(model.CodeInvalid, "more than %d SSH hops to %s", maxHops, target.address).At("jump")
	}
	return append(path, target), nil
}
