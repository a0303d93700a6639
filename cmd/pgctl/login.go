package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/pki"
)

func loginCommand() *cli.Command {
	return &cli.Command{
		Name: "login", ArgsUsage: "[ADDRESS]", Usage: "save the address and credentials of an installation",
		Description: withExamples(
			"ADDRESS is the address of any daemon. The token is prompted for or read from standard input.\n"+
				"Without --ca or --ca-fingerprint you are asked to confirm the CA's fingerprint. To print it,\n"+
				"run on any host: openssl x509 -noout -fingerprint -sha256 -in /etc/pgctl/tls/ca.pem",
			"pgctl login 10.0.0.11",
			"pgctl login 10.0.0.11 --context prod --ca ca.pem < token"),
		Flags:  append([]cli.Flag{caFingerprintFlag()}, clientFlags()...),
		Action: login,
	}
}

func caFingerprintFlag() cli.Flag {
	return &cli.StringFlag{Name: "ca-fingerprint", Usage: "expected SHA-256 `FINGERPRINT` of the CA certificate"}
}

func login(c *cli.Context) error {
	s, err := offline(c)
	if err != nil {
		return err
	}
	if err := checkArguments(c.Command, "[ADDRESS]", c.Args().Slice()); err != nil {
		return err
	}
	address := c.Args().First()
	if address == "" {
		address, _, _ = strings.Cut(c.String("address"), ",")
	}
	if address == "" {
		return usageError("no address specified").WithHint("give the address of any daemon: pgctl login 10.0.0.11:7432")
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		address = net.JoinHostPort(address, strconv.Itoa(apiPort))
	}
	authority, err := s.trusted(c.Context, address)
	if err != nil {
		return err
	}
	path := c.String("config")
	if path == "" {
		if path, err = clientConfigPath(); err != nil {
			return err
		}
	}
	name := c.String("context")
	if name == "" {
		name = contextName(authority.Subject.CommonName)
	}
	return s.enter(c.Context, path, name, address, authority)
}

// contextName makes a name that needs no quotes.
func contextName(text string) string {
	text = strings.Trim(regexp.MustCompile(`[^a-zA-Z0-9]+`).ReplaceAllString(text, "-"), "-")
	if text == "" {
		return "default"
	}
	return text
}

// trusted is the certificate of the installation's authority: the one in a file, or the one that a daemon names, if that has
// the fingerprint that was given or that somebody confirms.
func (s *session) trusted(ctx context.Context, address string) (*x509.Certificate, error) {
	if path := s.String("ca"); path != "" {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, usageError("cannot read the authority: %v", err).At("ca")
		}
		block, _ := pem.Decode(text)
		if block == nil {
			return nil, usageError("%s holds no certificate in PEM form", path).At("ca")
		}
		return x509.ParseCertificate(block.Bytes)
	}
	authority, err := caOf(ctx, address)
	if err != nil {
		return nil, err
	}
	found := pki.Fingerprint(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Raw}))
	wanted := strings.ToLower(strings.ReplaceAll(s.String("ca-fingerprint"), ":", ""))
	switch {
	case wanted == found:
		return authority, nil
	case wanted != "":
		return nil, model.Errorf(model.CodeUnauthorized, "the authority of %s has the fingerprint %s", address, found).At("ca-fingerprint").
			WithHint("it is another installation, or somebody is between you and it")
	case person{}.Confirm("The authority of " + address + " is " + authority.Subject.CommonName + ", SHA-256 " + found + ". Is it the right one?"):
		return authority, nil
	}
	return nil, model.Errorf(model.CodeUnauthorized, "the authority of %s is not known here", address).
		WithHint("its fingerprint is %s; if that is right: --ca-fingerprint with it, or --ca with the authority's file", found)
}

// caOf asks a daemon for the certificate of its authority. Nothing is believed but that this signed the daemon's own.
func caOf(ctx context.Context, address string) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true}} // whoever asks checks what comes
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "no daemon answers: %v", err).WithHint("is pgctl running at %s, and is the address right?", address)
	}
	chain := conn.(*tls.Conn).ConnectionState().PeerCertificates
	if err := conn.Close(); err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(address)
	others := x509.NewCertPool()
	for _, c := range chain[1:] {
		others.AddCert(c)
	}
	for _, c := range chain[1:] {
		roots := x509.NewCertPool()
		roots.AddCert(c)
		if _, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: others, DNSName: host}); err == nil && c.CheckSignatureFrom(c) == nil {
			return c, nil
		}
	}
	return nil, model.Errorf(model.CodeUnauthorized, "%s does not name the authority that signed its certificate", address).
		WithHint("is it a daemon of pgctl? --ca names the authority's file")
}

