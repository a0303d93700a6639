package provision

import (
	"cmp"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/kevinburke/ssh_config"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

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

// Dialer opens SSH connections. It caches passwords and passphrases, so that the user is prompted once for
// all hosts.
type Dialer struct {
	Prompter     Prompter
	AskPassword  bool     // enable password authentication
	Fingerprints []string // host keys to trust without prompting, as "SHA256:…"
	ConfigFile   string   // defaults to ~/.ssh/config

	mu        sync.Mutex
	settings  ssh_config.UserSettings
	passwords map[string]string // keyed by "password", "sudo" or the path of a private key
	agent     agent.ExtendedAgent
}

// hop holds the resolved SSH settings of a jump host or the target.
type hop struct {
	user, address string
	keys          []string // private key files
	knownHosts    []string // known_hosts files; new keys are added to the first
	former        *hop     // how the same host was reached before it moved; may be nil
	knownOnly     bool     // never ask about its host key
}

func (h hop) name() string {
	host, _, _ := net.SplitHostPort(h.address)
	return host
}

func (h hop) port() string {
	_, port, _ := net.SplitHostPort(h.address)
	return port
}

const maxHops = 8

// defaultKeys are tried if no key is configured.
var defaultKeys = []string{"~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa"}

// resolve applies the SSH configuration to r and returns the jump hosts followed by the target.
// depth counts the hosts that are reached through this one.
func (d *Dialer) resolve(r Route, depth int) ([]hop, error) {
	if d.ConfigFile != "" {
		d.settings.ConfigFinder(func() string { return d.ConfigFile })
	}
	get := func(key string) (string, error) { return d.settings.GetStrict(r.Address, key) }
	command, err := get("ProxyCommand")
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "invalid SSH configuration: %w", err)
	}
	if command != "" && command != "none" && r.Jump == "" {
		return nil, model.Errorf(model.CodeInvalid, "SSH ProxyCommand for %s is not supported", r.Address).
			WithHint("use ProxyJump instead, or set `jump` in the host list")
	}

	own := Route{Address: r.Address}
	port, _ := get("Port") // parse errors were reported above
	own.Port, _ = strconv.Atoi(port)
	own.User, _ = get("User")
	own.Jump, _ = get("ProxyJump")
	r = r.Or(own)
	if r.User == "" {
		if me, err := user.Current(); err == nil {
			r.User = me.Username
		}
	}

	target := hop{user: r.User, keys: d.settings.GetAll(r.Address, "IdentityFile")}
	if r.Key != "" {
		target.keys = []string{r.Key}
	} else if len(target.keys) == 0 || target.keys[0] == ssh_config.Default("IdentityFile") {
		target.keys = defaultKeys
	}
	known, _ := get("UserKnownHostsFile")
	target.knownHosts = strings.Fields(known)

	name, err := get("HostName")
	if err != nil || name == "" {
		name = r.Address
	}
	target.address = net.JoinHostPort(strings.ReplaceAll(name, "%h", r.Address), strconv.Itoa(r.Port))
	return d.resolveJumps(r.Jump, target, depth)
}

// resolveJumps returns the hosts of a ProxyJump value followed by target.
func (d *Dialer) resolveJumps(jumps string, target hop, depth int) ([]hop, error) {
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
		if at := strings.LastIndex(jump, "@"); at >= 0 {
			r.User = jump[:at]
			jump = jump[at+1:]
		}
		r.Address = jump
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
		hops, err := d.resolve(r, depth+1)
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

// authMethods returns public key authentication, followed by password authentication if it is enabled.
func (d *Dialer) authMethods(h hop) []ssh.AuthMethod {
	all := []ssh.AuthMethod{ssh.PublicKeysCallback(func() ([]ssh.Signer, error) { return d.signers(h.keys), nil })}
	if !d.AskPassword {
		return all
	}

	question := "Password for " + h.user + "@" + h.name() + ": "
	tries := 0
	ask := func() (string, error) {
		tries++
		password, err := d.secret("password", question, tries > 1)
		if err != nil {
			return "", model.Errorf(model.CodeUnauthorized, "%w", err).
				WithHint("--ask-password needs a terminal; without one, use an SSH key")
		}
		return password, nil
	}
	answerAll := func(_, _ string, questions []string, _ []bool) ([]string, error) {
		answers := make([]string, len(questions))
		for i := range questions {
			var err error
			answers[i], err = ask()
			if err != nil {
				return nil, err
			}
		}
		return answers, nil
	}
	return append(all, ssh.RetryableAuthMethod(ssh.PasswordCallback(ask), 3), ssh.KeyboardInteractive(answerAll))
}

// secret returns the secret cached under cacheKey. It prompts if there is none, or if retry is set.
func (d *Dialer) secret(cacheKey, question string, retry bool) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if known, ok := d.passwords[cacheKey]; ok && !retry {
		return known, nil
	}

	answer, err := d.Prompter.Secret(question)
	if err != nil {
		return answer, err
	}
	if d.passwords == nil {
		d.passwords = map[string]string{}
	}
	d.passwords[cacheKey] = answer
	return answer, nil
}

// signers returns the keys from files and from ssh-agent. Unreadable files are skipped, as in OpenSSH. It
// prompts for a passphrase only if the agent has no keys.
func (d *Dialer) signers(files []string) []ssh.Signer {
	found := d.agentSigners()
	fromAgent := len(found) > 0
	for _, file := range files {
		path := expandHome(file)
		text, err := os.ReadFile(path)
		if err != nil {
			continue
		}

		signer, err := ssh.ParsePrivateKey(text)
		if _, locked := errors.AsType[*ssh.PassphraseMissingError](err); locked && !fromAgent {
			if phrase, e := d.secret(path, "Passphrase for "+path+": ", false); e == nil {
				signer, err = ssh.ParsePrivateKeyWithPassphrase(text, []byte(phrase))
			}
		}

		duplicate := func(s ssh.Signer) bool { return sameKey(s.PublicKey(), signer.PublicKey()) }
		if err == nil && !slices.ContainsFunc(found, duplicate) {
			found = append([]ssh.Signer{signer}, found...) // configured keys first, because of sshd's MaxAuthTries
		}
	}
	return found
}

func sameKey(a, b ssh.PublicKey) bool { return string(a.Marshal()) == string(b.Marshal()) }

func (d *Dialer) agentSigners() []ssh.Signer {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.agent == nil {
		conn, err := net.Dial("unix", os.Getenv("SSH_AUTH_SOCK"))
		if err != nil {
			return nil
		}
		d.agent = agent.NewClient(conn) // stays open until the process exits
	}
	signers, _ := d.agent.Signers() // an agent that fails offers no keys
	return signers
}

// expandHome expands a leading ~/ from the user database, ignoring $HOME as OpenSSH does.
func expandHome(path string) string {
	me, err := user.Current()
	if rest, ok := strings.CutPrefix(path, "~/"); ok && err == nil {
		return filepath.Join(me.HomeDir, rest)
	}
	return path
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
