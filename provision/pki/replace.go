package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
)

// Key is a private key that has no certificate yet.
type Key struct{ signer crypto.Signer }

// NewKey generates an ECDSA P-256 key. It fails only if the system's source of randomness does.
func NewKey() (*Key, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	return &Key{key}, err
}

// Public returns the public key.
func (k *Key) Public() crypto.PublicKey { return k.signer.Public() }

// PEM returns the private key in PEM-encoded PKCS #8 form. It fails only for a type of key that PKCS #8 lacks, which
// this package never yields.
func (k *Key) PEM() ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(k.signer)
	return pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der}), err
}

// pendingSuffix marks a new certificate file whose key may not be installed yet.
const pendingSuffix = ".next"

// Replace installs k and its PEM certificate over the existing files. If it is interrupted, FinishReplacing
// restores a matching pair. The same holds after an error.
func (k *Key) Replace(certificate []byte, certificateFile, keyFile string) error {
	keyPEM, err := k.PEM()
	if err != nil {
		return err
	}

	if err := writeAtomic(certificateFile+pendingSuffix, certificate, 0o644); err != nil {
		return err
	}
	if err := writeAtomic(keyFile, keyPEM, 0o600); err != nil {
		return err
	}
	return os.Rename(certificateFile+pendingSuffix, certificateFile)
}

// FinishReplacing recovers from an interrupted Replace. It installs a pending certificate that matches the
// key file, and removes one that does not, since its key was never written. It changes nothing if it cannot read both;
// a malformed or missing key, or a malformed certificate, is CodeInvalid.
func FinishReplacing(certificateFile, keyFile string) error {
	pending := certificateFile + pendingSuffix
	if _, err := os.Stat(pending); errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	chain, err := readCertificates(pending)
	if err != nil {
		return err
	}
	key, err := readKey(keyFile)
	if err != nil {
		return err
	}

	if checkKeyMatches(chain[0], key, pending, keyFile) != nil {
		return os.Remove(pending)
	}
	return os.Rename(pending, certificateFile)
}
