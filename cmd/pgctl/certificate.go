package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/provision/pki"
)

func certificateGroup() *command {
	return group("certificate", "print the root certificate, or revoke a certificate",
		certificateCACommand(), certificateRevokeCommand())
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