// enter tries the credentials, and writes the context when they are accepted. Logging in again replaces the token.
func (s *session) enter(ctx context.Context, path, name, address string, authority *x509.Certificate) error {
	_, cfg, err := ownClientConfig(path)
	if err != nil {
		return err
	}
	if old, there := cfg.Contexts[name]; there && old.Token != name+"/token" {
		return model.Errorf(model.CodeConflict, "%s has a context %s already", path, name).WithHint("--context NAME gives this one another name")
	}
	dir := filepath.Join(filepath.Dir(path), name)
	trusted := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Raw})
	if before, err := os.ReadFile(filepath.Join(dir, "ca.pem")); err == nil && pki.Fingerprint(before) != pki.Fingerprint(trusted) {
		return model.Errorf(model.CodeConflict, "the context %s is for an installation with another authority", name).
			WithHint("--context NAME gives this one another name; if the other one is gone, remove %s", dir)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return usageError("cannot write your configuration: %v", err)
	}
	trying := filepath.Join(dir, "new-")
	defer os.Remove(trying + "token") // they have their final names if all went well
	defer os.Remove(trying + "ca.pem")
	if err := durable.WriteFile(trying+"ca.pem", trusted); err != nil {
		return err
	}
	added := ClientContext{CA: name + "/ca.pem"}
	if s.String("cert") != "" || s.String("key") != "" {
		added.Cert, err = filepath.Abs(s.String("cert"))
		if err == nil {
			added.Key, err = filepath.Abs(s.String("key"))
		}
	} else {
		added.Token = name + "/token"
		err = s.writeToken(trying + "token")
	}
	if err != nil {
		return err
	}
	tried := client.Config{Addresses: []string{address}, CA: trying + "ca.pem", Cert: added.Cert, Key: added.Key, UserAgent: "pgctl/" + version()}
	if added.Token != "" {
		tried.Token = trying + "token"
	}
	known, err := hostsOf(ctx, tried)
	if err != nil {
		return err
	}
	added.Addresses = []string{address}
	for _, h := range known {
		if h.Server && !slices.Contains(added.Addresses, h.API) {
			added.Addresses = append(added.Addresses, h.API)
		}
	}
	if err = os.Rename(trying+"ca.pem", filepath.Join(dir, "ca.pem")); err == nil && added.Token != "" {
		err = os.Rename(trying+"token", filepath.Join(dir, "token"))
	}
	if err != nil {
		return err
	}
	how, err := addContext(path, name, added)
	if err == nil {
		err = moveContext(path, name, added.Addresses)
	}
	if err == nil {
		s.say("logged in to %s, which has %d hosts\n\nTry: pgctl%s status", name, len(known), how)
	}
	return err
}

// hostsOf asks who is there, as whoever wants to log in.
func hostsOf(ctx context.Context, cfg client.Config) ([]api.HostDetail, error) {
	daemon, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	defer daemon.Close()
	known, err := daemon.Hosts(ctx, client.Read{})
	return known.Hosts, err
}

// writeToken puts the token into a file. It is never an argument, which others on this machine could read.
func (s *session) writeToken(file string) error {
	text, err := s.token()
	if err == nil && text == "" {
		err = usageError("there is no token").WithHint("an admin makes one: pgctl token create NAME")
	}
	if err != nil {
		return err
	}
	return durable.WriteFile(file, []byte(text+"\n"))
}

// readToken reads the API token from the --token file, the terminal or standard input. It is never an
// argument, because other users can read the command line.
func (s *session) token() (string, error) {
	if path := s.String("token"); path != "" {
		text, err := os.ReadFile(path)
		if err != nil {
			return "", usageError("cannot read the token: %v", err).At("token")
		}
		return strings.TrimSpace(string(text)), nil
	}
	if terminal() {
		return person{}.Secret("Token: ")
	}
	text, err := io.ReadAll(io.LimitReader(s.App.Reader, 4<<10))
	return strings.TrimSpace(string(text)), err
}
