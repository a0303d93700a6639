package pki

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

const (
	certificateBlock = "CERTIFICATE"
	keyBlock         = "PRIVATE KEY"
)

// PEM returns the PEM encodings of the certificate and the PKCS #8 private key. It fails like Key.PEM.
func (p *KeyPair) PEM() (certificate, key []byte, err error) {
	key, err = (&Key{p.key}).PEM()
	return EncodeCertificate(p.Certificate.Raw), key, err
}

// EncodeCertificate converts a certificate from DER to PEM.
func EncodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: der})
}

// Save writes the certificate (mode 0644) and the key (mode 0600) as PEM. Each file is replaced atomically. After a
// failure, the new key may stand beside the old certificate; Key.Replace guards against that.
func (p *KeyPair) Save(certificateFile, keyFile string) error {
	certificate, key, err := p.PEM()
	if err != nil {
		return err
	}
	// Write the key first, because callers take an existing certificate to mean that both files are there.
	if err := writeAtomic(keyFile, key, 0o600); err != nil {
		return err
	}
	return writeAtomic(certificateFile, certificate, 0o644)
}

func writeAtomic(file string, text []byte, mode os.FileMode) error {
	return durable.Options{Mode: mode}.WriteFile(file, text)
}

// LoadCA reads a CA certificate and its private key from PEM files. It returns CodeInvalid if a file is missing or
// access to it is denied, and otherwise fails like ParseCA.
func LoadCA(certificateFile, keyFile string) (*CA, error) {
	certificate, err := readFile(certificateFile)
	if err != nil {
		return nil, err
	}
	key, err := readFile(keyFile)
	if err != nil {
		return nil, err
	}
	return ParseCA(certificateFile, certificate, keyFile, key)
}

// ParseCA parses a PEM-encoded CA certificate and its private key. The file names are used only in errors. It returns
// CodeInvalid if either is malformed, the certificate is not a CA's, or the key does not match it.
func ParseCA(certificateFile string, certificate []byte, keyFile string, keyPEM []byte) (*CA, error) {
	certificates, err := parseCertificates(certificateFile, certificate)
	if err != nil {
		return nil, err
	}
	key, err := parseKey(keyFile, keyPEM)
	if err != nil {
		return nil, err
	}

	if !certificates[0].IsCA {
		return nil, model.Errorf(model.CodeInvalid, "%s is not a CA certificate", certificateFile)
	}
	if err := checkKeyMatches(certificates[0], key, certificateFile, keyFile); err != nil {
		return nil, err
	}
	return &CA{KeyPair{Certificate: certificates[0], key: key}}, nil
}

func readCertificates(file string) ([]*x509.Certificate, error) {
	text, err := readFile(file)
	if err != nil {
		return nil, err
	}
	return parseCertificates(file, text)
}

func parseCertificates(file string, text []byte) ([]*x509.Certificate, error) {
	var found []*x509.Certificate
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != certificateBlock {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%s: %w", file, err)
		}
		found = append(found, c)
	}

	if len(found) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "%s contains no PEM certificate", file)
	}
	return found, nil
}

func readKey(file string) (crypto.Signer, error) {
	text, err := readFile(file)
	if err != nil {
		return nil, err
	}
	return parseKey(file, text)
}

func parseKey(file string, text []byte) (crypto.Signer, error) {
	block, _ := pem.Decode(bytes.TrimSpace(text))
	if block == nil || block.Type != keyBlock {
		return nil, model.Errorf(model.CodeInvalid, "%s contains no PEM private key (PKCS #8)", file)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%s: %w", file, err)
	}
	key, ok := parsed.(crypto.Signer)
	if !ok {
		return nil, model.Errorf(model.CodeInvalid, "%s: a key of type %T cannot sign", file, parsed)
	}
	return key, nil
}

func readFile(file string) ([]byte, error) {
	text, err := os.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, model.Errorf(model.CodeInvalid, "%s does not exist", file)
	case errors.Is(err, fs.ErrPermission):
		return nil, model.Errorf(model.CodeInvalid, "cannot read %s: permission denied", file)
	}
	return text, err
}

func checkKeyMatches(c *x509.Certificate, key crypto.Signer, certificateFile, keyFile string) error {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(c.PublicKey) {
		return model.Errorf(model.CodeInvalid, "the key in %s does not match the certificate in %s",
			keyFile, certificateFile).WithHint("use the two files that were issued together")
	}
	return nil
}

// ReadCertificates returns the certificates in a PEM file, without any keys or text that it also holds. It returns
// CodeInvalid if the file is unreadable, or has no certificate or a malformed one.
func ReadCertificates(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "cannot read the certificate: %w", err)
	}

	found, err := parseCertificates(path, text)
	var out []byte
	for _, c := range found {
		out = append(out, EncodeCertificate(c.Raw)...)
	}
	return out, err
}
