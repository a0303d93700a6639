package main

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/api/client/contexts"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

const (
	renewBefore   = 120 * 24 * time.Hour // the end of a certificate
	gossipKeySize = 32
)

// installation is what makes hosts belong together: its authority, its keys and its first servers. It lies on the
// workstation, in one file that a passphrase encrypts. Who loses it can run what is there, but add no host.
type installation struct {
	Name         string        `json:"name"`
	Certificate  string        `json:"certificate"` // of the authority, PEM
	Key          string        `json:"key"`         // of the authority, PEM
	GossipKey    string        `json:"gossipKey"`
	SecretKey    string        `json:"secretKey"`
	Servers      []firstServer `json:"servers"`
	dir          string
	passphrase   string
	authority    *pki.CA
	operatorName string
	packages     []host.File // of PostgreSQL, from a folder
}

// firstServer is one that the group began with: hosts find each other through them.
type firstServer struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

func (i *installation) file(name string) string { return filepath.Join(i.dir, name) }
func (i *installation) keys() string            { return i.file("keys.age") }

// openInstallation reads the installation's file, or makes what belongs into it: then it is new, and nothing is
// written yet. authority names a folder with ca.pem and ca-key.pem that shall be used for a new one.
func openInstallation(name, authority string, passphrase func(again bool) (string, error), now time.Time) (i *installation, fresh bool, err error) {
	path, err := contexts.DefaultPath()
	if err != nil {
		return nil, false, err
	}
	i = &installation{Name: name, dir: filepath.Join(filepath.Dir(path), name)}
	i.operatorName = "operator"
	if me, err := user.Current(); err == nil {
		i.operatorName = me.Username
	}
	sealed, err := os.ReadFile(i.keys())
	fresh = errors.Is(err, fs.ErrNotExist)
	if err != nil && !fresh {
		return nil, false, err
	}
	if i.passphrase, err = passphrase(fresh); err != nil {
		return nil, false, err
	}
	if fresh {
		err = i.create(authority, now)
	} else {
		err = i.unseal(sealed)
	}
	if err == nil {
		i.authority, err = pki.ParseCA(i.keys(), []byte(i.Certificate), i.keys(), []byte(i.Key))
	}
	return i, fresh, err
}

// readPackages takes all packages of a folder, for hosts that cannot download them.
func (i *installation) readPackages(folder string) error {
	if folder == "" {
		return nil
	}
	for _, kind := range []string{"*.deb", "*.rpm"} {
		found, err := filepath.Glob(filepath.Join(folder, kind))
		if err != nil {
			return err
		}
		for _, path := range found {
			text, err := os.ReadFile(path)
			if err != nil {
				return usageError("cannot read a package: %v", err).At("packages")
			}
			i.packages = append(i.packages, host.File{Path: "/var/cache/pgctl/packages/" + filepath.Base(path), Text: text, Mode: 0o644})
		}
	}
	if len(i.packages) == 0 {
		return usageError("there is no .deb and no .rpm in %s", folder).At("packages")
	}
	return nil
}

func (i *installation) create(authority string, now time.Time) error {
	ca, err := pki.NewCA(i.Name, now)
	if authority != "" {
		ca, err = pki.LoadCA(filepath.Join(authority, "ca.pem"), filepath.Join(authority, "ca-key.pem"))
	}
	if err != nil {
		return err
	}
	certificate, key, err := ca.PEM()
	if err != nil {
		return err
	}
	gossip := make([]byte, gossipKeySize)
	_, _ = rand.Read(gossip) // never fails: documented
	secret, err := age.GenerateX25519Identity()
	if err != nil {
		return err
	}
	i.Certificate, i.Key = string(certificate), string(key)
	i.GossipKey, i.SecretKey = base64.StdEncoding.EncodeToString(gossip), secret.String()
	return nil
}

func (i *installation) unseal(sealed []byte) error {
	identity, err := age.NewScryptIdentity(i.passphrase)
	if err != nil {
		return err
	}
	plain, err := age.Decrypt(bytes.NewReader(sealed), identity)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return model.Errorf(model.CodeUnauthorized, "%s is not opened by this passphrase", i.keys())
	}
	if err == nil {
		err = json.NewDecoder(plain).Decode(i)
	}
	if err != nil {
		return model.Errorf(model.CodeInvalid, "%s is damaged: %v", i.keys(), err)
	}
	return nil
}

// save writes the file whole, or leaves the old one.
func (i *installation) save() error {
	if err := os.MkdirAll(i.dir, 0o700); err != nil {
		return err
	}
	recipient, err := age.NewScryptRecipient(i.passphrase)
	if err != nil {
		return err
	}
	_, err = durable.WriteFunc(i.keys(), func(w io.Writer) (int64, error) {
		sealed, err := age.Encrypt(w, recipient)
		if err == nil {
			err = errors.Join(json.NewEncoder(sealed).Encode(i), sealed.Close())
		}
		return 0, err
	})
	return err
}

// admit gives whoever runs this a certificate of an operator, unless there is one that lasts, and a context for all
// other commands. It says how that is chosen when another one is in use.
func (i *installation) admit(addresses []string, now time.Time) (current bool, err error) {
	request := pki.Request{Name: i.operatorName, Role: pki.Operator, Validity: pki.HostCertificateValidity}
	own, err := os.ReadFile(i.file("operator.pem"))
	if err != nil || !i.authority.Issued(own, request, now.Add(renewBefore)) {
		pair, err := i.authority.Issue(request, now)
		if err == nil {
			err = pair.Save(i.file("operator.pem"), i.file("operator-key.pem"))
		}
		if err != nil {
			return false, err
		}
	}
	if err := os.WriteFile(i.file("ca.pem"), []byte(i.Certificate), 0o644); err != nil {
		return false, err
	}
	path, err := contexts.DefaultPath()
	if err != nil {
		return false, err
	}
	return contexts.Add(path, i.Name, contexts.Context{
		Addresses: addresses, CA: i.Name + "/ca.pem", Cert: i.Name + "/operator.pem", Key: i.Name + "/operator-key.pem",
	})
}
