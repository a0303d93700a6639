package contexts

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/pki"
)

// LoginOptions configures Login.
type LoginOptions struct {
	Path      string            // configuration file to update
	Name      string            // context name; by default derived from the CA's common name
	Address   string            // host:port of any daemon
	CA        *x509.Certificate // trusted root; see TrustCA
	UserAgent string
	DryRun    bool // save nothing, and do not sign in at the identity provider

	// Cert and Key are the paths of a client certificate. If both are empty, Token is called for an API token.
	Cert, Key string
	Token     func() (string, error)
	Provider  *ProviderLogin // replaces Token unless it is nil
}

// LoginResult describes the context that Login saved.
type LoginResult struct {
	Name    string `json:"name"`
	Current bool   `json:"current"` // whether it is the default context
	Hosts   int    `json:"hosts"`   // number of hosts in the installation
	Changed bool   `json:"-"`       // whether the context is new, or has another token or other addresses
}

// bareName matches the names that are both a bare TOML key and the name of a directory.
var bareName = regexp.MustCompile(`^[a-zA-Z0-9_-]+$`)

// Login verifies credentials against a daemon and saves them as a context that lists all Raft servers. Logging in
// again replaces the token and the addresses. It returns CodeConflict if the name belongs to another CA or to a
// context with credentials that it cannot replace, and CodeInvalid if the name is malformed.
func Login(ctx context.Context, opts LoginOptions) (LoginResult, error) {
	opts.Name = cmp.Or(opts.Name, contextName(opts.CA.Subject.CommonName))
	if !bareName.MatchString(opts.Name) {
		return LoginResult{}, model.Invalid("context", "may have only letters, digits, - and _")
	}
	cfg, err := Read(opts.Path)
	if err != nil {
		return LoginResult{}, err
	}
	if err := opts.checkConflict(cfg); err != nil {
		return LoginResult{}, err
	}

	oldToken := opts.savedToken()
	result := LoginResult{Name: opts.Name, Current: cfg.Current == opts.Name || cfg.isEmpty(), Changed: true}
	if opts.DryRun && opts.Provider != nil {
		return result, nil
	}
	if opts.DryRun {
		scratch, err := os.MkdirTemp("", "pgctl-login-")
		if err != nil {
			return LoginResult{}, err
		}
		defer os.RemoveAll(scratch)
		opts.Path = filepath.Join(scratch, "config.toml")
	}

	added, hosts, err := opts.saveCredentials(ctx)
	if err != nil {
		return LoginResult{}, err
	}
	added.Addresses = []string{opts.Address}
	for _, h := range hosts {
		if h.Server && !slices.Contains(added.Addresses, h.API) {
			added.Addresses = append(added.Addresses, h.API)
		}
	}

	if _, err := Add(opts.Path, opts.Name, added); err != nil {
		return LoginResult{}, err
	}
	if err := SetAddresses(opts.Path, opts.Name, added.Addresses); err != nil {
		return LoginResult{}, err
	}
	if err := durable.SyncFileSystems(opts.dir()); err != nil {
		return LoginResult{}, err
	}

	result.Hosts = len(hosts)
	result.Changed = opts.savedToken() != oldToken || !slices.Equal(added.Addresses, cfg.Contexts[opts.Name].Addresses)
	return result, nil
}

func (o LoginOptions) dir() string             { return filepath.Join(filepath.Dir(o.Path), o.Name) }
func (o LoginOptions) file(name string) string { return filepath.Join(o.dir(), name) }

func (o LoginOptions) savedToken() string {
	text, _ := os.ReadFile(o.file("token")) // there may be none
	return string(text)
}

// repeats reports whether old comes from a login like this one: with any token, or with the same certificate.
func (o LoginOptions) repeats(old Context) bool {
	if o.Cert == "" {
		return old.Token == o.Name+"/token"
	}
	cert, certErr := filepath.Abs(o.Cert)
	key, keyErr := filepath.Abs(o.Key)
	return certErr == nil && keyErr == nil && old.Cert == cert && old.Key == key
}

