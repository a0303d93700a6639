package fleet

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/contexts"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

const (
	renewBefore   = 120 * 24 * time.Hour // remaining validity below which a certificate is reissued
	gossipKeySize = 32
)

// installation holds the CA, the keys and the initial Raft servers that the hosts share. Its exported fields are
// stored on the workstation in keys.age, as JSON encrypted with a passphrase. The hosts keep running without that
// file, but Up needs it.
type installation struct {
	Name        string          `json:"name"`
	Certificate string          `json:"certificate"` // root CA certificate, PEM
	Key         string          `json:"key"`         // root CA private key, PEM
	GossipKey   string          `json:"gossipKey"`   // base64
	SecretKey   string          `json:"secretKey"`   // age identity that encrypts passwords in the store
	Servers     []initialServer `json:"servers"`

	dir          string
	passphrase   string
	ca           *pki.CA // nil during Join
	operatorName string
	packages     []host.File // PostgreSQL packages to upload
	extensions   []string    // packages for all hosts
	dnsPort      int         // 0 for the default
	postgres     provision.Postgres
}

// initialServer is a founding member of the Raft group. Hosts use these as seeds to find each other.
type initialServer struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

func (i *installation) file(name string) string { return filepath.Join(i.dir, name) }

func (i *installation) keyFile() string { return i.file("keys.age") }

// installationDir returns the directory of an installation's local files, next to the client configuration.
func installationDir(name string) (string, error) {
	path, err := contexts.DefaultPath()
	if err != nil {
		return "", err
	}
	return filepath.Join(filepath.Dir(path), name), nil
}

// openInstallation decrypts an installation's key file. If there is none or opts.Reinitialize is set, it generates
// the keys without saving them.
func openInstallation(name string, opts UpOptions, now time.Time) (i *installation, isNew bool, err error) {
	dir, err := installationDir(name)
	if err != nil {
		return nil, false, err
	}
	i = &installation{Name: name, dir: dir, operatorName: "operator"}
	if me, err := user.Current(); err == nil {
		i.operatorName = me.Username
	}

	sealed, err := os.ReadFile(i.keyFile())
	isNew = opts.Reinitialize || errors.Is(err, fs.ErrNotExist)
	if err != nil && !isNew {
		return nil, false, err
	}
	if opts.keepsRoot() {
		sealed, err = lostKeys(opts.Kit, i.keyFile())
		if err != nil {
			return nil, false, err
		}
	}
	i.passphrase, err = opts.Passphrase(isNew && !opts.keepsRoot())
	if err != nil {
		return nil, false, err
	}

	if isNew {
		err = i.generateKeys(opts, sealed, now)
	} else {
		err = i.decrypt(sealed)
	}
	if err != nil {
		return i, isNew, err
	}

	i.ca, err = pki.ParseCA(i.keyFile(), []byte(i.Certificate), i.keyFile(), []byte(i.Key))
	return i, isNew, err
}

// RootCA loads the root CA with its key from dir. If that is empty, it looks next to the client's CA file: for the
// keys.age of Up, which needs the passphrase, and for ca-key.pem. It returns CodeInvalid if neither exists or keys.age
// is corrupt, and CodeUnauthorized for a wrong passphrase.
func RootCA(dir, caFile string, passphrase func() (string, error)) (*pki.CA, error) {
	i := &installation{dir: cmp.Or(dir, filepath.Dir(caFile))}
	sealed, err := os.ReadFile(i.keyFile())
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(i.file("ca-key.pem")); err != nil {
			return nil, model.Invalid("ca-from", "%s has neither keys.age nor ca-key.pem", i.dir).
				WithHint("run this where pgctl up ran, or name the directory with the key of the root CA")
		}
		return pki.LoadCA(i.file("ca.pem"), i.file("ca-key.pem"))
	}
	if err != nil {
		return nil, err
	}

	i.passphrase, err = passphrase()
	if err != nil {
		return nil, err
	}
	if err := i.decrypt(sealed); err != nil {
		return nil, err
	}
	return pki.ParseCA(i.keyFile(), []byte(i.Certificate), i.keyFile(), []byte(i.Key))
}

