package provision_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// configFor returns a block for the alias db. DIR stands for the directory of newSSHDir.
func configFor(s *sshd, lines string) string {
	return fmt.Sprintf("Host db\n HostName 127.0.0.1\n Port %d\n User root\n%s\n", s.route.Port, lines) +
		"Host *\n UserKnownHostsFile DIR/known\n"
}

// reachesLikeSSH checks that both ssh and pgctl reach the alias db, without asking.
func reachesLikeSSH(t *testing.T, dir, config string) {
	t.Helper()
	path := filepath.Join(dir, "config")
	writeFile(t, path, strings.ReplaceAll(config, "DIR", dir))
	d := &provision.Dialer{ConfigFile: path, Prompter: &fakePrompter{}}
	if err := echo(t, d, provision.Route{Address: "db"}); err != nil {
		t.Errorf("pgctl: %v", err)
	}
	if out, err := exec.Command("ssh", "-F", path, "-o", "BatchMode=yes", "db", "true").CombinedOutput(); err != nil {
		t.Errorf("ssh: %v: %s", err, out)
	}
}

func TestWhereSSHWorks(t *testing.T) {
	const key = "IdentityFile DIR/key\n"
	for name, test := range map[string]struct{ lines, known string }{
		"Red Hat's stock file": {key + "Match final all\n ForwardX11Trusted yes", "[127.0.0.1]:PORT"},
		"Match exec":           {"Match exec \"test -f DIR/key\"\n" + key, "[127.0.0.1]:PORT"},
		"Match user":           {key + "Match user deploy\n Port 1", "[127.0.0.1]:PORT"},
		"tokens in paths":      {"IdentityFile DIR/%n-%r", "[127.0.0.1]:PORT"},
		"an alias of the key":  {key + "HostKeyAlias vault", "vault"},
		"an alias with a port": {key + "HostKeyAlias [vault]:2222", "[vault]:2222"},
		"a key without a port": {key, "127.0.0.1"},
		"new keys accepted":    {key + "StrictHostKeyChecking accept-new", "other"},
		"a path with a space":  {key + `UserKnownHostsFile "DIR/my hosts" DIR/more`, "other"},
		"ProxyCommand": {
			key + "ProxyCommand ssh -F DIR/config -W %h:%p bastion\n" +
				"Host bastion\n HostName 127.0.0.1\n Port PORT\n User root\n" + key,
			"[127.0.0.1]:PORT",
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, public := newSSHDir(t, "")
			s := startSSHD(t, dir, public)
			withPort := strings.NewReplacer("PORT", fmt.Sprint(s.route.Port)).Replace
			hostKey := " " + string(ssh.MarshalAuthorizedKey(s.key.PublicKey()))
			writeFile(t, filepath.Join(dir, "known"), withPort(test.known)+hostKey)
			writeFile(t, filepath.Join(dir, "my hosts"), "127.0.0.1"+hostKey)
			if err := os.Link(filepath.Join(dir, "key"), filepath.Join(dir, "db-root")); err != nil {
				t.Fatal(err)
			}
			reachesLikeSSH(t, dir, configFor(s, withPort(test.lines)))
		})
	}
}

func newAuthority(t *testing.T) ssh.Signer {
	t.Helper()
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return signer(t, private)
}

func certify(t *testing.T, authority ssh.Signer, key ssh.PublicKey, kind uint32, principal string) *ssh.Certificate {
	t.Helper()
	c := &ssh.Certificate{
		Key: key, CertType: kind, ValidPrincipals: []string{principal}, ValidBefore: ssh.CertTimeInfinity,
	}
	if err := c.SignCert(rand.Reader, authority); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestCertificates(t *testing.T) {
	dir, public := newSSHDir(t, "")
	authority := newAuthority(t)
	ofUser := certify(t, authority, public, ssh.UserCert, "root")
	writeFile(t, filepath.Join(dir, "key-cert.pub"), string(ssh.MarshalAuthorizedKey(ofUser)))
	writeFile(t, filepath.Join(dir, "known"), "@cert-authority * "+string(ssh.MarshalAuthorizedKey(authority.PublicKey())))
	serve := func(issuer ssh.Signer, principal string) *sshd {
		return startSSHD(t, dir, ofUser, func(key ssh.PublicKey) *ssh.Certificate {
			return certify(t, issuer, key, ssh.HostCert, principal)
		})
	}

	reachesLikeSSH(t, dir, configFor(serve(authority, "127.0.0.1"), "IdentityFile DIR/key"))

	d := &provision.Dialer{ConfigFile: filepath.Join(dir, "config"), Prompter: &fakePrompter{}}
	for name, s := range map[string]*sshd{
		"another host's certificate": serve(authority, "other"),
		"another authority":          serve(newAuthority(t), "127.0.0.1"),
		"no certificate":             startSSHD(t, dir, ofUser),
	} {
		if err := echo(t, d, s.route); model.CodeOf(err) != model.CodeRefused || !strings.Contains(err.Error(), "not known") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// OpenSSH 9.2 refuses a certificate of a revoked authority, whatever else vouches for the key in it.
func TestRevokedAuthority(t *testing.T) {
	dir, public := newSSHDir(t, "")
	authority := newAuthority(t)
	s := startSSHD(t, dir, public, func(key ssh.PublicKey) *ssh.Certificate {
		return certify(t, authority, key, ssh.HostCert, "127.0.0.1")
	})
	authorityKey := string(ssh.MarshalAuthorizedKey(authority.PublicKey()))
	config := filepath.Join(dir, "config")
	writeFile(t, config, "StrictHostKeyChecking accept-new\nUserKnownHostsFile "+filepath.Join(dir, "known")+"\n")
	d := &provision.Dialer{
		ConfigFile: config, Prompter: &fakePrompter{yes: true},
		Fingerprints: []string{ssh.FingerprintSHA256(s.key.PublicKey())},
	}

	for name, more := range map[string]string{
		"alone":              "",
		"still an authority": "@cert-authority * " + authorityKey,
		"with the plain key": "127.0.0.1 " + string(ssh.MarshalAuthorizedKey(s.key.PublicKey())),
	} {
		writeFile(t, filepath.Join(dir, "known"), "@revoked * "+authorityKey+more)
		if err := echo(t, d, s.route); model.CodeOf(err) != model.CodeRefused || !strings.Contains(err.Error(), "revoked") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUnusableSSHConfiguration(t *testing.T) {
	config := filepath.Join(t.TempDir(), "config")
	d := &provision.Dialer{ConfigFile: config}
	expect := func(address string, code model.Code, want string) {
		t.Helper()
		err := echo(t, d, provision.Route{Address: address})
		if model.CodeOf(err) != code || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	writeFile(t, config, "Host *\n Prot 22\n")
	expect("127.0.0.1", model.CodeInvalid, config+": line 2")
	writeFile(t, config, "ProxyCommand false %h\n")
	expect("127.0.0.1", model.CodeUnavailable, "handshake")
	expect("a;b", model.CodeInvalid, "not a valid name")
	t.Setenv("PATH", t.TempDir())
	expect("127.0.0.1", model.CodeInvalid, "without the program ssh")
}
