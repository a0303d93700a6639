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

	"github.com/pgctl/pgctl/node/model"
)

// lookUp finds a host's key in the files that ssh reads.
func (h hop) lookUp(remote net.Addr, key ssh.PublicKey) error {
	var files []string
	for _, f := range append([]string{"/etc/ssh/ssh_known_hosts"}, h.known...) {
		if f = expand(f); exists(f) {
			files = append(files, f)
		}
	}
	check, err := knownhosts.New(files...)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "cannot read the keys of known hosts: %v", err)
	}
	return check(h.address, remote, key)
}

// checkHost refuses a host whose key changed, and trusts a new one only when its fingerprint was given or somebody says
// so.
func (l *Logins) checkHost(h hop, remote net.Addr, key ssh.PublicKey) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := h.lookUp(remote, key)
	problem, ok := errors.AsType[*knownhosts.KeyError](err)
	if !ok { // known, revoked or unreadable
		return err
	}
	print := ssh.FingerprintSHA256(key)
	if len(problem.Want) > 0 {
		return model.Errorf(model.CodeRefused, "the key of %s is not the one that is known: it shows %s", h.address, print).
			WithHint("somebody may be in between. If the host was made anew, remove line %d of %s", problem.Want[0].Line, problem.Want[0].Filename)
	}
	given := slices.ContainsFunc(l.Fingerprints, func(f string) bool { return "SHA256:"+strings.TrimPrefix(f, "SHA256:") == print })
	if !given && !l.Person.Confirm(fmt.Sprintf("%s is new. Its key is %s. Is it the right one?", h.address, print)) {
		return model.Errorf(model.CodeRefused, "the key of %s is not known: %s", h.address, print).
			WithHint("if that is its key (`ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub` there says it): --host-key-sha256 %s", print)
	}
	return h.note(key)
}

// note adds a line to the known hosts.
func (h hop) note(key ssh.PublicKey) error {
	if len(h.known) == 0 {
		return nil
	}
	path := expand(h.known[0])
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

// noKey is nobody's: a host's known keys are told by what is wrong with it.
type noKey struct{}

func (noKey) Type() string                        { return "none" }
func (noKey) Marshal() []byte                     { return nil }
func (noKey) Verify([]byte, *ssh.Signature) error { return errors.New("no key") }

// algorithms are those of the keys that are known of a host: it must not show one of another kind, which would be new
// to us. Where none is known they are in ssh's order, so that people find the key that both show.
func (l *Logins) algorithms(h hop) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	problem, ok := errors.AsType[*knownhosts.KeyError](h.lookUp(&net.TCPAddr{}, noKey{}))
	if !ok || len(problem.Want) == 0 {
		return []string{ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256}
	}
	var all []string
	for _, want := range problem.Want {
		kind := want.Key.Type()
		if kind == ssh.KeyAlgoRSA {
			all = append(all, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		}
		all = append(all, kind)
	}
	return all
}