// RenewCertificate replaces the certificate and key of a client with new ones from the root CA, and returns their end.
// It contacts no host. It returns CodeInvalid unless cfg has a certificate and a separate key file, and otherwise fails
// like [RootCA], to which it passes caDir, and like [pki.CA.RenewUser]. Repeat it if it fails to write the files.
func RenewCertificate(
	cfg client.Config, caDir string, passphrase func() (string, error), dryRun bool,
) (time.Time, error) {
	if cfg.Cert == "" || cfg.Key == "" || cfg.Cert == cfg.Key {
		return time.Time{}, model.Invalid("cert", "the context has no certificate with a key file of its own").
			WithHint("a token is not renewed; an admin creates another with pgctl access token create")
	}
	root, err := RootCA(caDir, cfg.CA, passphrase)
	if err != nil {
		return time.Time{}, err
	}

	pair, err := root.RenewUser(cfg.Cert, time.Now())
	if err != nil {
		return time.Time{}, err
	}
	if !dryRun {
		err = pair.Save(cfg.Cert, cfg.Key)
	}
	return pair.Certificate.NotAfter, err
}

// readPackages loads the .deb and .rpm files in dir, if it is set.
func (i *installation) readPackages(dir string) error {
	if dir == "" {
		return nil
	}

	for _, kind := range []string{"*.deb", "*.rpm"} {
		found, err := filepath.Glob(filepath.Join(dir, kind))
		if err != nil {
			return err
		}
		for _, path := range found {
			text, err := os.ReadFile(path)
			if err != nil {
				return model.Invalid("packages", "cannot read a package: %w", err)
			}
			i.packages = append(i.packages, host.File{
				Path: "/var/cache/pgctl/packages/" + filepath.Base(path), Text: text, Mode: 0o644,
			})
		}
	}

	if len(i.packages) == 0 {
		return model.Invalid("packages", "no .deb or .rpm files in %s", dir)
	}
	return nil
}

// generateKeys makes all keys, except for a root CA that opts want from elsewhere. lost is the result of lostKeys.
func (i *installation) generateKeys(opts UpOptions, lost []byte, now time.Time) (err error) {
	var ca *pki.CA
	switch {
	case opts.CADir != "":
		ca, err = pki.LoadCA(filepath.Join(opts.CADir, "ca.pem"), filepath.Join(opts.CADir, "ca-key.pem"))
	case opts.keepsRoot():
		ca, err = i.succeedLostRoot(lost, now)
	default:
		ca, err = pki.NewCA(i.Name, now)
	}
	if err != nil {
		return err
	}
	certificate, key, err := ca.PEM()
	if err != nil {
		return err
	}

	gossip := make([]byte, gossipKeySize)
	_, _ = rand.Read(gossip) // documented never to fail
	secret, err := age.GenerateX25519Identity()
	if err != nil {
		return err
	}

	i.Certificate = string(certificate)
	i.Key = string(key)
	i.GossipKey = base64.StdEncoding.EncodeToString(gossip)
	i.SecretKey = secret.String()
	return nil
}

func (i *installation) decrypt(sealed []byte) error {
	identity, err := age.NewScryptIdentity(i.passphrase)
	if err != nil {
		return err
	}
	plain, err := age.Decrypt(bytes.NewReader(sealed), identity)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return model.Errorf(model.CodeUnauthorized, "incorrect passphrase for %s", i.keyFile())
	}
	if err == nil {
		err = json.NewDecoder(plain).Decode(i)
	}
	if err != nil {
		return model.Errorf(model.CodeInvalid, "%s is corrupt: %w", i.keyFile(), err)
	}
	return nil
}

