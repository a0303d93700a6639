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

// Key is a private key whose certificate is still to come.
type Key struct{ signer crypto.Signer }

// NewKey makes one.
func NewKey() (*Key, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	return &Key{key}, err
}

// Public is what the certificate is to be for.
func (k *Key) Public() crypto.PublicKey { return k.signer.Public() }

// PEM is the key as it is written to a file.
func (k *Key) PEM() ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(k.signer)
	return pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der}), err
}

// pendingSuffix is where a certificate waits for its key to be in place.
const pendingSuffix = ".next"

// Replace puts a new certificate (PEM) and its key in place of the old ones. FinishReplacing ends it after a crash in its
// middle.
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

// FinishReplacing puts a certificate in place that waits and fits the key. One that does not fit is of a key that was never
// written, and removed.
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
