package secrets

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	keyCertificate = "tls.crt"
	keyPrivateKey  = "tls.key"
	keyCA          = "ca.crt"
	minRSABits     = 2048 // OpenSSL's default security level makes PostgreSQL refuse to start with fewer
)

// Certificate is the validated content of spec.tls. The byte slices are PEM.
type Certificate struct {
	Chain    []byte    `json:"chain"`
	Key      []byte    `json:"key"`
	Root     []byte    `json:"root"`               // by which members verify Chain
	ClientCA []byte    `json:"clientCA,omitempty"` // by which PostgreSQL verifies clients
	NotAfter time.Time `json:"notAfter"`           // the earliest of the chain and its root
}

// TLSUses implements [Uses] for spec.tls.
func TLSUses(_ *raftstore.State, c *model.Cluster) []Use {
	spec := c.Spec.TLS
	if spec.SecretName == "" {
		return nil
	}
	check := func(read ReadFunc) error {
		_, err := LoadCertificate(read, c, time.Now())
		return err
	}
	uses := []Use{{Ref: Ref{c.Owner(), spec.SecretName}, Field: "spec.tls.secretName", Check: check}}
	if spec.CASecretName != "" {
		uses = append(uses, Use{Ref: Ref{c.Owner(), spec.CASecretName}, Field: "spec.tls.caSecretName", Check: check})
	}
	return uses
}

// LoadCertificate reads the secrets of a cluster's spec.tls. It fails unless PostgreSQL can serve the certificate and
// members can verify it at now, since replication uses the same certificate as clients.
func LoadCertificate(read ReadFunc, c *model.Cluster, now time.Time) (out Certificate, err error) {
	spec := c.Spec.TLS
	data, err := read(Ref{c.Owner(), spec.SecretName})
	if err != nil {
		return out, err
	}

	certFile := cmp.Or(spec.CertificateFile, keyCertificate)
	keyFile := cmp.Or(spec.PrivateKeyFile, keyPrivateKey)
	for _, key := range []string{certFile, keyFile} {
		if len(data[key]) == 0 {
			return out, fmt.Errorf("key %s is missing", key)
		}
	}
	pair, err := tls.X509KeyPair(data[certFile], data[keyFile])
	if err != nil {
		return out, fmt.Errorf("%s and %s are not a certificate and its unencrypted key: %w", certFile, keyFile, err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		return out, err
	}

	var clientCAs []*x509.Certificate
	if spec.CAFile != "" {
		caData, err := read(Ref{c.Owner(), cmp.Or(spec.CASecretName, spec.SecretName)})
		if err != nil {
			return out, err
		}
		clientCAs = parseCertificates(caData[spec.CAFile])
		if len(clientCAs) == 0 {
			return out, fmt.Errorf("key %s is missing or holds no certificate", spec.CAFile)
		}
	}

	known := slices.Concat(parseCertificates(data[certFile]), parseCertificates(data[keyCA]), clientCAs)
	chain, err := verify(pair.Leaf, known, now)
	if err != nil {
		return out, fmt.Errorf("%s: %w", certFile, err)
	}

	last := len(chain) - 1
	firstToExpire := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	return Certificate{
		Chain:    encodeCertificates(chain[:max(last, 1)]),
		Root:     encodeCertificates(chain[last:]),
		Key:      pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
		ClientCA: encodeCertificates(clientCAs),
		NotAfter: firstToExpire.NotAfter,
	}, nil
}

// verify returns the chain from leaf to a self-signed certificate in known. libpq accepts no other trust anchor.
func verify(leaf *x509.Certificate, known []*x509.Certificate, now time.Time) ([]*x509.Certificate, error) {
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: now}
	for _, c := range known {
		if bytes.Equal(c.RawIssuer, c.RawSubject) {
			options.Roots.AddCert(c)
		} else {
			options.Intermediates.AddCert(c)
		}
	}

	chains, err := leaf.Verify(options)
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return nil, fmt.Errorf("%w; add its root certificate as key %s, so that standbys can verify it", err, keyCA)
	}
	if err != nil {
		return nil, err
	}

	for _, c := range chains[0] {
		rsaKey, isRSA := c.PublicKey.(*rsa.PublicKey)
		ecKey, isEC := c.PublicKey.(*ecdsa.PublicKey)
		// Ed25519 and RSA-PSS signatures do not name a digest, which SCRAM's channel binding needs.
		pss := slices.Contains([]x509.SignatureAlgorithm{
			x509.SHA256WithRSAPSS, x509.SHA384WithRSAPSS, x509.SHA512WithRSAPSS,
		}, c.SignatureAlgorithm)
		strong := isRSA && rsaKey.N.BitLen() >= minRSABits || isEC && ecKey.Params().BitSize >= 256
		if pss || !strong {
			return nil, fmt.Errorf("certificate %.80q must use RSA (PKCS #1 v1.5) with at least %d bits, "+
				"or ECDSA with at least 256", c.Subject, minRSABits)
		}
	}
	return chains[0], nil
}

// parseCertificates returns the certificates in PEM text, skipping anything else.
func parseCertificates(text []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, c)
		}
	}
	return all
}

func encodeCertificates(all []*x509.Certificate) (text []byte) {
	for _, c := range all {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}
