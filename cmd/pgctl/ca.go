package main

import (
	"context"
	"io"

	"github.com/pgctl/pgctl/provision/pki"
)

func caCommand() *command {
	return clientCommand(&command{
		Name: "ca", Usage: "print the root certificate, for sslmode=verify-full",
		Description: withExamples(
			"Prints the CA that this client trusts. It also signs the certificates of PostgreSQL, which are\n"+
				"valid for a cluster's DNS names, its virtual IPs and the addresses of its hosts.",
			"pgctl ca > ~/.postgresql/root.crt"),
	}, func(_ context.Context, s *session, _ []string) error {
		cfg, err := clientConfig(s.Context)
		if err != nil {
			return err
		}
		text, err := pki.ReadCertificates(cfg.CA)
		if err != nil {
			return err
		}

		out := map[string]string{"certificate": string(text), "fingerprint": pki.FingerprintPEM(text)}
		return s.print(out, func(w io.Writer) { _, _ = w.Write(text) })
	})
}
