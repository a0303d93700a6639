package secrets

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// Rotated is the effect of a step on one role.
type Rotated struct {
	api.RoleRotation
	Rows     []model.Secret // to store with fsm.PutSecrets.IfUnchanged
	Password string         // the new one, if any
	Former   string         // what Rotation.Login was before
	Since    time.Time      // when Former got its password; zero if that is unknown
}

// Rotate returns the effect of a step on a role of c, and stores nothing. It works only on servers. It fails with
// model.CodeNotFound if the role has no stored password.
func Rotate(
	cipher Cipher, state *fsm.State, c *model.Cluster, role string, step api.RotationStep, now time.Time,
) (Rotated, error) {
	a, found := accountOf(state, c, role)
	if !found {
		return Rotated{}, model.Errorf(model.CodeNotFound, "cluster %s has no role %q with a managed password", c.Name, role)
	}
	earlier, err := a.earlier(cipher)
	if err != nil {
		return Rotated{}, err
	}

	r := rotation{cipher: cipher, now: now.UTC()}
	r.RoleRotation = api.RoleRotation{Role: role, Login: a.current().UserName(), Secret: a.ref.Name}
	r.Former = r.Login
	r.Since = a.current().Since
	switch step {
	case api.StepAddLogin:
		r.addLogin(a, len(earlier) > 0)
	case api.StepRetire:
		r.end(earlier, NewPassword())
	case api.StepReplace:
		r.replace(a, earlier)
	}
	r.Changed = len(r.Rows) > 0
	return r.Rotated, r.err
}

// earlier returns the credentials that work beside the current ones. The role's own password counts unless it was
// replaced since.
func (a account) earlier(cipher Cipher) (rows []model.Secret, err error) {
	if len(a.logins) == 0 {
		return nil, nil
	}
	if current := a.current(); a.own.Since.IsZero() || a.own.Since.Before(current.Since) {
		rows = append(rows, a.own)
	}

	for _, login := range a.logins[:len(a.logins)-1] {
		password, err := cipher.Decrypt(login.Ciphertext)
		if err != nil {
			return nil, err
		}
		if len(password) > 0 {
			rows = append(rows, login)
		}
	}
	return rows, nil
}

// rotation collects a Rotated, and the first error of its encryptions.
type rotation struct {
	Rotated
	cipher Cipher
	now    time.Time
	err    error
}

func (r *rotation) set(row model.Secret, password string) {
	if r.err == nil {
		row.Since = r.now
		row.Ciphertext, r.err = r.cipher.Encrypt([]byte(password))
		r.Rows = append(r.Rows, row)
	}
}

// addLogin does nothing while a rotation of the same day awaits its second step, so that it can be repeated. Logins
// are named by their day, so any further one takes the name of the next.
func (r *rotation) addLogin(a account, awaitsRetirement bool) {
	login := model.Login{Role: a.own.User, Created: r.now.Truncate(day)}
	if newest, exists := model.ParseLogin(a.current().User); exists && !newest.Created.Before(login.Created) {
		if awaitsRetirement {
			return
		}
		login.Created = newest.Created.Add(day)
	}

	r.Login = login.Name()
	r.Password = NewPassword()
	r.set(model.Secret{Cluster: a.own.Cluster, User: login.Key()}, r.Password)
}

// end expires the logins among rows, and gives the role itself ownPassword.
func (r *rotation) end(rows []model.Secret, ownPassword string) {
	for _, row := range rows {
		r.Ended = append(r.Ended, row.UserName())
		if _, isLogin := model.ParseLogin(row.User); isLogin {
			r.set(row, "")
		} else {
			r.set(row, ownPassword)
		}
	}
}

// replace gives the role and its newest login the same new password, since any of its passwords may have leaked.
func (r *rotation) replace(a account, earlier []model.Secret) {
	r.Password = NewPassword()
	isOwn := func(row model.Secret) bool { return row.User == a.own.User }
	r.end(append(slices.DeleteFunc(earlier, isOwn), a.own), r.Password)

	if len(a.logins) > 0 {
		r.Ended = append(r.Ended, r.Login)
		r.set(a.current(), r.Password)
	}
}
