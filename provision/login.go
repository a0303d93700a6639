package provision

import (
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

	"github.com/pgctl/pgctl/node/model"
)

// Route says how a host is reached over SSH. What is empty is as in ~/.ssh/config, and else as with ssh.
type Route struct {
	Address string `json:"address,omitempty"` // IP, name, or alias in ~/.ssh/config
	User    string `json:"user,omitempty"`
	Port    int    `json:"port,omitempty"`
	Jump    string `json:"jump,omitempty"` // user@host:port, several with commas; "none"
	Key     string `json:"key,omitempty"`  // file with a private key
}

// Or fills in what the route leaves open.
func (r Route) Or(other Route) Route {
	if r.Port == 0 {
		r.Port = other.Port
	}
	for _, f := range []struct {
		own   *string
		other string
	}{{&r.Address, other.Address}, {&r.User, other.User}, {&r.Jump, other.Jump}, {&r.Key, other.Key}} {
		if *f.own == "" {
			*f.own = f.other
		}
	}
	return r
}

// Logins logs in to hosts. It remembers passwords for the next ones.
type Logins struct {
	Person       Person
	Passwords    bool     // passwords are asked for
	Fingerprints []string // of keys of new hosts that may be trusted, "SHA256:…"
	Config       string   // file that is read instead of ~/.ssh/config; empty: that

	mu        sync.Mutex
	settings  ssh_config.UserSettings
	passwords map[string]string // by question
	agent     agent.ExtendedAgent
}

// hop is one host on the way, as it is logged in to.
type hop struct {
	user, address string
	keys          []string // files
	known         []string // files with the keys of hosts; a new one is added to the first
}

func (h hop) name() string { host, _, _ := net.SplitHostPort(h.address); return host }
func (h hop) port() string { _, port, _ := net.SplitHostPort(h.address); return port }

const mostHops = 8

// usualKeys are tried where nobody names one.
var usualKeys = []string{"~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa"}

// resolve finds the hosts on the way, the wanted one last.
func (l *Logins) resolve(r Route) ([]hop, error) {
	if l.Config != "" {
		l.settings.ConfigFinder(func() string { return l.Config })
	}
	get := func(key string) (string, error) { return l.settings.GetStrict(r.Address, key) }
	command, err := get("ProxyCommand")
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "the configuration of SSH: %v", err)
	}
	if command != "" && command != "none" && r.Jump == "" {
		return nil, model.Errorf(model.CodeInvalid, "the configuration of SSH has a ProxyCommand for %s, which pgctl does not run", r.Address).
			WithHint("use ProxyJump there, or `jump` in the list of hosts")
	}
	own := Route{Address: r.Address}
	port, _ := get("Port") // parsed above
	own.Port, _ = strconv.Atoi(port)
	own.User, _ = get("User")
	own.Jump, _ = get("ProxyJump")
	r = r.Or(own)
	if r.User == "" {
		if me, err := user.Current(); err == nil {
			r.User = me.Username
		}
	}
	target := hop{user: r.User, keys: l.settings.GetAll(r.Address, "IdentityFile")}
	if r.Key != "" {
		target.keys = []string{r.Key}
	} else if len(target.keys) == 0 || target.keys[0] == ssh_config.Default("IdentityFile") {
		target.keys = usualKeys
	}
	known, _ := get("UserKnownHostsFile")
	target.known = strings.Fields(known)
	name, err := get("HostName")
	if err != nil || name == "" {
		name = r.Address
	}
	target.address = net.JoinHostPort(strings.ReplaceAll(name, "%h", r.Address), strconv.Itoa(r.Port))
	return l.through(r.Jump, target)
}

