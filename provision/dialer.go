package provision

import (
	"errors"
	"net"
	"os"
	"slices"
	"sync"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/pgctl/pgctl/model"
)

// Dialer opens SSH connections. It caches passwords and passphrases, so that the user is prompted once for
// all hosts.
type Dialer struct {
	Prompter     Prompter
	AskPassword  bool     // enable password authentication
	Fingerprints []string // host keys to trust without prompting, as "SHA256:…"
	ConfigFile   string   // defaults to ~/.ssh/config

	mu        sync.Mutex
	passwords map[string]string              // keyed by "password", "sudo" or the path of a private key
	agents    map[string]agent.ExtendedAgent // keyed by socket
}

// authMethods returns public key authentication, followed by password authentication if it is enabled.
func (d *Dialer) authMethods(h hop) []ssh.AuthMethod {
	all := []ssh.AuthMethod{ssh.PublicKeysCallback(func() ([]ssh.Signer, error) { return d.signers(h), nil })}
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

// signers returns the keys to offer to h: certificates, the configured keys, then the others of ssh-agent. That order
// matters because of sshd's MaxAuthTries. Unreadable files are skipped, as in OpenSSH. It prompts for a passphrase
// only if the agent has no key to offer.
func (d *Dialer) signers(h hop) []ssh.Signer {
	inAgent := d.agentSigners(h.agent)
	var configured []ssh.Signer
	var remaining []string
	for _, path := range h.keys {
		if signer := signerOf(inAgent, publicKeyOf(path)); signer != nil {
			configured = append(configured, signer)
		} else {
			remaining = append(remaining, path)
		}
	}
	if h.keysOnly {
		inAgent = nil
	}

	mayPrompt := len(configured)+len(inAgent) == 0
	for _, path := range remaining {
		if signer, err := d.readPrivateKey(path, mayPrompt); err == nil {
			configured = append(configured, signer)
		}
	}

	var offered []ssh.Signer
	keys := slices.Concat(configured, inAgent)
	for _, signer := range slices.Concat(certificateSigners(h, keys), keys) {
		if signerOf(offered, signer.PublicKey()) == nil {
			offered = append(offered, signer)
		}
	}
	return offered
}

func (d *Dialer) readPrivateKey(path string, mayPrompt bool) (ssh.Signer, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	signer, err := ssh.ParsePrivateKey(text)
	if _, locked := errors.AsType[*ssh.PassphraseMissingError](err); !locked || !mayPrompt {
		return signer, err
	}

	phrase, err := d.secret(path, "Passphrase for "+path+": ", false)
	if err != nil {
		return nil, err
	}
	return ssh.ParsePrivateKeyWithPassphrase(text, []byte(phrase))
}

// certificateSigners pairs the user's certificates with their keys.
func certificateSigners(h hop, keys []ssh.Signer) []ssh.Signer {
	paths := slices.Clone(h.certificates)
	for _, path := range h.keys {
		paths = append(paths, path+"-cert")
	}

	var signers []ssh.Signer
	for _, path := range paths {
		certificate, ok := publicKeyOf(path).(*ssh.Certificate)
		if !ok {
			continue
		}
		if key := signerOf(keys, certificate.Key); key != nil {
			if signer, err := ssh.NewCertSigner(certificate, key); err == nil {
				signers = append(signers, signer)
			}
		}
	}
	return signers
}

// publicKeyOf returns the public key in path.pub or in path, or nil.
func publicKeyOf(path string) ssh.PublicKey {
	for _, file := range []string{path + ".pub", path} {
		text, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		if key, _, _, _, err := ssh.ParseAuthorizedKey(text); err == nil {
			return key
		}
	}
	return nil
}

// signerOf returns the signer that has key, or nil. The key may be nil.
func signerOf(signers []ssh.Signer, key ssh.PublicKey) ssh.Signer {
	for _, signer := range signers {
		if key != nil && slices.Equal(signer.PublicKey().Marshal(), key.Marshal()) {
			return signer
		}
	}
	return nil
}

func (d *Dialer) agentSigners(socket string) []ssh.Signer {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.agents[socket] == nil {
		conn, err := net.Dial("unix", socket)
		if err != nil {
			return nil
		}
		if d.agents == nil {
			d.agents = map[string]agent.ExtendedAgent{}
		}
		d.agents[socket] = agent.NewClient(conn) // stays open until the process exits
	}
	signers, _ := d.agents[socket].Signers() // an agent that fails offers no keys
	return signers
}
