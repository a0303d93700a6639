package pki

import (
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"math/big"
)

func digest(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

// Fingerprints returns the SHA-256 of c in hexadecimal, followed by those that it may have had when it was issued. Its
// holder can encode a certificate in other ways without breaking the signature, and a revocation must cover them all.
func Fingerprints(c *x509.Certificate) []string {
	all := []string{digest(c.Raw)}
	var outer struct { // RFC 5280, section 4.1
		TBS, Algorithm asn1.RawValue
		Signature      asn1.BitString
	}
	if _, err := asn1.Unmarshal(c.Raw, &outer); err != nil {
		return all
	}

	signatures := [][]byte{c.Signature}
	var pair struct{ R, S *big.Int }
	if _, err := asn1.Unmarshal(c.Signature, &pair); err == nil { // ECDSA, on the curve of an issuer that is not at hand
		for _, curve := range []elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521()} {
			other := pair
			other.S = new(big.Int).Sub(curve.Params().N, pair.S)
			if der, err := asn1.Marshal(other); err == nil {
				signatures = append(signatures, der)
			}
		}
	}

	for _, signature := range signatures {
		outer.Signature = asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}
		if der, err := asn1.Marshal(outer); err == nil {
			all = append(all, digest(der))
		}
	}
	return all
}

// IssuerID identifies the CA that has signed c, by the SHA-256 of its name in hexadecimal. Each intermediate CA has a
// name of its own.
func IssuerID(c *x509.Certificate) string { return digest(c.RawIssuer) }

// ID returns the IssuerID of the certificates that the first one in a PEM chain signs, or "" if that is malformed.
func ID(authority []byte) string {
	found, err := parseCertificates("", authority)
	if err != nil {
		return ""
	}
	return digest(found[0].RawSubject)
}