// through puts the hosts of a ProxyJump in front.
func (l *Logins) through(jumps string, target hop) ([]hop, error) {
	if jumps == "" || jumps == "none" {
		return []hop{target}, nil
	}
	var path []hop
	for jump := range strings.SplitSeq(jumps, ",") {
		var r Route
		if at := strings.LastIndex(jump, "@"); at >= 0 {
			r.User, jump = jump[:at], jump[at+1:]
		}
		r.Address = jump
		if host, port, err := net.SplitHostPort(jump); err == nil {
			r.Address = host
			if r.Port, err = strconv.Atoi(port); err != nil {
				return nil, model.Errorf(model.CodeInvalid, "%q is not a port", port).At("jump")
			}
		}
		if len(path) > 0 {
			r.Jump = "none" // only the first one is reached by a way of its own
		}
		way, err := l.resolve(r)
		if err != nil {
			return nil, err
		}
		for _, h := range way {
			h.keys = slices.Concat(h.keys, target.keys) // who may go on may mostly pass with the same one
			path = append(path, h)
		}
	}
	if len(path) >= mostHops {
		return nil, model.Errorf(model.CodeInvalid, "more than %d hosts on the way to %s", mostHops, target.address).At("jump")
	}
	return append(path, target), nil
}

// methods are the ways to log in: keys of the agent and of files, then a password if people are to be asked.
func (l *Logins) methods(h hop) []ssh.AuthMethod {
	all := []ssh.AuthMethod{ssh.PublicKeysCallback(func() ([]ssh.Signer, error) { return l.signers(h.keys), nil })}
	if l.Passwords {
		question := "Password of " + h.user + "@" + h.name() + ": "
		tries := 0
		ask := func() (string, error) { tries++; return l.secret("password", question, tries > 1) }
		all = append(all, ssh.RetryableAuthMethod(ssh.PasswordCallback(ask), 3),
			ssh.KeyboardInteractive(func(_, _ string, questions []string, _ []bool) ([]string, error) {
				answers := make([]string, len(questions))
				for i := range questions {
					var err error
					if answers[i], err = ask(); err != nil {
						return nil, err
					}
				}
				return answers, nil
			}))
	}
	return all
}

// secret asks once for all hosts, and again when that was wrong.
func (l *Logins) secret(about, question string, again bool) (string, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if known, ok := l.passwords[about]; ok && !again {
		return known, nil
	}
	answer, err := l.Person.Secret(question)
	if err == nil {
		if l.passwords == nil {
			l.passwords = map[string]string{}
		}
		l.passwords[about] = answer
	}
	return answer, err
}

// signers are the agent's keys and those in files. Files that do not exist, or that cannot be read, are passed over as
// ssh does it; a passphrase is asked for only when the agent has no key.
func (l *Logins) signers(files []string) []ssh.Signer {
	found := l.agentSigners()
	fromAgent := len(found) > 0
	for _, file := range files {
		path := expand(file)
		text, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		signer, err := ssh.ParsePrivateKey(text)
		if _, locked := errors.AsType[*ssh.PassphraseMissingError](err); locked && !fromAgent {
			if phrase, e := l.secret(path, "Passphrase of "+path+": ", false); e == nil {
				signer, err = ssh.ParsePrivateKeyWithPassphrase(text, []byte(phrase))
			}
		}
		if err == nil && !slices.ContainsFunc(found, func(s ssh.Signer) bool { return same(s.PublicKey(), signer.PublicKey()) }) {
			found = append([]ssh.Signer{signer}, found...) // a server hears few keys, and this one was named
		}
	}
	return found
}

func same(a, b ssh.PublicKey) bool { return string(a.Marshal()) == string(b.Marshal()) }

func (l *Logins) agentSigners() []ssh.Signer {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.agent == nil {
		conn, err := net.Dial("unix", os.Getenv("SSH_AUTH_SOCK"))
		if err != nil {
			return nil
		}
		l.agent = agent.NewClient(conn) // until the program ends
	}
	signers, err := l.agent.Signers()
	if err != nil {
		return nil
	}
	return signers
}

// expand replaces ~ as ssh does: by the home that the system knows, whatever HOME says.
func expand(path string) string {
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
