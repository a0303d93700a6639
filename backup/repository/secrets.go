package repository

import (
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Keys of the secrets that a repository names.
const (
	SecretAccessID  = "AWS_ACCESS_KEY_ID"
	SecretAccessKey = "AWS_SECRET_ACCESS_KEY" //nolint:gosec // the name of a key
	SecretIdentity  = "AGE_SECRET_KEY"
)

// AccessTo returns the access to r. value returns a value of one of its secrets, whose name may be empty.
func AccessTo(r model.Repository, value func(secret, key string) string) Access {
	return Access{
		URL: r.URL, Endpoint: r.Endpoint, Region: r.Region, CA: r.CA, Identities: value(r.EncryptionSecret, SecretIdentity),
		AccessID: value(r.CredentialsSecret, SecretAccessID), AccessKey: value(r.CredentialsSecret, SecretAccessKey),
		AcceptUnencrypted: r.AcceptUnencrypted,
	}
}

// KeysOf returns the public keys of the age identities in a secret, as KeyID. The first one encrypts.
func KeysOf(data map[string][]byte) []string {
	keys := Recipients(strings.TrimSpace(string(data[SecretIdentity])))
	for i, key := range keys {
		keys[i] = KeyID(key)
	}
	return keys
}
