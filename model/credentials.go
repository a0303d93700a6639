package model

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The keys of the secret that presents a role's password.
const (
	UsernameKey = "username"
	PasswordKey = "password"
)

// The setting that holds the template for [SecretName], and its default.
const (
	SecretNameSetting = "secret_name_template"
	DefaultSecretName = "{username}.{cluster}.credentials.{tprkind}.{tprgroup}"
)

const maxPassword = 1024 // bytes

// SecretName returns the name of the secret that presents the password of a role.
func SecretName(template string, c *Cluster, role string) string {
	return strings.NewReplacer(
		"{username}", strings.ReplaceAll(role, "_", "-"),
		"{cluster}", c.Name,
		"{namespace}", cmp.Or(c.Namespace, "default"),
		"{tprkind}", "postgresql",
		"{tprgroup}", "acid.zalan.do",
	).Replace(template)
}

// CheckCredentials validates the data of the named secret as credentials of a role. Their username, if any, must be the
// role or a login of it; the result is its key in the store. Errors have CodeInvalid.
func CheckCredentials(secret, role string, data map[string][]byte) (user string, err error) {
	username := string(data[UsernameKey])
	date, isLogin := strings.CutPrefix(username, role)
	login, ok := ParseLogin(role + "/" + date)
	switch {
	case username == role:
		user = role
	case isLogin && ok && len(role) <= MaxRotatedRole:
		user = login.Key()
	case username != "":
		return "", Invalid(UsernameKey, "must be %s in secret %s", role, secret)
	}

	password := string(data[PasswordKey])
	if password == "" || len(password) > maxPassword || !utf8.ValidString(password) ||
		strings.ContainsFunc(password, unicode.IsControl) {
		return "", Invalid(PasswordKey, "must be one line of 1 to %d bytes in secret %s", maxPassword, secret).
			WithHint("a file must not end with a newline")
	}
	return user, nil
}
