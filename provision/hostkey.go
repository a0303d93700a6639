package provision

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/pgctl/pgctl/model"
)

// checkKnownHosts checks key against the system's and the user's known_hosts files.
func (h hop) checkKnownHosts(remote net.Addr, key ssh.PublicKey) error {
	var files []string
	for _, f := range append([]string{"/etc/ssh/ssh_known_hosts"}, h.knownHosts...) {
		f = expandHome(f)
		if exists(f) {
			files = append(files, f)
		}
	}

	check, err := knownhosts.New(files...)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "cannot read known_hosts: %w", err)
	}
	return check(h.address, remote, key)
}

// verifyHostKey rejects a changed host key. An unknown key is accepted and recorded only if it is listed in
// Fingerprints or the user confirms it. So is the key that the host had at its former address, even if another host's
// is known for the new one.
func (d *Dialer) verifyHostKey(h hop, remote net.Addr, key ssh.PublicKey) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	err := h.checkKnownHosts(remote, key)
	keyErr, ok := errors.AsType[*knownhosts.KeyError](err)
	if !ok { // known, revoked or unreadable
		return err
	}
	if h.former != nil && h.former.checkKnownHosts(remote, key) == nil {
		return h.addKnownHost(key)
	}

	fingerprint := ssh.FingerprintSHA256(key)
	if len(keyErr.Want) > 0 {
		return model.Errorf(model.CodeRefused, "SSH host key of %s has changed to %s", h.address, fingerprint).
			WithHint("this may be a man-in-the-middle attack; if the host was reinstalled, remove line %d of %s",
				keyErr.Want[0].Line, keyErr.Want[0].Filename)
	}

	given := slices.ContainsFunc(d.Fingerprints, func(f string) bool {
		return "SHA256:"+strings.TrimPrefix(f, "SHA256:") == fingerprint
	})
	prompt := fmt.Sprintf("Unknown host %s has key fingerprint %s. Trust it?", h.address, fingerprint)
	if h.knownOnly || (!given && !d.Prompter.Confirm(prompt)) {
		return model.Errorf(model.CodeRefused, "SSH host key of %s is not known: %s", h.address, fingerprint).
			WithHint("compare it with `ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub` on the host, "+
				"then pass --host-key-sha256 %s", fingerprint)
	}
	return h.addKnownHost(key)
}

// addKnownHost appends key to the first known_hosts file.
func (h hop) addKnownHost(key ssh.PublicKey) error {
	if len(h.knownHosts) == 0 {
		return nil
	}
	path := expandHome(h.knownHosts[0])
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}

	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, knownhosts.Line([]string{knownhosts.Normalize(h.address)}, key))
	return errors.Join(err, file.Close())
}

// noKey matches no host key. Checking it yields a knownhosts.KeyError that lists the host's known keys.
type noKey struct{}

func (noKey) Type() string                        { return "none" }
func (noKey) Marshal() []byte                     { return nil }
func (noKey) Verify([]byte, *ssh.Signature) error { return errors.New("no key") }

// hostKeyAlgorithms returns the algorithms of the host's known keys, so that it does not present a key of
// another type. For an unknown host it uses OpenSSH's order, so that pgctl and ssh display the same
// fingerprint.
func (d *Dialer) hostKeyAlgorithms(h hop) []string {
	d.mu.Lock()
	defer d.mu.Unlock()

	known := h.knownKeys()
	if h.former != nil {
		known = append(h.former.knownKeys(), known...)
	}
	if len(known) == 0 {
		return []string{
			ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521,
			ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256,
		}
	}

	var all []string
	for _, want := range known {
		kind := want.Key.Type()
		if kind == ssh.KeyAlgoRSA {
			all = append(all, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		}
		all = append(all, kind)
	}
	return all
}

func (h hop) knownKeys() []knownhosts.KnownKey {
	keyErr, ok := errors.AsType[*knownhosts.KeyError](h.checkKnownHosts(&net.TCPAddr{}, noKey{}))
	if !ok {
		return nil
	}
	return keyErr.Want
}
