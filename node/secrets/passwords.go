package secrets

import (
	"cmp"
	"crypto/rand"
	"errors"
	"iter"
	"math/big"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

var nameTemplate = settings.Key[string]{
	Name: model.SecretNameSetting, Default: model.DefaultSecretName,
	Doc: "Name of the secret that holds the password of a role",
	Check: func(template string) error {
		if !strings.Contains(template, "{username}") || !strings.Contains(template, "{cluster}") {
			return errors.New("must contain {username} and {cluster}")
		}
		return fsm.CheckSecretName(model.NoTeam, model.SecretName(template, &model.Cluster{Name: "name"}, "role"))
	},
}

// Settings returns the settings for the names and the rotation of passwords.
func Settings() []settings.Declaration {
	return []settings.Declaration{nameTemplate, rotateAll, intervalDays, retentionDays}
}

// PasswordName returns the name of the secret that presents the password of a role.
func PasswordName(lookup settings.Lookup, c *model.Cluster, role string) string {
	return model.SecretName(nameTemplate.Get(lookup), c, role)
}

// NewPassword returns 32 letters and digits: 190 bits of entropy, and nothing to escape in a URL or password file.
func NewPassword() string {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
	password := make([]byte, 32)
	for i := range password {
		n, _ := rand.Int(rand.Reader, big.NewInt(int64(len(alphabet)))) // rand.Reader never fails
		password[i] = alphabet[n.Int64()]
	}
	return string(password)
}

// account is the stored password of a role and those of its logins. It appears as a secret under the operator's name.
type account struct {
	ref    Ref
	own    model.Secret
	logins []model.Secret // oldest first
}

// accountsOf returns the accounts of a cluster's roles, except pgctl's own.
func accountsOf(state *fsm.State, c *model.Cluster) []account {
	logins := map[string][]model.Secret{}
	for s := range state.Secrets(c.Name) {
		if login, ok := model.ParseLogin(s.User); ok {
			logins[login.Role] = append(logins[login.Role], s)
		}
	}

	template := nameTemplate.Get(state.SettingValue)
	var all []account
	for s := range state.Secrets(c.Name) {
		if s.User != config.ReplicationRole && !strings.Contains(s.User, "/") {
			ref := Ref{c.Owner(), model.SecretName(template, c, s.User)}
			all = append(all, account{ref: ref, own: s, logins: logins[s.User]})
		}
	}
	return all
}

func accountOf(state *fsm.State, c *model.Cluster, role string) (account, bool) {
	for _, a := range accountsOf(state, c) {
		if a.own.User == role {
			return a, true
		}
	}
	return account{}, false
}

// accounts returns the accounts of a team or, for model.NoTeam, of all clusters: who manages those without a team
// manages all.
func accounts(state *fsm.State, owner model.Owner) iter.Seq[account] {
	return func(yield func(account) bool) {
		for c := range state.Clusters() {
			if owner != model.NoTeam && c.Owner() != owner {
				continue
			}
			for _, a := range accountsOf(state, &c) {
				if !yield(a) {
					return
				}
			}
		}
	}
}

// findAccount returns the account that ref names. The name includes the cluster's, so ref needs no team.
func findAccount(state *fsm.State, ref Ref) (account, bool) {
	for a := range accounts(state, ref.Owner) {
		if a.ref.Name == ref.Name {
			return a, true
		}
	}
	return account{}, false
}

// CurrentLogin returns the user name with which applications should log in as a role of c, or "" if pgctl has no
// password for the role.
func CurrentLogin(state *fsm.State, c *model.Cluster, role string) string {
	a, _ := accountOf(state, c, role)
	return a.current().UserName()
}

// current returns the credentials that applications should use.
func (a account) current() model.Secret {
	if len(a.logins) > 0 {
		return a.logins[len(a.logins)-1]
	}
	return a.own
}

func (a account) open(cipher Cipher) (Data, error) {
	current := a.current()
	password, err := cipher.Decrypt(current.Ciphertext)
	return Data{model.UsernameKey: []byte(current.UserName()), model.PasswordKey: password}, err
}

// seal returns the row for the credentials in data.
func (a account) seal(cipher Cipher, data Data) (row model.Secret, err error) {
	user, err := model.CheckCredentials(a.ref.String(), a.own.User, data)
	if err != nil {
		return row, err
	}
	row = model.Secret{Cluster: a.own.Cluster, User: cmp.Or(user, a.current().User)}
	row.Ciphertext, err = cipher.Encrypt(data[model.PasswordKey])
	return row, err
}

// Passwords returns the passwords of a cluster's roles as the secrets that Adopt takes. It works only on servers, and
// fails with model.CodeRefused if one cannot be decrypted.
func Passwords(cipher Cipher, state *fsm.State, c *model.Cluster) (all []api.Secret, err error) {
	for _, a := range accountsOf(state, c) {
		data, err := a.open(cipher)
		if err != nil {
			return nil, err
		}
		all = append(all, api.Secret{Owner: a.ref.Owner, Name: a.ref.Name, Data: data})
	}
	return all, nil
}

// Adopt replaces the generated passwords of a cluster's new roles with those that its team has stored beforehand under
// the roles' secret names. It returns the rows to store, and the commands that delete those secrets, whose names then
// refer to the rows. It works only on servers, and fails like [Open], or like [model.CheckCredentials] if such a secret
// is unfit for its role.
func Adopt(
	cipher Cipher, state *fsm.State, c *model.Cluster, generated []model.Secret,
) (rows []model.Secret, deletions []fsm.Command, err error) {
	template := nameTemplate.Get(state.SettingValue)
	adopted := map[Ref]bool{}
	for _, own := range generated {
		a := account{ref: Ref{c.Owner(), model.SecretName(template, c, own.User)}, own: own}
		if _, ok := state.NamedSecret(a.ref.Owner, a.ref.Name); !ok || own.User == config.ReplicationRole || adopted[a.ref] {
			rows = append(rows, own)
			continue
		}

		data, err := Open(cipher, state, a.ref)
		if err != nil {
			return nil, nil, err
		}
		row, err := a.seal(cipher, data)
		if err != nil {
			return nil, nil, err
		}

		rows = append(rows, row)
		if row.User != own.User {
			rows = append(rows, own)
		}
		adopted[a.ref] = true
		deletions = append(deletions, fsm.DeleteNamedSecret{Owner: a.ref.Owner, Name: a.ref.Name})
	}
	return rows, deletions, nil
}

// Misplaced returns a warning for each of the generated passwords that would have been adopted if its secret belonged
// to the cluster's team instead of to none.
func Misplaced(state *fsm.State, c *model.Cluster, generated []model.Secret) (warnings []string) {
	template := nameTemplate.Get(state.SettingValue)
	for _, own := range generated {
		name := model.SecretName(template, c, own.User)
		if _, ok := state.NamedSecret(model.NoTeam, name); ok && c.Team != "" {
			warnings = append(warnings, "secret "+name+" is not used, because it was stored without --team "+c.Team)
		}
	}
	return warnings
}
