package roles

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"regexp"
	"strconv"

	"golang.org/x/text/secure/precis"
)

// iterations is PostgreSQL's default work factor.
const iterations = 4096

// maxIterations limits what a superuser can make the daemon compute. A verifier with more is replaced.
const maxIterations = 1 << 16

// verifier returns a SCRAM-SHA-256 verifier (RFC 5803) with a random salt, so that the plaintext password
// never reaches PostgreSQL or its log.
func verifier(password string) (string, error) {
	salt := make([]byte, 16)
	_, _ = rand.Read(salt) // documented never to fail
	return scram(password, salt, iterations)
}

func scram(password string, salt []byte, rounds int) (string, error) {
	// Like PostgreSQL, use the raw password if it cannot be normalized.
	if prepared, err := precis.OpaqueString.String(password); err == nil {
		password = prepared
	}
	salted, err := pbkdf2.Key(sha256.New, password, salt, rounds, sha256.Size)
	if err != nil {
		return "", fmt.Errorf("derive SCRAM key: %w", err)
	}

	client := sha256.Sum256(mac(salted, "Client Key"))
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s", rounds, b64(salt), b64(client[:]),
		b64(mac(salted, "Server Key"))), nil
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

var verifierPattern = regexp.MustCompile(`^SCRAM-SHA-256\$([0-9]{1,7}):([A-Za-z0-9+/=]+)\$`)

// matches reports whether the stored verifier was derived from password.
func matches(stored, password string) bool {
	m := verifierPattern.FindStringSubmatch(stored)
	if m == nil {
		return false
	}
	rounds, err := strconv.Atoi(m[1])
	if err != nil || rounds < 1 || rounds > maxIterations {
		return false
	}
	salt, err := base64.StdEncoding.DecodeString(m[2])
	if err != nil {
		return false
	}

	computed, err := scram(password, salt, rounds)
	return err == nil && hmac.Equal([]byte(computed), []byte(stored))
}