// save encrypts the key file and writes it atomically.
func (i *installation) save() error {
	if err := os.MkdirAll(i.dir, 0o700); err != nil {
		return err
	}

	recipient, err := age.NewScryptRecipient(i.passphrase)
	if err != nil {
		return err
	}
	_, err = durable.WriteFunc(i.keyFile(), func(w io.Writer) (int64, error) {
		sealed, err := age.Encrypt(w, recipient)
		if err != nil {
			return 0, err
		}
		return 0, errors.Join(json.NewEncoder(sealed).Encode(i), sealed.Close())
	})
	return err
}

// addContext issues or renews the user's operator certificate and adds a client context for it. It reports whether
// that context is the current one.
func (i *installation) addContext(addresses []string, now time.Time) (current bool, err error) {
	request := pki.Request{Name: i.operatorName, Role: pki.Operator, Validity: pki.HostCertificateValidity}
	own, err := os.ReadFile(i.file("operator.pem"))
	if err != nil || !i.ca.HasIssued(own, request, now.Add(renewBefore)) {
		pair, err := i.ca.Issue(request, now)
		if err != nil {
			return false, err
		}
		if err := pair.Save(i.file("operator.pem"), i.file("operator-key.pem")); err != nil {
			return false, err
		}
	}
	if err := (durable.Options{Mode: 0o644}).WriteFile(i.file("ca.pem"), []byte(i.Certificate)); err != nil {
		return false, err
	}

	path, err := contexts.DefaultPath()
	if err != nil {
		return false, err
	}
	return contexts.Add(path, i.Name, contexts.Context{
		Addresses: addresses,
		CA:        i.Name + "/ca.pem",
		Cert:      i.Name + "/operator.pem",
		Key:       i.Name + "/operator-key.pem",
	})
}

// chooseServers selects the initial Raft servers of a new installation. An existing one manages its membership
// itself, so its hosts are only validated.
func (i *installation) chooseServers(hosts []provision.HostEntry) error {
	if len(i.Servers) > 0 {
		return checkPolicies(hosts)
	}

	var candidates []voters.Host
	for _, h := range hosts {
		candidates = append(candidates, voters.Host{
			Name: h.Name, DataCenter: h.DataCenter, Policy: voters.PolicyOf(h.Server, h.Witness),
		})
	}

	names, err := voters.Choose(candidates)
	for _, h := range hosts {
		if slices.Contains(names, h.Name) {
			i.Servers = append(i.Servers, initialServer{h.Name, h.Address})
		}
	}
	return err
}

// checkPolicies rejects invalid server policies.
func checkPolicies(hosts []provision.HostEntry) error {
	policies := append([]voters.Policy{""}, voters.Policies...)
	for _, h := range hosts {
		if !slices.Contains(policies, voters.Policy(h.Server)) {
			return model.Invalid("server of "+h.Name, "must be auto, always or never, not %q", h.Server)
		}
	}
	return nil
}

// moveServers gives the initial servers the addresses that they have in hosts, and reports whether any has changed.
// They are only seeds, but must differ: so a server whose address is taken gets the one that was vacated.
func (i *installation) moveServers(hosts []provision.HostEntry) (changed bool) {
	for _, h := range hosts {
		vacated := i.serverAddress(h.Name)
		if vacated == "" || vacated == h.Address {
			continue
		}

		changed = true
		for n, s := range i.Servers {
			if s.Name == h.Name {
				i.Servers[n].Address = h.Address
			} else if s.Address == h.Address {
				i.Servers[n].Address = vacated
			}
		}
	}
	return changed
}

// serverAddress returns the IP address of an initial server, or "" for any other host.
func (i *installation) serverAddress(name string) string {
	for _, s := range i.Servers {
		if s.Name == name {
			return s.Address
		}
	}
	return ""
}

func (i *installation) isServer(name string) bool {
	return slices.ContainsFunc(i.Servers, func(s initialServer) bool { return s.Name == name })
}

// serverAddresses returns the addresses of the initial servers with the given port.
func (i *installation) serverAddresses(port int) []string {
	var all []string
	for _, s := range i.Servers {
		all = append(all, net.JoinHostPort(s.Address, strconv.Itoa(port)))
	}
	return all
}
