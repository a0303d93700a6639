package fetch

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/transport"
	"github.com/go-git/go-git/v5/plumbing/transport/http"
	"github.com/go-git/go-git/v5/plumbing/transport/ssh"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
)

// The keys of a secret with credentials. No other kind of secret has them, so someone who may not read a database or
// S3 password cannot have it sent to a git server of their own.
const (
	KeyUsername   = "git-username"    // HTTPS; defaults to "git"
	KeyPassword   = "git-password"    // HTTPS: a password or access token
	KeyCA         = "git-ca"          // HTTPS: PEM certificates to trust besides the system's
	KeySSHKey     = "git-ssh-key"     // SSH: a private key without a passphrase
	KeyKnownHosts = "git-known-hosts" // SSH: the server's host keys, in the format of known_hosts
)

const maxURL = 400 // bytes

// IsLocal reports whether url names a directory.
func IsLocal(url string) bool { return strings.HasPrefix(strings.TrimPrefix(url, "file://"), "/") }

// Server returns the server of a URL that Check has accepted and that is not local.
func Server(url string) model.Reference {
	if e, err := transport.NewEndpoint(url); err == nil {
		defaultPorts := map[string]int{"https": 443, "ssh": 22}
		port := cmp.Or(e.Port, defaultPorts[e.Protocol])
		url = e.Protocol + "://" + net.JoinHostPort(strings.Trim(e.Host, "[]"), strconv.Itoa(port))
	}
	return model.ServerOf(url, "url")
}

// Check validates a URL and a branch, and returns the keys that the credentials must have. Its errors have CodeInvalid,
// and do not quote the URL, which might hold a password.
func Check(url, branch string) (keys []string, err error) {
	if branch != "" && (len(branch) > maxPath || plumbing.NewBranchReferenceName(branch).Validate() != nil) {
		return nil, model.Invalid("branch", "%.80q is not a valid branch name", branch)
	}
	if len(url) > maxURL || strings.ContainsFunc(url, func(c rune) bool { return !strconv.IsPrint(c) }) {
		return nil, model.Invalid("url", "must have at most %d printable characters", maxURL)
	}
	if IsLocal(url) {
		return nil, nil
	}

	endpoint, err := transport.NewEndpoint(url)
	switch {
	case err != nil || endpoint.Host == "" || (endpoint.Protocol != "https" && endpoint.Protocol != "ssh"):
		return nil, model.Invalid("url", "must be https://HOST/PATH, ssh://USER@HOST/PATH, USER@HOST:PATH or /PATH")
	case endpoint.Password != "" || strings.ContainsAny(url, "?#") ||
		(endpoint.Protocol == "https" && endpoint.User != ""):
		return nil, model.Invalid("url", "must not contain credentials or a query, because viewers can read it").
			WithHint("put them in a secret with the keys %s and %s", KeyUsername, KeyPassword)
	case endpoint.Protocol == "ssh":
		return []string{KeySSHKey, KeyKnownHosts}, nil
	}
	return nil, nil
}

// CheckCredentials returns an error unless credentials could be used for url. The error quotes no value.
func CheckCredentials(url string, credentials map[string][]byte) error {
	if IsLocal(url) {
		return nil
	}

	auth, err := authMethod(url, credentials)
	switch ca, hasCA := credentials[KeyCA]; {
	case err != nil:
		return err
	case hasCA && !x509.NewCertPool().AppendCertsFromPEM(ca):
		return errors.New(KeyCA + " holds no PEM certificate")
	case auth == nil && !hasCA:
		return errors.New("it has neither " + KeyPassword + " nor " + KeyCA)
	}
	return nil
}

// authMethod returns the credentials for a remote URL, or nil for anonymous HTTPS. It never uses those of the host.
func authMethod(url string, credentials map[string][]byte) (transport.AuthMethod, error) {
	if _, err := Check(url, ""); err != nil {
		return nil, err
	}
	endpoint, _ := transport.NewEndpoint(url) // checked above
	if endpoint.Protocol == "ssh" {
		return sshAuth(endpoint, credentials)
	}

	text := func(key string) string { return strings.TrimSpace(string(credentials[key])) }
	if text(KeyPassword) == "" {
		return nil, nil
	}
	return &http.BasicAuth{Username: cmp.Or(text(KeyUsername), "git"), Password: text(KeyPassword)}, nil
}

func sshAuth(endpoint *transport.Endpoint, credentials map[string][]byte) (transport.AuthMethod, error) {
	ssh.DefaultSSHConfig = nil // servers may have different ones
	auth, err := ssh.NewPublicKeys(cmp.Or(endpoint.User, "git"), credentials[KeySSHKey], "")
	if err != nil {
		return nil, errors.New(KeySSHKey + " is not a private key without a passphrase")
	}

	// The parser of known_hosts reads only files.
	fd, err := unix.MemfdCreate("known_hosts", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(fd), "known_hosts")
	defer file.Close()
	if _, err := file.Write(credentials[KeyKnownHosts]); err != nil {
		return nil, err
	}
	known, err := ssh.NewKnownHostsDb("/proc/self/fd/" + strconv.Itoa(fd))
	if err != nil {
		return nil, fmt.Errorf("%s is not in the format of ssh-keyscan's output", KeyKnownHosts)
	}

	// Without the algorithms, the server might present a key of another type than the known one.
	address := net.JoinHostPort(strings.Trim(endpoint.Host, "[]"), strconv.Itoa(cmp.Or(endpoint.Port, ssh.DefaultPort)))
	auth.HostKeyCallback = known.HostKeyCallback()
	auth.HostKeyAlgorithms = known.HostKeyAlgorithms(address)
	return auth, nil
}