func (o LoginOptions) checkConflict(cfg Config) error {
	if old, exists := cfg.Contexts[o.Name]; exists && !o.repeats(old) {
		return model.Errorf(model.CodeConflict, "%s already has a context %s", o.Path, o.Name).
			WithHint("choose another name with --context")
	}

	saved, err := os.ReadFile(o.file("ca.pem"))
	if err == nil && pki.FingerprintPEM(saved) != pki.FingerprintPEM(pki.EncodeCertificate(o.CA.Raw)) {
		return model.Errorf(model.CodeConflict, "context %s belongs to an installation with a different CA", o.Name).
			WithHint("choose another name with --context, or remove %s if that installation is gone", o.dir())
	}
	return nil
}

// saveCredentials stages the CA and the token under temporary names and renames them once the daemon has accepted
// them, so that a failed login keeps the old ones. It returns the context, without addresses, and the host list.
func (o LoginOptions) saveCredentials(ctx context.Context) (Context, []api.HostDetail, error) {
	if err := os.MkdirAll(o.dir(), 0o700); err != nil {
		return Context{}, nil, model.Errorf(model.CodeInvalid, "cannot write the configuration: %w", err)
	}
	newCA := o.file("new-ca.pem")
	newToken := o.file("new-token")
	defer os.Remove(newToken)
	defer os.Remove(newCA)
	err := durable.WriteFile(newCA, pki.EncodeCertificate(o.CA.Raw))
	if err != nil {
		return Context{}, nil, err
	}

	added := Context{CA: o.Name + "/ca.pem"}
	trial := client.Config{Addresses: []string{o.Address}, CA: newCA, UserAgent: o.UserAgent}
	var grant login.Grant
	if o.Provider != nil {
		grant, err = o.Provider.run(ctx, trial)
		if model.CodeOf(err) == model.CodeUnavailable {
			err = model.AsError(err).WithHint("try again; if %s is down, name any other host of the installation", o.Address)
		}
		if err != nil {
			return Context{}, nil, err
		}
		o.Token = func() (string, error) { return grant.Token, nil }
	}

	if o.Cert != "" || o.Key != "" {
		added.Cert, err = filepath.Abs(o.Cert)
		if err != nil {
			return Context{}, nil, err
		}
		added.Key, err = filepath.Abs(o.Key)
		if err != nil {
			return Context{}, nil, err
		}
		trial.Cert = added.Cert
		trial.Key = added.Key
	} else {
		added.Token = o.Name + "/token"
		trial.Token = newToken
		if err := WriteToken(newToken, o.Token); err != nil {
			return Context{}, nil, err
		}
	}

	hosts, err := listHosts(ctx, trial)
	if err != nil {
		return Context{}, nil, err
	}

	if err := os.Rename(newCA, o.file("ca.pem")); err != nil {
		return added, hosts, err
	}
	if added.Token != "" {
		err = errors.Join(os.Rename(newToken, o.file("token")), saveGrant(o.file("token"), grant))
	}
	return added, hosts, err
}

// WriteToken calls read for an API token and writes it to a file that only the owner can read. It writes nothing if
// read fails, or if the token is empty, which is CodeInvalid.
func WriteToken(path string, read func() (string, error)) error {
	token, err := read()
	if err != nil {
		return err
	}
	if token == "" {
		return model.Errorf(model.CodeInvalid, "no token provided").
			WithHint("an admin can create one with pgctl access token create NEW-TOKEN")
	}
	return durable.WriteFile(path, []byte(token+"\n"))
}

func listHosts(ctx context.Context, cfg client.Config) ([]api.HostDetail, error) {
	daemon, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	defer daemon.Close()
	known, err := daemon.Hosts(ctx, client.ReadOptions{})
	return known.Hosts, err
}

// contextName converts text to a bare TOML key.
func contextName(text string) string {
	text = strings.Trim(regexp.MustCompile(`[^a-zA-Z0-9]+`).ReplaceAllString(text, "-"), "-")
	return cmp.Or(text, "default")
}
