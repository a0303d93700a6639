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

// knownAs returns the address under which a new key of h is recorded.
func (h hop) knownAs() string {
	switch {
	case h.keyAlias == "":
		return h.address
	case strings.HasPrefix(h.keyAlias, "["): // [host]:port
		return h.keyAlias
	default:
		return net.JoinHostPort(h.keyAlias, "22")
	}
}

// withoutPort returns the address that known_hosts writes without a port. As in OpenSSH, its lines also vouch for
// the host on another port.
func (h hop) withoutPort() string {
	if h.keyAlias != "" {
		return h.knownAs()
	}
	return net.JoinHostPort(h.name(), "22")
}

// lookUp checks key against the lines for address in the system's and the user's known_hosts files.
func (h hop) lookUp(address string, key ssh.PublicKey) error {
	files := slices.DeleteFunc(slices.Concat(h.systemKnownHosts, h.knownHosts), func(f string) bool { return !exists(f) })
	check, err := knownhosts.New(files...)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "cannot read known_hosts: %w", err)
	}
	err = check(address, &net.TCPAddr{}, key)
	if revoked, ok := errors.AsType[*knownhosts.RevokedError](err); ok {
		return model.Errorf(model.CodeRefused, "the SSH host key of %s, or its authority, is revoked in line %d of %s",
			h.address, revoked.Revoked.Line, revoked.Revoked.Filename)
	}
	return err
}

// checkKnownHosts returns nil if key is known for h, or is a valid certificate of a known authority. Any other
// certificate counts as the plain key in it, unless its authority is revoked. A revocation is CodeRefused. For a key
// that is not known, the error is a *knownhosts.KeyError that lists the host's own keys.
func (h hop) checkKnownHosts(key ssh.PublicKey) error {
	if certificate, ok := key.(*ssh.Certificate); ok {
		if err := h.lookUp(h.knownAs(), certificate.SignatureKey); err != nil && model.CodeOf(err) == model.CodeRefused {
			return err
		}
		if h.lookUp(h.knownAs(), key) == nil || h.lookUp(h.withoutPort(), key) == nil {
			return nil
		}
		key = certificate.Key
	}

	err := h.lookUp(h.knownAs(), key)
	keyErr, ok := errors.AsType[*knownhosts.KeyError](err)
	if !ok {
		return err
	}
	keyErr.Want = slices.DeleteFunc(keyErr.Want, isAuthority)
	if len(keyErr.Want) == 0 && h.lookUp(h.withoutPort(), key) == nil {
		return nil
	}
	return keyErr
}

// isAuthority reports whether known comes from a line with @cert-authority. x/crypto 0.62 lists such keys among the
// host's own, and keeps the marker to itself.
func isAuthority(known knownhosts.KnownKey) bool {
	text, err := os.ReadFile(known.Filename)
	lines := strings.Split(string(text), "\n")
	return err == nil && known.Line <= len(lines) &&
		strings.HasPrefix(strings.TrimSpace(lines[known.Line-1]), "@cert-authority")
}

// verifyHostKey rejects a changed host key. An unknown key is accepted and recorded only if it is listed in
// Fingerprints, the SSH configuration accepts new keys, or the user confirms it. So is the key that the host had at
// its former address, even if another host's is known for the new one.
func (d *Dialer) verifyHostKey(h hop, key ssh.PublicKey) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	err := h.checkKnownHosts(key)
	keyErr, ok := errors.AsType[*knownhosts.KeyError](err)
	if !ok { // known, revoked or unreadable
		return err
	}
	moved := h.former != nil && h.former.checkKnownHosts(key) == nil
	if certificate, ok := key.(*ssh.Certificate); ok {
		key = certificate.Key
	}
	if moved || (h.acceptNew && len(keyErr.Want) == 0) {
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
	path := h.knownHosts[0]
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}

	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, knownhosts.Line([]string{knownhosts.Normalize(h.knownAs())}, key))
	return errors.Join(err, file.Close())
}

// noKey matches no host key. Checking it yields a knownhosts.KeyError that lists the host's known keys.
type noKey struct{}

func (noKey) Type() string                        { return "none" }
func (noKey) Marshal() []byte                     { return nil }
func (noKey) Verify([]byte, *ssh.Signature) error { return errors.New("no key") }

// plainAlgorithms are in OpenSSH's order, so that pgctl and ssh display the same fingerprint.
var plainAlgorithms = []string{
	ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521,
	ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256,
}

// certificateSuffix turns the name of a plain algorithm into that of its certificates.
const certificateSuffix = "-cert-v01@openssh.com"

// hostKeyAlgorithms prefers what known_hosts can vouch for, so that the host does not present a key of another type:
// any certificate if an authority is known, then the types of the host's known keys. A certificate always precedes its
// plain key, which would hide that the authority is revoked.
func (d *Dialer) hostKeyAlgorithms(h hop) []string {
	d.mu.Lock()
	defer d.mu.Unlock()

	known := h.knownKeys()
	if h.former != nil {
		known = append(h.former.knownKeys(), known...)
	}

	var own []string
	for _, want := range known {
		switch kind := want.Key.Type(); {
		case isAuthority(want):
		case kind == ssh.KeyAlgoRSA:
			own = append(own, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256, kind)
		default:
			own = append(own, kind)
		}
	}

	certified := own
	if len(own) == 0 || slices.ContainsFunc(known, isAuthority) {
		certified = plainAlgorithms
	}
	var certificates []string
	for _, algorithm := range certified {
		certificates = append(certificates, algorithm+certificateSuffix)
	}
	return slices.Concat(certificates, own, plainAlgorithms)
}

// knownKeys returns the keys and authorities that are known for h.
func (h hop) knownKeys() []knownhosts.KnownKey {
	var known []knownhosts.KnownKey
	for _, address := range slices.Compact([]string{h.knownAs(), h.withoutPort()}) {
		if keyErr, ok := errors.AsType[*knownhosts.KeyError](h.lookUp(address, noKey{})); ok {
			known = append(known, keyErr.Want...)
		}
	}
	return known
}
