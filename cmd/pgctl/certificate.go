package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/provision/fleet"
	"github.com/pgctl/pgctl/provision/pki"
)

func certificateGroup() *command {
	return group("certificate", "print the root certificate, renew yours, or revoke one",
		certificateCACommand(), certificateRenewCommand(), certificateRevokeCommand())
}

func certificateCACommand() *command {
	return clientCommand(&command{
		Name: "ca", Usage: "print the root certificate, for sslmode=verify-full",
		Description: withExamples(
			"Prints the CA that this client trusts. It also signs the certificates of PostgreSQL, which are\n"+
				"valid for a cluster's DNS names, its virtual IPs and the addresses of its hosts.",
			"pgctl access certificate ca > ~/.postgresql/root.crt"),
		Prints: []any{rootCertificate{}},
	}, printRootCertificate)
}

func certificateRenewCommand() *command {
	return &command{
		Name: "renew", Usage: "renew your own certificate for a year, also after it has expired",
		Description: withExamples(
			"Replaces the certificate and key of the context. It needs only the keys.age that pgctl up wrote on this\n"+
				"machine, and contacts no host. The earlier certificate stays valid until it expires or is revoked.",
			"pgctl access certificate renew",
			"pgctl access certificate renew --context prod --passphrase-file passphrase.txt"),
		Effect: modifies,
		Flags: slices.Concat(
			[]cli.Flag{caFromFlag("unless they are from pgctl up"), passphraseFlag()},
			someClientFlags("output", "context", "address", "ca", "cert", "key-file", "config")),
		Prints: []any{renewedCertificate{}},
		Run:    renewCertificate,
	}
}

func certificateRevokeCommand() *command {
	return clientCommand(&command{
		Name: "revoke", ArgsUsage: "FILE|FINGERPRINT", Usage: "revoke a certificate immediately",
		Description: withExamples(
			"Takes a certificate file or its SHA-256 fingerprint. Host certificates are revoked\n"+
				"automatically when the host is removed. For tokens, see pgctl access token revoke --help.",
			"pgctl access certificate revoke alice.pem"),
		Effect: disrupts,
		Prints: []any{api.ChangeResult{}},
	}, revokeCertificate)
}

type rootCertificate struct {
	Certificate string `json:"certificate"` // PEM
	Fingerprint string `json:"fingerprint"` // SHA-256, in hexadecimal
}

func printRootCertificate(_ context.Context, s *session, _ []string) error {
	cfg, err := clientConfig(s.Context)
	if err != nil {
		return err
	}
	text, err := pki.ReadCertificates(cfg.CA)
	if err != nil {
		return err
	}

	out := rootCertificate{Certificate: string(text), Fingerprint: pki.FingerprintPEM(text)}
	return s.print(out, func(w io.Writer) { fmt.Fprint(w, out.Certificate) })
}

type renewedCertificate struct {
	Path    string    `json:"path"`
	Expires time.Time `json:"expires"`
}

func renewCertificate(_ context.Context, s *session, _ []string) error {
	cfg, err := clientConfig(s.Context)
	if err != nil {
		return err
	}

	installation := "installation " + describeInstallation(s.Context, cfg)
	passphrase := func() (string, error) { return s.readPassphrase(installation, false) }
	expires, err := fleet.RenewCertificate(cfg, s.String("ca-from"), passphrase, s.Bool("dry-run"))
	if err != nil {
		return err
	}

	message := "%s is renewed until %s\n"
	if s.Bool("dry-run") {
		message = "this would renew %s until %s\n"
	}
	s.noteChange(true)
	out := renewedCertificate{Path: cfg.Cert, Expires: expires}
	return s.print(out, func(w io.Writer) { fmt.Fprintf(w, message, out.Path, formatTime(out.Expires)) })
}

func revokeCertificate(ctx context.Context, s *session, args []string) error {
	fingerprint := strings.ToLower(strings.ReplaceAll(args[0], ":", ""))
	if text, err := os.ReadFile(args[0]); err == nil {
		fingerprint = pki.FingerprintPEM(text)
	}

	return s.carryOut(ctx, change{
		effect: "lock out whoever uses certificate " + fingerprint,
		send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.RevokeCertificate(ctx, fingerprint) },
	})
}
